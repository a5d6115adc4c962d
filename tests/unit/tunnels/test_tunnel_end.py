"""What a host of a manager's end makes of its job: without programs, and without Consul."""

from __future__ import annotations

import json
import os
from dataclasses import asdict, replace
from pathlib import Path

import pytest

from bob.tunnels.__main__ import NO_ADDRESS, End, Own
from bob.tunnels.manager_host import seed
from tunnel import kept, manager
from tunnel.clusters import Cluster, dump
from tunnel.configs import haproxy

OWN = Own(
    address="Manager.example.net", domain="", port=2222, web_port=0, certificate="",
    entry="10.0.0.200", health="10.0.0.11:20000", consul="http://127.0.0.1:8500",
    token=Path("/dev/null"), host_key=Path("/secrets/key"), folder=Path("/end"),
)  # fmt: skip
KNOWN = {"prod": Cluster(20001, "http://prod.manager.example.net")}


def test_the_job_of_the_service_says_all_that_is_asked_for(tmp_path: Path) -> None:
    file = tmp_path / "settings.json"
    body = {name: str(text) if isinstance(text, Path) else text for name, text in vars(OWN).items()}
    file.write_text(json.dumps(body))
    assert Own.read(file) == OWN
    for wrong in (json.dumps({**body, "more": 1}), json.dumps({"token": "x"}), "{", "[]"):
        file.write_text(wrong)
        with pytest.raises(ValueError, match=r"settings\.json: "):
            Own.read(file)


def test_users_come_where_they_are_used_to() -> None:
    plain, tls = OWN.settings(), replace(OWN, certificate="/etc/manager.pem").settings()
    assert plain.public("prod") == "http://prod.manager.example.net"
    assert tls.public("prod") == "https://prod.manager.example.net"
    assert tls.certificate == "/end/certificate.pem"
    own_port = replace(OWN, web_port=8080, domain="c.example.net").settings()
    assert own_port.public("prod") == "http://prod.c.example.net:8080"


def test_other_hosts_pass_requests_on_but_one_alone_does_not() -> None:
    alone = haproxy(OWN.folder, replace(OWN.settings(), entry=""), KNOWN)
    assert "backup" not in alone
    assert "server entry 10.0.0.200:80 backup" in haproxy(OWN.folder, OWN.settings(), KNOWN)
    tls = replace(OWN, certificate="/etc/manager.pem").settings()
    assert "server entry 10.0.0.200:443 ssl verify none backup" in haproxy(OWN.folder, tls, KNOWN)


def test_without_an_address_it_waits_and_says_for_what() -> None:
    end = End(replace(OWN, address=""))
    assert end.health("/")[0] == 503  # it has not looked yet
    end.cycle()
    assert end.health("/") == (200, NO_ADDRESS)


@pytest.mark.parametrize("text", ["", "c2hvcnQ=", "no base64 §", "x" * 44])
def test_a_host_key_that_is_none_is_refused_without_telling_it(text: str) -> None:
    with pytest.raises(ValueError, match="is not 32 bytes") as told:
        seed(text)
    assert not text or text not in str(told.value)


def test_a_cluster_that_came_to_another_host_than_its_users_connects_anew(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The manager's name may have led to this host, before it led to the shared address."""
    settings = replace(OWN, token=tmp_path / "token").settings
    (tmp_path / "token").touch()
    (tmp_path / kept.SETTINGS).write_text(json.dumps(asdict(settings())))
    (tmp_path / kept.CLUSTERS).write_text(dump(KNOWN))
    ended: list[int] = []
    monkeypatch.setattr(manager, "STRAY_SECONDS", -1)
    monkeypatch.setattr(manager, "ask", lambda *_: "")
    monkeypatch.setattr(manager, "free", lambda *_: None)
    monkeypatch.setattr(manager, "ours", lambda address: address != OWN.entry)
    monkeypatch.setattr(manager, "sshd_above", lambda _: 42)
    monkeypatch.setattr(os, "kill", lambda process, _: ended.append(process))
    manager.watch(tmp_path, "prod")
    assert ended == [42]
    assert "refused" not in capsys.readouterr().out
