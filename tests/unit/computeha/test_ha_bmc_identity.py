"""Which host a BMC belongs to, and what is said when that is not the one of the inventory."""

from __future__ import annotations

import pytest

from computeha.bmc.power import Found, faults, owners, spellings
from computeha.bmc.session import Account
from computeha.fencing import NOT_ASKED

SENT = "00112233445566778899aabbccddeeff"
SMBIOS = "33221100554477668899aabbccddeeff"
TURNED = "ffeeddccbbaa99887766554433221100"
OTHER = "a123456789abcdefa12345678000b001"


@pytest.mark.parametrize("guid", [SENT, SMBIOS, TURNED, SENT.upper()])
def test_a_guid_is_known_in_every_documented_order(guid: str) -> None:
    assert owners(SENT, {"n1": guid, "n2": OTHER}) == ["n1"]


@pytest.mark.parametrize(
    "guid",
    [
        "",
        OTHER,
        "11003322554477668899aabbccddeeff",  # pairs exchanged: nobody writes it so
        "33221100554477669988bbaaddccffee",
        "33221100445566778899aabbccddeeff",
    ],
)
def test_no_other_order_counts(guid: str) -> None:
    assert owners(SENT, {"n1": guid}) == []


@pytest.mark.parametrize("guid", ["0" * 32, "f" * 32])
def test_a_bmc_without_a_guid_belongs_to_nobody(guid: str) -> None:
    assert spellings(guid) == frozenset()
    assert owners(guid, {"n1": guid}) == []


def account(last: int) -> Account:
    return Account(f"10.0.0.{last}", "admin", "secret")


ACCOUNTS = {"n1": account(1), "n2": account(2)}
REPORTED = {"n1": SENT, "n2": OTHER}


@pytest.mark.parametrize(
    ("found", "reported", "told"),
    [
        ({"n1": SENT, "n2": OTHER}, REPORTED, {}),
        ({}, REPORTED, {"n1": NOT_ASKED, "n2": NOT_ASKED}),
        (
            {"n1": OTHER, "n2": SENT},
            REPORTED,
            {"n1": "the BMC at 10.0.0.1 belongs to n2", "n2": "the BMC at 10.0.0.2 belongs to n1"},
        ),
        (
            {"n1": SENT, "n2": OTHER},
            {"n1": "", "n2": OTHER},
            {"n1": "does not report the GUID of its BMC"},
        ),
        (
            {"n1": SENT},
            {"n1": SENT, "n2": SENT},
            {"n1": "the same GUID as that of n2", "n2": NOT_ASKED},
        ),
        ({"n1": "5" + SENT[1:], "n2": OTHER}, REPORTED, {"n1": "belongs to another host"}),
    ],
)
def test_what_is_wrong_with_whose_bmc(
    found: dict[str, str], reported: dict[str, str], told: dict[str, str]
) -> None:
    logins = {host: Found(ACCOUNTS[host], 0.0, guid) for host, guid in found.items()}
    said = faults(ACCOUNTS, logins, reported)
    assert said.keys() == told.keys()
    for host, sentence in told.items():
        assert sentence in said[host]


def test_two_hosts_with_one_address_are_told_before_anybody_logs_in() -> None:
    said = faults({"n1": account(1), "n2": account(2), "n3": account(1)}, {}, {})
    assert said["n2"] == NOT_ASKED
    assert "address as that of n3 (10.0.0.1)" in said["n1"]
    assert "address as that of n1 (10.0.0.1)" in said["n3"]


def test_what_a_login_met_is_told_as_it_is() -> None:
    said = "the BMC at 10.0.0.1 does not answer"
    failed = {"n1": Found(ACCOUNTS["n1"], 0.0, error=said)}
    assert faults(ACCOUNTS, failed, REPORTED) == {"n1": said, "n2": NOT_ASKED}
    assert faults({"n1": account(9)}, failed, REPORTED) == {"n1": NOT_ASKED}


def test_a_password_is_never_shown() -> None:
    assert "secret" not in repr(account(1))
