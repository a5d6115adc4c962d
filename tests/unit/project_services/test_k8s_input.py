"""What `bob k8s` refuses, and what it does to a user's kubeconfig."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
import yaml

from bob.errors import UsageError
from bob.identity.roles import Role
from bob.project_services.k8s import access, kubeconfig, pki, rules
from bob.project_services.k8s.records import Release, State
from sidecars.openstack.keystone_logins import DISABLED
from tests.unit.project_services.k8s_records import NEW, OLD, SPEC, running, worker

OFFERED = [OLD, NEW, Release("1.35.0", "image-3", "disk-3")]
TAKEN = {"10.244.3.0/24": "a subnet of the project"}


@pytest.mark.parametrize(
    ("rule", "given", "said"),
    [
        (rules.choose_range, ("pods", "10.244.0.0/16", TAKEN), "overlaps 10.244.3.0/24, a subnet"),
        (rules.choose_range, ("pods", "10.1.0.1/16", {}), "host bits"),
        (rules.choose_range, ("services", "127.0.0.0/16", {}), "private"),
        (rules.choose_range, ("pods", "10.0.0.0/8", {}), "/16 to /24"),
        (rules.check_room, (replace(SPEC, pods="10.1.0.0/23"),), "holds 1 workers"),
        (rules.check_beside, (SPEC, [SPEC]), "already exists"),
        (rules.check_beside, (SPEC, [replace(SPEC, name="other")]), "the pods of other"),
        (rules.check_new, ("Shop\n", "", 4096, 20), "not a valid name"),
        (rules.check_new, ("shop", 'https://a"]$(b)', 4096, 20), "plain URL"),
        (rules.check_new, ("shop", "", 512, 20), "too small"),
        (rules.check_version, ("1.99.0",), "cannot run"),
        (rules.choose_release, (OFFERED, "1.3"), "not on offer"),
        (rules.choose_upgrade, (running(), OFFERED, "1.35"), "skip a minor version"),
        (rules.choose_upgrade, (running(release=NEW), OFFERED, "1.33"), "downgraded"),
        (rules.choose_upgrade, (running([worker(1)], release=NEW), OFFERED, ""), "not finished"),
    ],
)
def test_refusals(rule, given, said):
    with pytest.raises(UsageError, match=said):
        rule(*given)


def test_defaults_avoid_what_would_be_refused():
    assert rules.choose_range("pods", "", TAKEN) == "10.245.0.0/16"
    assert rules.choose_upgrade(running(), OFFERED, "") == NEW


def test_a_kubeconfig_keeps_its_other_clusters(tmp_path):
    file, state = tmp_path / ".kube/config", State(pki.new_secrets("c1"), public="10.0.0.1")
    for name in ("first", "shop", "shop"):
        kubeconfig.merge(file, pki.kubeconfig(replace(SPEC, name=name), state, "a" * 64))
    found = yaml.safe_load(file.read_text())
    assert [[e["name"] for e in found[key]] for key in kubeconfig.LISTS] == [
        ["first-c1", "shop-c1"]
    ] * 3
    assert (found["current-context"], file.stat().st_mode & 0o777) == ("shop-c1", 0o600)


@pytest.mark.parametrize(
    "content", [b"\xff\x00", b"a: [", b"text", b"kind: Pod", b"{kind: Config, users: 3}"]
)
def test_another_file_is_not_overwritten(tmp_path, content):
    (file := tmp_path / "config").write_bytes(content)
    with pytest.raises(UsageError, match="not a kubeconfig"):
        kubeconfig.merge(file, "")
    assert file.read_bytes() == content


def test_a_disabled_directory_user_is_no_admin(monkeypatch):
    monkeypatch.setattr(access.grants, "projects_of", lambda *_: {SPEC.project: Role.MEMBER})
    api = SimpleNamespace(
        find=lambda *_: {"user": {"enabled": True}},
        listed=lambda _, path, __: [{"name": DISABLED}] * ("/left/" in path),
    )

    found = access.admins(api, replace(SPEC, users=["left", "stays"]), ["bob:left"])

    assert found == ["bob:operator", "bob:stays"]
