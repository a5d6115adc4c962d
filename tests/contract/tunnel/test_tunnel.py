"""Both ends with a real sshd, haproxy and Consul on loopback: the way, faults, stolen keys."""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from bob.clients.consul import Consul, Policy, Token
from bob.errors import PreflightRefused
from bob.services.catalogue import Catalogue
from bob.tunnels import manager_host
from bob.tunnels.manager import Folder, forget, look
from bob.tunnels.manager_host import key_pair
from bob.waiting import sleep, wait_for
from tests.contract.clients.loopback_agents import free_ports
from tests.contract.tunnel.ends import (
    DOMAIN,
    SOON,
    USER,
    Site,
    listens,
    other_end,
    web,
)
from tunnel import kept, manager
from tunnel.clusters import Settings
from tunnel.invitation import KEY_BYTES, key_file, public_line
from tunnel.ssh import Manager


@pytest.fixture(scope="module")
def site(plain_consul: tuple[Consul, int], tmp_path_factory: pytest.TempPathFactory) -> Iterator:
    """The manager's end runs as a user of its own, below a folder that nobody else may write to."""
    consul, port = plain_consul
    service, token = Catalogue().service("tunnel"), str(uuid.uuid4())
    policy = Policy("tunnel", service.consul_rules, "as a deployment makes it")
    consul.acl.ensure_policy(policy)
    consul.acl.ensure_token(Token(str(uuid.uuid4()), token, "tunnel", (policy.name,)))
    folder = Path(tempfile.mkdtemp(prefix="bob-tunnel-test-", dir="/var/lib"))
    ssh, users = free_ports(2)
    settings = Settings("127.0.0.1", ssh, DOMAIN, users, listen="127.0.0.1")
    try:
        manager_host.prepare(settings, None, folder, USER)
        with web() as entry:
            made = Site(folder, tmp_path_factory.mktemp("t"), settings, consul, port, token, entry)
            made.stack = made.serve()
            yield made
            made.stack.close()
    finally:
        shutil.rmtree(folder, ignore_errors=True)
        subprocess.run(["userdel", "--force", USER], check=False, capture_output=True)


def test_a_cluster_joins_by_its_invitation_and_users_reach_it_by_its_name(site: Site) -> None:
    one = site.invite("one")
    site.invite("two")
    with site.node("n1", one):
        wait_for(lambda: site.reaches("one"), what="an answer", deadline=SOON)
        assert site.get("one").text == f"/keystone/v3 one.{DOMAIN} http"
        assert site.get("two").status_code == 503
        assert site.get("three").status_code == 404
        assert site.await_said(one, "users reach the cluster at http://one") == "passing"
        rows = look(Folder(site.folder), time.time())["clusters"]
        states = {row["name"]: (row["state"], row["broken"]) for row in rows}
        assert states["one"] == ("has joined", "")
        assert states["two"][0].startswith("invited for")
    assert site.said(one) == ("", "")


def test_a_cluster_has_several_managers_and_one_may_move_to_another_host(site: Site) -> None:
    """The folder of a manager's end is all that another host with its address needs."""
    first = site.invite("shared")
    with other_end(site) as other:
        second = other.invite("shared")
        with site.node("n1", first):
            wait_for(lambda: site.reaches("shared"), what="the first", deadline=SOON)
            told = f"{first.label}: holds the tunnel\n"  # and nothing is broken any more
            wait_for(lambda: told in site.log("n1"), what=told, deadline=SOON)
            before = site.log("n1")
            site.know("n1", first, second)
            wait_for(lambda: other.reaches("shared"), what="the second", deadline=SOON)
            assert site.log("n1").startswith(before)
            since = site.log("n1").removeprefix(before)
            assert f"{first.label}: connects" not in since  # its own way has gone on
            other.stack.close()
            moved = replace(other, folder=other.folder.with_name(f"{other.folder.name}-moved"))
            other.folder.rename(moved.folder)
            other.stack = moved.serve()
            wait_for(lambda: other.reaches("shared"), what="its own way back", deadline=2 * SOON)
            assert site.reaches("shared")
            other.stack.close()
            moved.folder.rename(other.folder)


def test_an_invitation_brings_one_key_only(site: Site) -> None:
    first = site.invite("once")
    thief = Manager(first.invitation, key_pair(), first.login)
    with site.node("n1", first):
        wait_for(lambda: site.reaches("once"), what="an answer", deadline=SOON)
    with site.node("n1", thief):
        assert site.await_said(thief, "login: this invitation has already been used") == "warning"


def test_requests_wait_while_another_node_takes_over(site: Site) -> None:
    here = site.invite("moves")
    with ExitStack() as later:
        with site.node("n1", here):
            wait_for(lambda: site.reaches("moves"), what="an answer", deadline=SOON)
            later.enter_context(site.node("standby", here))
            wait_for(
                lambda: "n1 holds the tunnel" in site.log("standby"),
                what="another node",
                deadline=SOON,
            )
            failed, slowest = [], 0.0
        for _ in range(40):
            began = time.monotonic()
            answer = site.get("moves")
            failed += [] if answer.ok else [answer.status_code]
            slowest = max(slowest, time.monotonic() - began)
            sleep(0.05)
        assert failed == []
        assert slowest < 10


def test_a_host_without_power_does_not_keep_the_port(site: Site) -> None:
    """Its connection looks alive to the manager's end for seconds: a frozen ssh is the same."""
    lost = site.invite("lost")
    with site.node("n1", lost) as node:
        wait_for(lambda: site.reaches("lost"), what="an answer", deadline=SOON)
        os.killpg(node.pid, signal.SIGSTOP)
        try:
            site.consul.kv.delete(f"tunnel/{lost.label}")  # as gossip makes it when a host is lost
            began = time.monotonic()
            with site.node("n2", lost):
                wait_for(lambda: site.reaches("lost"), what="an answer", deadline=SOON)
                assert time.monotonic() - began < 5
        finally:
            os.killpg(node.pid, signal.SIGCONT)


def test_without_consul_the_tunnel_is_made_again_but_taken_from_nobody(site: Site) -> None:
    alone = site.invite("alone")
    with site.node("n8", alone):
        wait_for(lambda: site.reaches("alone"), what="an answer", deadline=SOON)
        (site.scratch / "n8" / "token").write_text("no token any more")  # Consul answers nothing
        manager.cut(site.folder, "alone")
        wait_for(lambda: "without Consul" in site.log("n8"), what="its own way", deadline=SOON)
        wait_for(lambda: site.reaches("alone"), what="its own way back", deadline=SOON)
        site.consul.kv.delete(f"tunnel/{alone.label}")
        with site.node("n9", alone):
            wait_for(lambda: "holds the tunnel" in site.log("n9"), what="n9", deadline=SOON)
            sleep(5)
            assert site.reaches("alone")
            assert site.log("n9").count("connects") == 1


def test_a_stolen_key_reaches_its_own_port_and_nothing_else(site: Site) -> None:
    mine, other = site.invite("mine"), site.invite("other")
    for each, node in ((mine, "n1"), (other, "n2")):
        with site.node(node, each):
            wait_for(lambda n=each: site.reaches(n.invitation.name), what="joined", deadline=SOON)
    target = f"127.0.0.1:{site.entry}"
    forbidden = f"127.0.0.1:{other.invitation.forward}:{target}"
    for words in (
        ("-N", "-R", forbidden),
        ("-N", "-R", f"0.0.0.0:{mine.invitation.forward}:{target}"),
        ("-N", "-R", f"{site.scratch}/socket:{target}"),
        ("-N", "-R", f"127.0.0.1:0:{target}"),
    ):
        refused = site.ssh(mine.key, *words, "127.0.0.1")
        assert refused.returncode == 255, words
        assert "forwarding failed" in refused.stderr
    # Into the manager's network: by -W, which is what -L and -D do for each connection.
    inward = site.ssh(mine.key, "-W", target, "127.0.0.1")
    assert inward.returncode == 255
    assert "prohibited" in inward.stderr
    # No shell and no program but its own, whatever is asked for.
    reading = ("127.0.0.1", f"cat {site.folder / kept.CLUSTERS}")
    done = site.ssh(mine.login, *reading)
    assert json.loads(done.stdout) == {"refused": "this is not a cluster's key"}
    with pytest.raises(subprocess.TimeoutExpired) as endless:
        site.ssh(mine.key, *reading, seconds=4)
    said = [json.loads(line) for line in (endless.value.stdout or b"").splitlines()]
    assert said
    assert {word for line in said for word in line} <= {"ready", "broken"}


def test_another_host_key_is_not_trusted(site: Site) -> None:
    true = site.invite("keys")
    false = replace(true, invitation=replace(true.invitation, host_key=key_pair()[KEY_BYTES:]))
    with site.node("n1", false):
        assert site.await_said(false, "host key: the manager's host key differs") == "warning"


def test_a_port_that_another_program_has_is_named(site: Site) -> None:
    taken = site.invite("taken")
    with socket.socket() as other:
        other.bind(("127.0.0.1", taken.invitation.forward))
        other.listen()
        with site.node("n1", taken):
            site.await_said(taken, f"forwarding: another .* port {taken.invitation.forward}")
            other.close()
            wait_for(lambda: site.reaches("taken"), what="its own way back", deadline=2 * SOON)


def test_a_removed_cluster_is_cut_off_and_told(site: Site) -> None:
    gone = site.invite("gone")
    with site.node("n1", gone):
        wait_for(lambda: site.reaches("gone"), what="an answer", deadline=SOON)
        forget(Folder(site.folder), "gone")
        site.await_said(gone, "login: the manager does not know this cluster")
        assert not listens(gone.invitation.forward)


def test_the_manager_may_be_away(site: Site) -> None:
    away = site.invite("away")
    with site.node("n1", away):
        wait_for(lambda: site.reaches("away"), what="an answer", deadline=SOON)
        site.stack.close()
        try:
            assert site.await_said(away, "port: ") == "warning"
        finally:
            site.stack = site.serve()
        wait_for(lambda: site.reaches("away"), what="its own way back", deadline=2 * SOON)


def command_line(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError:  # the process has just ended
        return b""


def test_a_connection_that_hangs_is_noticed_and_made_again(site: Site) -> None:
    """As when a firewall has forgotten it: neither end hears the other, and nobody says so."""
    hangs = site.invite("hangs")
    with site.node("n1", hangs):
        wait_for(lambda: site.reaches("hangs"), what="an answer", deadline=SOON)
        (watch,) = (
            int(found.parent.name)
            for found in Path("/proc").glob("[0-9]*/cmdline")
            if command_line(found).endswith(f"watch\0{site.folder}\0hangs\0".encode())
        )
        before = len(site.log("n1"))
        os.kill(manager.sshd_above(watch), signal.SIGSTOP)
        # The check in Consul shows it only for the second that reconnecting takes.
        wait_for(lambda: "port: the " in site.log("n1")[before:], what="the log", deadline=15)
        wait_for(lambda: site.reaches("hangs"), what="its own way back", deadline=SOON)


def certificate(folder: Path) -> bytes:
    """For every name of the domain; with its key."""
    key, cert = folder / "key.pem", folder / "cert.pem"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=t",
         "-addext", f"subjectAltName=DNS:*.{DOMAIN}", "-keyout", key, "-out", cert],
        check=True, capture_output=True,
    )  # fmt: skip
    return cert.read_bytes() + key.read_bytes()


def test_users_come_by_tls_and_a_new_certificate_costs_no_connection(
    site: Site, tmp_path: Path
) -> None:
    tls = replace(site.settings, certificate=str(site.folder / manager_host.CERTIFICATE))
    site.stack.close()
    assert manager_host.prepare(tls, certificate(tmp_path), site.folder, USER)
    site.stack = site.serve()

    def get() -> str:
        name, where = f"safe.{DOMAIN}", f"127.0.0.1:{tls.web_port}"
        argv = ["curl", "-sS", "--cacert", tmp_path / "cert.pem", "--noproxy", "*"]
        way = ["--connect-to", f"{name}:443:{where}", f"https://{name}/keystone/v3"]
        return subprocess.run([*argv, *way], capture_output=True, text=True).stdout

    safe = site.invite("safe")
    assert safe.invitation.public.startswith("https://safe.")
    try:
        with site.node("n1", safe):
            wait_for(lambda: get().endswith(" https"), what="an answer", deadline=SOON)
            before = site.await_said(safe, "users reach"), site.log("n1")
            assert not manager_host.prepare(tls, certificate(tmp_path), site.folder, USER)
            wait_for(lambda: get().endswith(" https"), what="the new one", deadline=SOON)
            assert (site.await_said(safe, "users reach"), site.log("n1")) == before
    finally:
        site.stack.close()
        manager_host.prepare(site.settings, None, site.folder, USER)
        site.stack = site.serve()


@pytest.mark.full
@pytest.mark.alone
def test_the_tunnel_is_nearly_as_fast_as_plain_ssh(site: Site) -> None:
    """The same connection without haproxy before it is plain forwarding, with the same cipher."""
    fast, size = site.invite("fast"), 200 * 2**20
    ways = {"plain": fast.invitation.forward, "tunnel": site.settings.web_port}
    best = dict.fromkeys(ways, 0.0)
    with site.node("n1", fast):
        wait_for(lambda: site.reaches("fast"), what="an answer", deadline=SOON)
        for _ in range(4):
            for way, port in ways.items():
                url = f"http://127.0.0.1:{port}/?bytes={size}"
                argv = ["curl", "-sS", "-o", "/dev/null", "-w", "%{speed_download}", url]
                host = ["-H", f"Host: fast.{DOMAIN}", "--noproxy", "*"]
                done = subprocess.run([*argv, *host], capture_output=True, text=True, check=True)
                best[way] = max(best[way], float(done.stdout))
    print({way: f"{speed / 1e6:.0f} MB/s" for way, speed in best.items()})
    assert best["tunnel"] >= 0.8 * best["plain"]


def test_a_certificate_without_its_key_changes_nothing(site: Site) -> None:
    before = {file: file.stat().st_mtime_ns for file in site.folder.iterdir()}
    with pytest.raises(PreflightRefused, match="HAProxy rejects the certificate"):
        manager_host.prepare(site.settings, b"no certificate", site.folder, USER)
    assert {file: file.stat().st_mtime_ns for file in site.folder.iterdir()} == before


def test_a_port_of_the_host_that_is_in_use_is_named(site: Site, tmp_path: Path) -> None:
    busy = replace(site.settings, port=free_ports(1)[0], web_port=site.entry)
    with pytest.raises(
        PreflightRefused, match=f"port {site.entry} is in use by another process"
    ) as told:
        manager_host.prepare(busy, None, tmp_path / "new", USER)
    assert "--web-port" in told.value.cure
    assert not (tmp_path / "new").exists()


def test_a_key_file_is_one_that_openssh_reads(tmp_path: Path) -> None:
    pair = key_pair()
    file = tmp_path / "key"
    file.touch(0o600)
    file.write_text(key_file(pair))
    read = subprocess.run(["ssh-keygen", "-y", "-f", file], capture_output=True, text=True)
    assert read.stdout.split()[:2] == public_line(pair[KEY_BYTES:]).split()
