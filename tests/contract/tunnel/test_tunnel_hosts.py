"""Several hosts that are one manager's end, with real sshd, haproxy and Consul on loopback."""

from __future__ import annotations

import base64
import shutil
import subprocess
import tempfile
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from bob.clients.consul import Consul, Policy, Token, Txn
from bob.errors import UsageError
from bob.services.catalogue import Catalogue
from bob.services.configuration.store import Generation, reveal, write
from bob.tunnels import manager, manager_host
from bob.tunnels.__main__ import End, Own
from bob.waiting import wait_for
from tests.contract.clients.loopback_agents import free_ports
from tests.contract.tunnel.ends import DOMAIN, SOON, USER, Site, web
from tests.fakes.fake_nomad import FakeVariables
from tunnel import kept
from tunnel.configs import HOST_KEY
from tunnel.invitation import KEY_BYTES, public_line
from tunnel.ssh import Manager

PATIENCE = 8.0  # until haproxy holds a cluster that does not come for lost


@dataclass
class Host:
    """One of them. All are on this machine, so each has ports of its own."""

    site: Site
    end: End
    over: threading.Event
    thread: threading.Thread

    def lose(self) -> None:
        self.over.set()
        self.thread.join(30)

    def at(self, one: Manager) -> Manager:
        """What a cluster has of an invitation once the address is here."""
        return replace(one, invitation=replace(one.invitation, port=self.site.settings.port))


class Hosts:
    """Makes them, with what the job of the service gives each."""

    def __init__(self, consul: Consul, port: int, scratch: Path, entry: int) -> None:
        self._consul, self._port, self._scratch, self._entry = consul, port, scratch, entry
        self.tokens = {name: self._token(name) for name in ("tunnel", "tunnel-end")}
        (scratch / "token").write_text(self.tokens["tunnel-end"])
        (scratch / "host_key").write_text(base64.urlsafe_b64encode(b"k" * 32).decode())

    def _token(self, name: str) -> str:
        secret = str(uuid.uuid4())
        rules = Catalogue().service(name).consul_rules
        policy = Policy(name, rules, "as a deployment makes it")
        self._consul.acl.ensure_policy(policy)
        self._consul.acl.ensure_token(Token(str(uuid.uuid4()), secret, name, (policy.name,)))
        return secret

    def own(self, folder: Path) -> Own:
        ssh, users, health = free_ports(3)
        return Own(
            address="127.0.0.1", domain=DOMAIN, port=ssh, web_port=users, certificate="",
            entry="127.0.0.1", health=f"127.0.0.1:{health}",
            consul=f"http://127.0.0.1:{self._port}", token=self._scratch / "token",
            host_key=self._scratch / "host_key", folder=folder,
        )  # fmt: skip

    def site(self, own: Own) -> Site:
        return Site(
            own.folder, self._scratch, own.settings(), self._consul, self._port,
            self.tokens["tunnel"], self._entry,
        )  # fmt: skip

    @contextmanager
    def host(self, **changes: Any) -> Iterator[Host]:
        folder = Path(tempfile.mkdtemp(prefix="bob-tunnel-test-", dir="/var/lib"))
        own = replace(self.own(folder), **changes)
        end, over, site = End(own, USER), threading.Event(), self.site(own)
        thread = threading.Thread(target=end.run, args=(over,))
        thread.start()
        made = Host(site, end, over, thread)
        try:
            wait_for(lambda: end.health("/")[0] == 200, what="both programs", deadline=SOON)
            yield made
        finally:
            made.lose()
            shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture(scope="module")
def hosts(plain_consul: tuple[Consul, int], tmp_path_factory: pytest.TempPathFactory) -> Iterator:
    with web() as entry:
        yield Hosts(*plain_consul, tmp_path_factory.mktemp("hosts"), entry)
    subprocess.run(["userdel", "--force", USER], check=False, capture_output=True)


def test_a_cluster_goes_on_at_another_host_when_its_own_is_lost(hosts: Hosts) -> None:
    with hosts.host() as one, hosts.host() as other:
        prod = one.site.invite("prod")
        wait_for(lambda: kept.clusters(other.site.folder), what="its news", deadline=SOON)
        with other.site.node("n1", other.at(prod)):  # the address has moved since
            wait_for(lambda: other.site.reaches("prod"), what="an answer", deadline=SOON)
            key = public_line(prod.key[KEY_BYTES:])
            wait_for(
                lambda: kept.clusters(one.site.folder)["prod"].key == key,
                what="its key at both hosts", deadline=SOON,
            )  # fmt: skip
            other.lose()
            one.site.know("n1", one.at(prod))
            # After some failures it tries twice a minute.
            wait_for(lambda: one.site.reaches("prod"), what="its way back", deadline=3 * SOON)
        thief = one.at(Manager(prod.invitation, manager_host.key_pair(), prod.login))
        with one.site.node("n2", thief):
            one.site.await_said(thief, "login: this invitation has already been used")


def test_a_request_waits_for_a_cluster_that_is_on_its_way(hosts: Hosts) -> None:
    """After the loss of a host the address is here at once, the cluster some seconds later."""
    with hosts.host() as host, ThreadPoolExecutor() as pool:
        late = host.site.invite("late").invitation
        wait_for(lambda: host.site.get("late").status_code == 503, what="haproxy", deadline=SOON)
        time.sleep(PATIENCE)
        asked = pool.submit(host.site.get, "late")
        time.sleep(3)
        assert not asked.done()
        with web(late.forward):  # as soon as the tunnel ends here
            assert asked.result().status_code == 200


def test_clusters_of_a_manager_on_one_host_come_along_to_several(
    hosts: Hosts, tmp_path: Path
) -> None:
    """Its operator works on a machine that is none of the hosts."""
    folder = Path(tempfile.mkdtemp(prefix="bob-tunnel-test-", dir="/var/lib"))
    own = replace(hosts.own(folder), entry="")
    site = hosts.site(own)
    site.settings = replace(site.settings, consul="", token="")
    manager_host.prepare(site.settings, None, folder, USER)
    consul, variables = site.consul, FakeVariables()
    consul.kv.delete(kept.PREFIX, recurse=True)
    prod = site.invite("prod")
    with site.node("n1", prod):
        with site.serve():
            wait_for(lambda: site.reaches("prod"), what="an answer", deadline=SOON)
        end = manager.Hosts(consul, variables)
        said = manager.parameters(end.take_over(folder))
        made = Generation(values={name: text for name, text in said.items() if text})
        write(consul, Txn.commit, manager.SERVICE, made, frozenset())
        shutil.rmtree(folder)
        secret = tmp_path / HOST_KEY
        secret.write_text(reveal(variables, Catalogue().service(manager.SERVICE), HOST_KEY))
        with hosts.host(port=own.port, web_port=own.web_port, host_key=secret) as host:
            wait_for(lambda: site.reaches("prod"), what="its way back", deadline=3 * SOON)
            manager.invite(end, "later")
            known = host.site.folder
            wait_for(lambda: "later" in kept.clusters(known), what="news", deadline=SOON)
            consul.agent.register_service(manager.SERVICE, 60, "", "passing")
            rows = manager.look(end, time.time())["clusters"]
            assert [(row["name"], row["broken"]) for row in rows] == [("later", ""), ("prod", "")]
            consul.agent.deregister_service(manager.SERVICE)


def test_what_consul_has_lost_it_gets_back_from_the_hosts(hosts: Hosts) -> None:
    with hosts.host() as one, hosts.host() as other:
        one.site.invite("kept")
        wait_for(lambda: "kept" in kept.clusters(other.site.folder), what="news", deadline=SOON)
        kv = one.site.consul.kv
        kv.delete(kept.PREFIX + kept.SHARED)
        wait_for(
            lambda: kv.get(kept.PREFIX + kept.SHARED), what="the clusters in Consul", deadline=SOON
        )
        for host in (one, other):
            assert "kept" in kept.clusters(host.site.folder)
        manager.forget(manager.Folder(one.site.folder), "kept")
        known = other.site.folder
        wait_for(lambda: "kept" not in kept.clusters(known), what="its end", deadline=SOON)


def test_while_consul_is_silent_nothing_changes_and_nothing_stops(hosts: Hosts) -> None:
    with hosts.host() as host:
        here = host.site.invite("here")
        with host.site.node("n1", host.at(here)):
            wait_for(lambda: host.site.reaches("here"), what="an answer", deadline=SOON)
            settings = host.site.folder / kept.SETTINGS
            elsewhere = settings.read_text().replace("http://127.0.0.1:", "http://127.0.0.2:")
            settings.write_text(elsewhere)
            with pytest.raises(UsageError, match="the manager's Consul is not responding"):
                manager.invite(manager.Folder(host.site.folder), "new")
            time.sleep(2)
            assert host.site.reaches("here")
            assert host.end.health("/")[0] == 200
