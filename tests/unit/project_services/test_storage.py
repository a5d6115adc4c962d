"""Shares and buckets."""

from unittest.mock import Mock

import pytest

from bob.errors import UsageError
from bob.metering import resources
from bob.project_services.s3 import buckets
from bob.project_services.s3.accounts import Account
from bob.project_services.shares import decide
from bob.project_services.shares.addresses import Address, Addresses
from bob.project_services.shares.shares import OWNER
from sidecars.netns import nfs_config

EMPTY = {"user": "nfs-1", "exports": {}, "last": 0}
INFO = {each: {"path": f"/volumes/{each}", "pool_namespace": f"ns-{each}"} for each in "abcd"}


def exporting(old, info=INFO, **names):
    return decide.exporting(old, [{"id": k, "name": v} for k, v in names.items()], info)


def test_a_name_from_cinders_api_never_reaches_ganesha_or_hides_another_share():
    config = exporting(EMPTY, a="data", b="data", c='x"; Path = "/', d="b")
    assert [each["name"] for each in config["exports"].values()] == ["data", "b", "c", "d"]
    assert nfs_config.ganesha(config, "127.128.0.9").count(" Path =") == 4


def test_an_export_outlasts_a_rename_and_a_failed_read():
    first = exporting(EMPTY, a="data")
    assert exporting(first, {}, a="renamed", b="new") == first


def test_a_new_share_gets_neither_the_number_nor_the_rights_of_a_deleted_one():
    config = exporting(exporting(EMPTY, a="data"), b="data")
    assert config["exports"]["b"]["number"] == 2
    assert decide.caps(config)["mds"] == "allow rw path=/volumes/b"
    assert "ns-a" not in decide.caps(config)["osd"]


@pytest.mark.parametrize(
    ("status", "info", "served", "fault"),
    [
        ("available", None, ["p"], ""),
        ("available", None, [], decide.NO_ADDRESS),
        ("available", {}, [], decide.LOST),
        ("available", {"bytes_used": 2**30}, ["p"], decide.IS_FULL),
        ("deleting", {}, [], ""),
    ],
)
def test_a_share_has_at_most_one_fault(status, info, served, fault):
    assert decide.fault({"status": status, "size": 1, OWNER: "p"}, info, served) == fault


def test_clients_keep_their_source_address_in_a_failover():
    one, other = (nfs_config.proxy(Mock(), "10.0.0.5", f"127.128.0.{each}") for each in (9, 145))
    assert one.split(" source ")[1] == other.split(" source ")[1]


def neutron(holders, status):
    listed = {"subnets": [{"network_id": "n"}], "ports": holders}
    api = Mock(listed=lambda _service, _path, kind, **_: listed[kind])
    api.request.return_value = Mock(status=status, json=lambda: {"port": {"id": "new"}})
    return api


def ensured(addresses, api):
    return addresses.ensure(api, Mock(project="p", subnet="s", vip="10.0.0.5"), [], in_use=True)


@pytest.mark.parametrize(
    ("holders", "status", "address"),
    [([], 201, Address("n", True)), ([], 409, Address("n", False)), ([{"id": "vm"}], 409, None)],
)
def test_a_gateway_without_its_port_stops_only_if_the_address_is_taken(holders, status, address):
    assert ensured(Addresses(), neutron(holders, status)) == address


def test_a_refused_port_waits_for_the_retry_but_its_address_is_still_watched():
    ensured(addresses := Addresses(), neutron([], 409))
    api = neutron([], 201)
    assert not ensured(addresses, api).reserved
    api.request.assert_not_called()
    assert ensured(addresses, neutron([{"id": "vm"}], 201)) is None
    addresses.retry()
    assert ensured(addresses, api).reserved


@pytest.mark.parametrize(
    "name", ["ab", "Abc", "a/b", "a..b", "abc\n", "10.0.0.1", "swift", "a" * 64]
)
def test_a_bad_bucket_name_is_refused(name):
    with pytest.raises(UsageError):
        buckets.check_name(name)


def test_a_bucket_is_metered_again_only_after_a_real_change():
    def held(size):
        return resources.of_buckets({"p": Account(-1, [buckets.Bucket("a\nb", 1, size)])}, 5)

    assert [*resources.changes(held(10**9), held(10**9 + 999), 5, 9)] == []
    (entry,) = resources.changes(held(10**9), held(2 * 10**9), 5, 9)
    assert (entry.kind, entry.size, "\n" in entry.line().strip()) == ("bucket", 2 * 10**9, False)
