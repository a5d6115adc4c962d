"""The cluster's registry with the real docker-registry: each instance has what any of them got."""

from __future__ import annotations

import os
import sys
from contextlib import ExitStack
from datetime import UTC, datetime
from functools import partial
from ipaddress import IPv4Address
from pathlib import Path

import pytest
import requests

from bob.errors import Temporary
from bob.images.manifest import MANIFEST_TYPE, digest_of
from bob.images.registry import Registry, Trust
from bob.provision.certificates import KeyPair, LeafRequest, create_authority, issue
from bob.sandbox import registry as sandbox_registry
from bob.services.catalogue.scripts import script
from bob.waiting import sleep, wait_for
from sidecars.registry.repair import BLOBS, REPOSITORIES, WRITE_SECONDS
from tests.contract.clients.loopback_agents import free_ports, running

HOSTS = ("127.0.0.2", "127.0.0.3")
SECONDS = 60.0


class Site:
    """Hosts of a cluster, each with a folder of its own."""

    def __init__(self, home: Path, program: Path) -> None:
        self.home, self._program = home, program
        self.pull, self.push, self.state_port = free_ports(3)
        self.script = home / "registry.py"
        self.script.write_text(script("sidecars.registry.registry"))
        now = datetime.now(UTC)
        self._authority = create_authority("cluster", now)
        (home / "peers").write_text("\n".join(HOSTS))
        for host in HOSTS:
            pair = issue(self._authority, LeafRequest((host,), (IPv4Address(host),)), now)
            self.trust(host, self._authority, pair)

    def trust(self, host: str, authority: KeyPair, pair: KeyPair) -> Trust:
        folder = self.home / host
        folder.mkdir(exist_ok=True)
        found = Trust(folder / "ca.pem", folder / "agent.pem", folder / "agent-key.pem")
        found.authority.write_bytes(authority.certificate)
        found.certificate.write_bytes(pair.certificate)
        found.key.write_bytes(pair.key)
        return found

    def start(self, host: str) -> ExitStack:
        """Its instance; closing what is returned ends it like a host that is switched off."""
        folder, stack = self.home / host, ExitStack()
        (folder / "peers").write_text("\n".join(HOSTS))
        environment = {
            "PATH": f"{self._program.parent}:{os.environ['PATH']}",
            "NOMAD_ADDR_registry": f"{host}:{self.pull}",
            "NOMAD_ADDR_push": f"{host}:{self.push}",
            "NOMAD_ADDR_state": f"{host}:{self.state_port}",
        }
        program = [sys.executable, "-IS", self.script]
        argv = [*program, folder / "data", folder / "peers", folder]
        variables = (f"{name}={value}" for name, value in environment.items())
        command = ["env", *variables, *map(str, argv)]
        stack.enter_context(running(command, folder / "log"))
        return stack

    def registry(self, host: str) -> Registry:
        folder = self.home / host
        trust = Trust(folder / "ca.pem", folder / "agent.pem", folder / "agent-key.pem")
        return Registry(f"https://{host}:{self.push}", "registry.service.consul:8595", trust)

    def links(self, host: str) -> list[Path]:
        return list((self.home / host / "data" / REPOSITORIES).glob("**/link"))

    def blob(self, host: str, digest: str) -> Path:
        name = digest.removeprefix("sha256:")
        return self.home / host / "data" / BLOBS / "sha256" / name[:2] / name / "data"

    def health(self, host: str) -> tuple[int, str]:
        try:
            answer = requests.get(f"http://{host}:{self.state_port}/health", timeout=5)
        except requests.RequestException as error:
            return 0, str(error)
        return answer.status_code, answer.text

    def await_healthy(self, host: str) -> None:
        wait_for(lambda: self.health(host)[0] == 200, what=f"{host} is healthy", deadline=SECONDS)


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return Site(tmp_path, sandbox_registry.ensure(lambda _: None))


def put(registry: Registry, repository: str, text: str, tag: str = "bookworm") -> str:
    """A small image; its digest."""
    layer, config = text.encode(), b"{}"
    for content in (layer, config):
        registry.send_blob(repository, digest_of(content), content, repository)
    manifest = (
        f'{{"schemaVersion": 2, "mediaType": "{MANIFEST_TYPE}", "config": {{"mediaType": '
        f'"application/vnd.docker.container.image.v1+json", "size": 2, "digest": '
        f'"{digest_of(config)}"}}, "layers": [{{"mediaType": '
        f'"application/vnd.docker.image.rootfs.diff.tar.gzip", "size": {len(layer)}, '
        f'"digest": "{digest_of(layer)}"}}]}}'
    ).encode()
    registry.put_manifest(repository, tag, manifest, digest_of(manifest))
    return digest_of(manifest)


def test_an_instance_has_all_images_before_it_is_healthy_and_keeps_them(site: Site) -> None:
    first, second = HOSTS
    with site.start(first) as lost:
        site.await_healthy(first)
        old = put(site.registry(first), "bob/web", "old")
        new = put(site.registry(first), "bob/web", "new")
        put(site.registry(first), "bob/web-too", "new")
        with site.start(second):
            site.await_healthy(second)
            here = site.registry(second)
            assert here.digest("bob/web", "bookworm") == new
            assert here.digest("bob/web", old) == old
            assert here.digest("bob/web-too", "bookworm") == new
            lost.close()
            newest = put(here, "bob/web", "while the other was away")
            assert here.has_blob("bob/web", digest_of(b"old"))
            with site.start(first):
                site.await_healthy(first)
                assert site.registry(first).digest("bob/web", "bookworm") == newest
                latest = put(site.registry(first), "bob/web", "there at once")
                wait_for(
                    lambda: here.digest("bob/web", "bookworm") == latest,
                    what="the other has it too", deadline=SECONDS,
                )  # fmt: skip


def test_an_instance_at_rest_is_told_of_a_new_image(site: Site) -> None:
    """Without that it would be looked for in an hour."""
    copied = site.script
    text = copied.read_text()
    for name, before, after in (("BUSY", "60.0", "1.0"), ("REST", "60.0", "3600.0")):
        assert f"{name}_SECONDS = {before}" in text
        text = text.replace(f"{name}_SECONDS = {before}", f"{name}_SECONDS = {after}")
    copied.write_text(text)
    first, second = HOSTS
    with site.start(first), site.start(second):
        for host in HOSTS:
            site.await_healthy(host)
        sleep(3.0)
        image = put(site.registry(first), "bob/web", "new")
        wait_for(
            lambda: site.registry(second).digest("bob/web", image) == image,
            what="the other has it too", deadline=SECONDS,
        )  # fmt: skip


def test_a_lookup_that_overlaps_with_a_push_is_retried(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = HOSTS[0]
    with site.start(host):
        site.await_healthy(host)
        registry = site.registry(host)
        image = put(registry, "bob/web", "text")
        for link in site.links(host):
            link.write_text("")
        monkeypatch.setattr("bob.images.registry.sleep", lambda _: None)
        with pytest.raises(Temporary, match=": 500"):
            registry.digest("bob/web", image)
        monkeypatch.setattr("bob.images.registry.sleep", lambda _: put(registry, "bob/web", "text"))
        assert registry.digest("bob/web", image) == image


def empty(*files: Path, left: bytes = b"") -> None:
    """Empty the files but for what is `left`, as a crash did a while ago."""
    crashed = datetime.now(UTC).timestamp() - WRITE_SECONDS
    assert files
    for file in files:
        file.write_bytes(left)
        os.utime(file, (crashed, crashed))


def test_links_emptied_by_a_crash_are_repaired_from_a_peer(site: Site) -> None:
    first, second = HOSTS
    with site.start(first):
        site.await_healthy(first)
        image = put(site.registry(first), "bob/web", "text")
        with site.start(second):
            site.await_healthy(second)
        crashed = datetime.now(UTC).timestamp() - WRITE_SECONDS
        for link in site.links(first):
            os.utime(link, (crashed - 1, crashed - 1))
        empty(*site.links(second))
        with site.start(second):
            site.await_healthy(second)
            assert site.registry(second).digest("bob/web", "bookworm") == image
            assert site.registry(second).has_blob("bob/web", digest_of(b"text"))


def test_an_instance_without_peers_repairs_its_links_and_forgets_an_empty_tag(site: Site) -> None:
    host = HOSTS[0]
    registry = site.registry(host)
    with site.start(host):
        site.await_healthy(host)
        image = put(registry, "bob/web", "text")
        registry.send_blob("bob/web", digest_of(b""), b"", "an empty layer")
    empty(*site.links(host), site.blob(host, digest_of(b"")))
    with site.start(host):
        site.await_healthy(host)
        assert registry.digest("bob/web", image) == image
        assert registry.has_blob("bob/web", digest_of(b"text"))
        assert site.blob(host, digest_of(b"")).exists()
        assert not registry.digest("bob/web", "bookworm")


@pytest.mark.parametrize("left", [b"", b'{"schemaVer'], ids=["empty", "truncated"])
def test_a_damaged_manifest_is_copied_again(site: Site, left: bytes) -> None:
    first, second = HOSTS
    with site.start(first):
        site.await_healthy(first)
        image = put(site.registry(first), "bob/web", "text")
        with site.start(second):
            site.await_healthy(second)
        empty(site.blob(second, image), left=left)
        with site.start(second):
            site.await_healthy(second)
            assert digest_of(site.blob(second, image).read_bytes()) == image
            assert site.registry(second).digest("bob/web", "bookworm") == image


def test_pulls_and_pushes_need_a_certificate_of_the_cluster(
    site: Site,
) -> None:
    host = HOSTS[0]
    with site.start(host):
        site.await_healthy(host)
        digest, ca = put(site.registry(host), "bob/web", "text"), str(site.home / host / "ca.pem")
        pull, push = (f"https://{host}:{port}/v2/bob/web" for port in (site.pull, site.push))
        own = tuple(str(site.home / host / name) for name in ("agent.pem", "agent-key.pem"))
        ask = partial(requests.request, verify=ca, cert=own, timeout=5)
        assert ask("GET", f"{pull}/manifests/{digest}").ok
        assert ask("POST", f"{pull}/blobs/uploads/").status_code == 405
        assert ask("DELETE", f"{pull}/manifests/{digest}").status_code == 405
        now = datetime.now(UTC)
        stranger = create_authority("stranger", now)
        pair = issue(stranger, LeafRequest((host,), (IPv4Address(host),)), now)
        other = site.trust("stranger", stranger, pair)
        for shown in (None, (str(other.certificate), str(other.key))):
            with pytest.raises(requests.RequestException):
                ask("POST", f"{push}/blobs/uploads/", cert=shown)
            with pytest.raises(requests.RequestException):
                ask("GET", f"{pull}/manifests/{digest}", cert=shown)
