"""Who holds the tunnel, when it connects again, what is said of a fault, and who may join."""

from __future__ import annotations

import json
from dataclasses import asdict, replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bob.errors import UsageError
from bob.tunnels import manager_host
from bob.tunnels.cluster import parse
from tunnel import kept
from tunnel.clusters import Cluster, Refused, Settings, accept, invite
from tunnel.configs import KEYS
from tunnel.decide import (
    BLIND_SECONDS,
    LONGEST_PAUSE,
    READY_SECONDS,
    SILENT_SECONDS,
    TRIES,
    Do,
    Situation,
    decide,
    explain,
    pause,
)
from tunnel.invitation import Invitation, Unreadable, read

MINE = Situation(holder="n1", mine=True)
UP = replace(MINE, connected=60.0, stands=True)

CASES = {
    "nobody has it: take it": (Situation("", False), Do.TAKE),
    "another node has it": (Situation("n2", False), Do.WAIT),
    "without haproxy here it would lead nowhere": (Situation("", False, blind=1.0), Do.WAIT),
    "after giving it away others come first": (Situation("", False, rest=2.0), Do.WAIT),
    "who has the lock connects": (MINE, Do.CONNECT),
    "but not at once after a failure": (replace(MINE, tries=1, pause=1.0), Do.WAIT),
    "in vain: another node may have a way": (replace(MINE, tries=TRIES, pause=1.0), Do.LEAVE),
    "all is well": (UP, Do.WAIT),
    "the lock is lost, so another one has the port": (replace(UP, mine=False), Do.END),
    "a program that hangs at the other end": (replace(UP, silent=SILENT_SECONDS), Do.END),
    "an end that never gets ready": (replace(UP, stands=False, connected=READY_SECONDS), Do.END),
    "one that is being made": (replace(UP, stands=False, connected=1.0), Do.WAIT),
    "by a busy host": (replace(UP, stands=False, connected=40.0, silent=40.0), Do.WAIT),
    "haproxy restarts": (replace(UP, blind=1.0), Do.WAIT),
    "haproxy of this node is gone": (replace(UP, blind=BLIND_SECONDS), Do.LEAVE),
    "without Consul the tunnel goes on": (replace(UP, holder=None), Do.WAIT),
    "who had it makes it again": (replace(MINE, holder=None), Do.CONNECT),
    "after a pause": (replace(MINE, holder=None, pause=1.0), Do.WAIT),
    "and nobody else": (Situation(None, False), Do.WAIT),
    "the same without Consul": (replace(UP, holder=None, silent=SILENT_SECONDS), Do.END),
}


@pytest.mark.parametrize(("now", "do"), CASES.values(), ids=CASES)
def test_what_a_node_does(now: Situation, do: Do) -> None:
    assert decide(now).do is do


@given(st.integers(0, 10_000), st.floats(0, 1))
def test_a_manager_that_is_away_for_a_day_is_asked_at_least_twice_a_minute(
    failures: int, chance: float
) -> None:
    assert 0 <= pause(failures, chance) <= LONGEST_PAUSE
    assert pause(failures, 0) >= pause(failures, 1) / 2  # clusters do not come all at once


SAID = {
    "ssh: Could not resolve hostname m.example.net: Name or service not known": "name",
    "ssh: connect to host m port 2222: Connection refused": "port",
    "ssh: connect to host m port 2222: Connection timed out": "port",
    "No ED25519 host key is known for manager and you have requested strict checking.\n"
    "Host key verification failed.": "host key",
    "bob-tunnel@m: Permission denied (publickey).": "login",
    "mux_client_forward: forwarding request failed: remote port forwarding failed for listen port "
    "20001": "forwarding",
    "": "port",
}


@pytest.mark.parametrize(("said", "part"), SAID.items())
def test_the_broken_part_is_named(said: str, part: str) -> None:
    broken = explain(said)
    assert broken.part == part
    assert broken.what and broken.cure
    assert "\n" not in broken.what


# Invitations

INVITATION = Invitation(
    "prod", "bob-tunnel", "m.example.net", 2222, 20001, "https://prod.example.net", b"h" * 32,
    b"s" * 32,
)  # fmt: skip


def test_an_invitation_comes_through_a_mail_that_breaks_its_line() -> None:
    text = str(INVITATION)
    assert read(f"  {text[:70]}\n{text[70:]} \n") == INVITATION
    assert "s" * 8 not in repr(INVITATION)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "starts with"),
        ("ssh-ed25519 AAAA", "starts with"),
        (str(INVITATION)[:-9], "it is incomplete"),
        (str(INVITATION)[:40] + "x" + str(INVITATION)[41:], "it is incomplete"),
        (str(INVITATION) + "§", "characters"),
    ],
)
def test_what_is_no_invitation_is_told(text: str, why: str) -> None:
    with pytest.raises(UsageError, match=why) as told:
        parse(text)
    assert "bob tunnel invite" in told.value.cure


@given(st.text(max_size=300))
def test_no_text_breaks_the_reader(text: str) -> None:
    for each in (text, f"bob-tunnel-1:{text}"):
        with pytest.raises(Unreadable):
            read(each)


@pytest.mark.parametrize(
    "wrong",
    [{"address": "-oProxyCommand=x"}, {"user": "a b"}, {"public": "javascript:x"}, {"port": 0}],
)
def test_an_invitation_cannot_carry_options_for_ssh(wrong: dict[str, object]) -> None:
    with pytest.raises(Unreadable):
        replace(INVITATION, **wrong)


KEY, OTHER = (f"ssh-ed25519 {letter * 68}" for letter in "AB")
INVITED = Cluster(20001, "http://prod.example.net", invitation="ssh-ed25519 I", until=3600.0)


def test_an_invitation_works_once_and_an_answer_that_was_lost_may_be_asked_for_again() -> None:
    joined = accept(INVITED, KEY, 10.0)
    assert joined.key == KEY
    assert accept(joined, KEY, 9999.0) == joined
    with pytest.raises(Refused, match="already been used"):
        accept(joined, OTHER, 11.0)


@pytest.mark.parametrize(
    ("cluster", "key", "now", "why"),
    [
        (INVITED, KEY, 3600.0, "has expired"),
        (None, KEY, 0.0, "revoked this invitation"),
        (INVITED, f'{KEY}" command="sh', 0.0, "not a cluster's key"),
        (INVITED, "", 0.0, "not a cluster's key"),
    ],
)
def test_who_may_not_join(cluster: Cluster | None, key: str, now: float, why: str) -> None:
    with pytest.raises(Refused, match=why):
        accept(cluster, key, now)


SETTINGS = Settings("m.example.net", 2222, "example.net", 80)


def test_each_cluster_has_a_port_and_a_name_of_its_own() -> None:
    known: dict[str, Cluster] = {}
    first = invite(known, SETTINGS, "one", KEY, 0.0)
    second = invite(known, SETTINGS, "two", KEY, 0.0)
    assert (first.port, second.port) == (15001, 15002)
    assert second.public == "http://two.example.net"
    with pytest.raises(Refused, match="another cluster has the address"):
        invite(known, SETTINGS, "three", KEY, 0.0, host="two.example.net")
    for name in ("", "-x", "a.b", "A", "x" * 60, "a\nb", "nobody\n"):
        with pytest.raises(Refused, match="is not a valid name"):
            invite(known, SETTINGS, name, KEY, 0.0)


def test_a_cluster_that_has_joined_is_invited_again_only_when_that_is_meant() -> None:
    known = {"one": accept(INVITED, KEY, 1.0)}
    with pytest.raises(Refused, match="has already joined"):
        invite(known, SETTINGS, "one", OTHER, 2.0)
    again = invite(known, SETTINGS, "one", OTHER, 2.0, again=True)
    assert (again.port, again.key) == (20001, KEY)  # the old key holds until the new one comes


def test_only_the_user_of_a_folder_reads_what_is_in_it(tmp_path: Path) -> None:
    (tmp_path / kept.SETTINGS).write_text(json.dumps(asdict(SETTINGS)))
    with kept.changing(tmp_path) as known:
        known["one"] = INVITED
    assert kept.clusters(tmp_path) == {"one": INVITED}
    for name in (KEYS, kept.CLUSTERS):
        assert (tmp_path / name).stat().st_mode & 0o77 == 0


@pytest.mark.parametrize(
    ("address", "domain"), [("10.0.0.1", "10.0.0.1"), ("-x", "a.net"), ("m.net", "a b")]
)
def test_names_that_lead_nowhere_are_refused(address: str, domain: str) -> None:
    with pytest.raises(UsageError):
        manager_host.refuse_wrong_names(address, domain)


def test_with_a_certificate_users_come_by_tls() -> None:
    plain = Settings("m.example.net", 2222, "example.net", 8080)
    assert plain.public("one") == "http://one.example.net:8080"
    assert replace(plain, web_port=443, certificate="c").public("one") == "https://one.example.net"
