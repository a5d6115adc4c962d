"""Replicates images between the registry's instances."""

from __future__ import annotations

import http.client
import json
import os
import ssl
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, NamedTuple, TypedDict
from urllib.parse import quote, urlsplit

from sidecars.registry.repair import REPOSITORIES, has_manifest
from sidecars.runtime.log import LOG

SILENT_SECONDS = 3.0  # a peer that does not respond within this time is skipped
COPY_SECONDS = 60.0  # socket timeout when downloading or uploading an image
MANIFESTS = ", ".join(
    (
        "application/vnd.docker.distribution.manifest.v2+json",
        "application/vnd.docker.distribution.manifest.list.v2+json",
        "application/vnd.oci.image.manifest.v1+json",
        "application/vnd.oci.image.index.v1+json",
    )
)
NEWS = "/news"


class Refused(Exception):
    """A registry responded with an error."""


class Held(TypedDict):
    """One repository's image digests, and each tag's digest and modification time."""

    images: list[str]
    tags: dict[str, list[Any]]  # digest, Unix time


class Lack(NamedTuple):
    """An image or tag that is missing locally. `since` is when the peer's tag was set."""

    repository: str
    digest: str
    tag: str = ""
    since: float = 0.0


def held(data: Path) -> dict[str, Held]:
    """List the images and tags in a data directory, by repository.

    Those without an intact manifest are omitted, so that they are copied again. A tag that is being
    written has an empty digest, so that a peer's older tag does not replace it.
    """
    root, found = data / REPOSITORIES, {}
    for place, folders, _ in os.walk(root):
        manifests = Path(place, "_manifests")
        if manifests.name in folders:
            images = (link.read_text() for link in manifests.glob("revisions/*/*/link"))
            tags = {}
            for link in manifests.glob("tags/*/current/link"):
                digest, since = link.read_text(), link.stat().st_mtime
                if not digest or has_manifest(data, digest):
                    tags[link.parts[-3]] = [digest, since]
            name = str(Path(place).relative_to(root))
            stored = (digest for digest in images if digest and has_manifest(data, digest))
            found[name] = Held(images=sorted(stored), tags=tags)
        folders[:] = [name for name in folders if not name.startswith("_")]
    return found


def lacking(mine: Mapping[str, Held], theirs: Mapping[str, Held]) -> Iterator[Lack]:
    """Yield the images and tags that a peer has and we lack. The newer tag wins a conflict."""
    for repository, there in theirs.items():
        here = mine.get(repository) or Held(images=[], tags={})
        for digest in there["images"]:
            if digest not in here["images"]:
                yield Lack(repository, digest)
        for tag, (digest, since) in there["tags"].items():
            known, known_since = here["tags"].get(tag, ("", 0.0))
            if digest and known != digest and known_since < since:
                yield Lack(repository, digest, tag, since)


class Place:
    """A client for the registry at `address` ("host:port"), using this host's certificate."""

    def __init__(self, address: str, tls: ssl.SSLContext) -> None:
        self.address = address
        self._tls = tls

    @contextmanager
    def ask(
        self,
        method: str,
        path: str,
        body: bytes | IO[bytes] | None = None,
        headers: Mapping[str, str] | None = None,
        accept: tuple[int, ...] = (),
    ) -> Iterator[http.client.HTTPResponse]:
        """Send a request and yield the response. Raises `Refused` for errors not in `accept`."""
        host, _, port = self.address.rpartition(":")
        connection = http.client.HTTPSConnection(
            host, int(port), timeout=COPY_SECONDS, context=self._tls
        )
        with closing(connection):
            connection.request(method, path, body, dict(headers or {}))
            answer = connection.getresponse()
            if answer.status >= http.HTTPStatus.BAD_REQUEST and answer.status not in accept:
                said = answer.read(300).decode(errors="replace").strip()
                raise Refused(f"{self.address}: {method} {path}: {answer.status} {said}")
            yield answer


@dataclass
class Copier:
    """Copies images from peers into the registry `own`, whose data directory is `data`."""

    data: Path
    own: Place

    def copy(self, lack: Lack, source: Place) -> None:
        """Copy one image, layers first, so that it appears complete or not at all."""
        base = f"/v2/{quote(lack.repository)}"
        with source.ask(
            "GET", f"{base}/manifests/{lack.digest}", headers={"Accept": MANIFESTS}
        ) as answer:
            manifest, kind = answer.read(), answer.headers["Content-Type"]
        document = json.loads(manifest)
        for part in (document.get("config"), *document.get("layers", ())):
            if part:
                self._blob(lack.repository, part["digest"], source)
        name = quote(lack.tag) or lack.digest
        with self.own.ask("PUT", f"{base}/manifests/{name}", manifest, {"Content-Type": kind}):
            pass
        if lack.tag:  # keep the source's time, or the copy could beat the source's next update
            link = self.data / REPOSITORIES / lack.repository / "_manifests/tags" / lack.tag
            os.utime(link / "current/link", (lack.since, lack.since))

    def _blob(self, repository: str, digest: str, source: Place) -> None:
        base = f"/v2/{quote(repository)}/blobs"
        # Status 500 means that the layer's link is empty. Adding the layer again repairs it.
        with self.own.ask("HEAD", f"{base}/{digest}", accept=(404, 500)) as answer:
            if answer.status == http.HTTPStatus.OK:
                return
        with self.own.ask("POST", f"{base}/uploads/{self._elsewhere(digest)}") as answer:
            if answer.status == http.HTTPStatus.CREATED:  # mounted from another repository
                return
            place = urlsplit(answer.headers["Location"])
        with source.ask("GET", f"{base}/{digest}") as content:
            size = {"Content-Length": content.headers["Content-Length"]}
            target = f"{place.path}?{place.query}&digest={digest}"
            with self.own.ask("PUT", target, content, size):
                pass

    def _elsewhere(self, digest: str) -> str:
        """Return the query string that mounts a layer from another local repository, or ""."""
        root, layer = self.data / REPOSITORIES, f"_layers/{digest.replace(':', '/')}/link"
        for name in held(self.data):
            if (root / name / layer).exists():
                return f"?mount={digest}&from={quote(name, safe='')}"
        return ""


def catch_up(copier: Copier, peers: Mapping[str, Place], state_port: int) -> str:
    """Copy what the peers have and we lack. Return the first failure's message, or "".

    An unresponsive peer is skipped until it is back.
    """
    faults = []
    for host, source in peers.items():
        try:
            theirs = told(host, state_port)
        except (OSError, http.client.HTTPException, ValueError):
            continue
        for lack in lacking(held(copier.data), theirs):
            what = f"{lack.repository}{f':{lack.tag}' if lack.tag else f'@{lack.digest[:19]}'}"
            try:
                copier.copy(lack, source)
                LOG.info("copied %s from %s", what, source.address)
            except (OSError, http.client.HTTPException, ValueError, KeyError, Refused) as error:
                LOG.warning("%s is missing: %s", what, error)
                faults.append(f"{what} of {host} is missing: {error}")
    return faults[0] if faults else ""


def told(host: str, port: int) -> dict[str, Held]:
    """Fetch a peer's list of images and tags."""
    found: dict[str, Held] = json.loads(ask_state(host, port, "/images"))
    return found


def ask_state(host: str, port: int, path: str) -> bytes:
    """Fetch a path from a peer's state port; see `Registry.health`."""
    with closing(http.client.HTTPConnection(host, port, timeout=SILENT_SECONDS)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read()


def tell(hosts: Iterable[str], port: int) -> None:
    """Notify the peers that this instance has a new image."""

    def say(host: str) -> None:
        with suppress(OSError, http.client.HTTPException):  # the peer catches up when it is back
            ask_state(host, port, NEWS)

    for host in hosts:  # in parallel, since a dead peer blocks until the timeout
        threading.Thread(target=say, args=(host,), daemon=True).start()
