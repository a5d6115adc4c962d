"""A client for pushing images to a container registry and looking them up.

It uses version 2 of the Distribution API (docker-registry, Harbor and others).
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import IO, Any
from urllib.parse import urljoin, urlsplit

import requests

from bob.clients import routes
from bob.errors import Permanent, Temporary, UsageError
from bob.images.manifest import MANIFEST_TYPE, PACKAGE_LABEL
from bob.provision import nomad_config
from bob.provision.agents import NOMAD_CONFIG_DIR
from bob.waiting import sleep

CONNECT_SECONDS, READ_SECONDS = 5.0, 60.0  # on a busy disk, hashing a layer takes seconds
RETRY_SECONDS = (0.1, 0.3, 1.0, 3.0)  # back-off for a read that gets status 500
PAGE = 100  # repositories or tags per request
_MANIFEST_TYPES = (MANIFEST_TYPE, "application/vnd.oci.image.manifest.v1+json")
_DIGEST = "Docker-Content-Digest"


@dataclass(frozen=True)
class Trust:
    """The files for mutual TLS with a registry: its CA, and the client certificate and key."""

    authority: Path
    certificate: Path
    key: Path


def trust_of_host() -> Trust:
    """Return a cluster host's TLS files for the cluster's own registry."""
    names = (nomad_config.CA_FILE, nomad_config.CERTIFICATE_FILE, nomad_config.KEY_FILE)
    return Trust(*(Path(NOMAD_CONFIG_DIR / name) for name in names))


class Registry:
    """The registry at `address`: "host:port" for plain HTTP, or a URL with a scheme.

    `name` is its name in image references, if hosts reach it at a different address.
    """

    def __init__(self, address: str, name: str = "", trust: Trust | None = None) -> None:
        url = address if "://" in address else f"http://{address}"
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.netloc or parts.path.strip("/"):
            raise UsageError(
                f"{address!r} is not the address of a registry",
                cure="Write host:port, or https://host:port for one with TLS.",
            )
        self.name = name or parts.netloc
        """The prefix of image references: "10.101.0.254:5000"."""
        self._url = f"{parts.scheme}://{parts.netloc}"
        self._session = requests.Session()
        self._session.trust_env = False  # bypass the operator's HTTP proxy
        routes.follow(self._session)
        if trust:
            self._session.verify = str(trust.authority)
            self._session.cert = (str(trust.certificate), str(trust.key))

    def check(self) -> None:
        """Raise `Temporary` if the registry is unreachable, `Permanent` if it denies access."""
        self._ask("GET", "/v2/")

    def has_blob(self, repository: str, digest: str) -> bool:
        """Return whether the repository has the blob."""
        answer = self._ask(
            "HEAD", f"/v2/{repository}/blobs/{digest}", accept=[HTTPStatus.NOT_FOUND]
        )
        return answer.status_code == HTTPStatus.OK

    def send_blob(self, repository: str, digest: str, content: bytes | Path, source: str) -> bool:
        """Add a blob to `repository`, and return whether it had to be uploaded.

        The registry mounts the blob from the repository `source` if it can, and rejects content
        that does not match `digest`.
        """
        answer = self._ask(
            "POST", f"/v2/{repository}/blobs/uploads/", params={"mount": digest, "from": source}
        )
        if answer.status_code == HTTPStatus.CREATED:
            return False
        place = answer.headers["Location"]
        if isinstance(content, bytes):
            self._put_blob(place, digest, content, len(content))
        else:
            with content.open("rb") as file:
                self._put_blob(place, digest, file, content.stat().st_size)
        return True

    def put_manifest(self, repository: str, tag: str, manifest: bytes, digest: str) -> None:
        """Tag an image whose blobs are uploaded. Raises `Permanent` on a digest mismatch."""
        answer = self._ask(
            "PUT",
            f"/v2/{repository}/manifests/{tag}",
            data=manifest,
            headers={"Content-Type": MANIFEST_TYPE},
        )
        if (found := answer.headers.get(_DIGEST, digest)) != digest:
            raise Permanent(
                f"{self.name}/{repository}:{tag} has the digest {found} in the registry, but "
                f"{digest} locally",
                cure="Something on the way to the registry alters the upload.",
            )

    def digest(self, repository: str, tag: str) -> str | None:
        """Resolve a tag to a digest, or return None if the tag does not exist."""
        answer = self._ask(
            "HEAD",
            f"/v2/{repository}/manifests/{tag}",
            accept=[HTTPStatus.NOT_FOUND],
            headers={"Accept": ", ".join(_MANIFEST_TYPES)},
        )
        return answer.headers.get(_DIGEST) if answer.status_code == HTTPStatus.OK else None

    def packages(self, repository: str, digest: str) -> frozenset[str]:
        """Return the Debian packages in an image's labels; empty unless Bob built it."""
        kind = {"Accept": MANIFEST_TYPE}
        path = f"/v2/{repository}/manifests/{digest}"
        answer = self._ask("GET", path, accept=[HTTPStatus.NOT_FOUND], headers=kind)
        manifest = answer.json() if answer.status_code == HTTPStatus.OK else {}
        if "config" not in manifest:  # another format, such as a multi-platform index
            return frozenset()
        config = self._ask("GET", f"/v2/{repository}/blobs/{manifest['config']['digest']}").json()
        labels = config.get("config", {}).get("Labels") or {}
        return frozenset(
            name.removeprefix(PACKAGE_LABEL) for name in labels if name.startswith(PACKAGE_LABEL)
        )

    def repositories(self) -> list[str]:
        """Return the sorted names of all repositories."""
        return sorted(self._pages("/v2/_catalog", "repositories"))

    def tags(self, repository: str) -> list[str]:
        """Return a repository's sorted tags; empty if it does not exist."""
        return sorted(self._pages(f"/v2/{repository}/tags/list", "tags"))

    def _pages(self, path: str, key: str) -> list[str]:
        found: list[str] = []
        place: str | None = f"{path}?n={PAGE}"
        while place:
            answer = self._ask("GET", place, accept=[HTTPStatus.NOT_FOUND])
            if answer.status_code == HTTPStatus.NOT_FOUND:
                return []
            found += answer.json().get(key) or []
            place = answer.links.get("next", {}).get("url")
        return found

    def _put_blob(self, place: str, digest: str, data: bytes | IO[bytes], size: int) -> None:
        self._ask(
            "PUT",
            place,
            data=data,
            params={"digest": digest},
            headers={"Content-Type": "application/octet-stream", "Content-Length": str(size)},
        )

    def _ask(
        self,
        method: str,
        place: str,
        *,
        accept: Collection[int] = (),
        **arguments: Any,
    ) -> requests.Response:
        """Send a request to `place`, which is a path or a URL returned by the registry.

        Raises `Temporary` on a connection or server error, and `Permanent` on any other error
        status not in `accept`. Reads are retried on status 500: docker-registry rewrites its link
        files in place, and fails a read that overlaps with a push of the same image.
        """
        url = urljoin(self._url, place)
        answer = self._send(method, url, **arguments)
        for pause in RETRY_SECONDS if method in ("GET", "HEAD") else ():
            if answer.status_code != HTTPStatus.INTERNAL_SERVER_ERROR:
                break
            sleep(pause)
            answer = self._send(method, url, **arguments)
        if answer.ok or answer.status_code in accept:
            return answer
        raise _refusal(self.name, f"{method} {url}", answer)

    def _send(self, method: str, url: str, **arguments: Any) -> requests.Response:
        try:
            return self._session.request(
                method, url, timeout=(CONNECT_SECONDS, READ_SECONDS), **arguments
            )
        except requests.RequestException as error:
            raise Temporary(
                f"registry {self.name} is not responding: {error}",
                cure="Check that it is running and that its address is correct; `bob sandbox "
                "status` shows a sandbox's.",
            ) from error


def _refusal(registry: str, what: str, answer: requests.Response) -> Permanent | Temporary:
    """Convert an error response to an exception with advice."""
    try:
        errors = answer.json()["errors"]
        reason = "; ".join(f"{each['code']}: {each['message']}" for each in errors)
    except (ValueError, KeyError, TypeError):
        errors, reason = [], answer.text[:200].strip()
    told = f"registry {registry}: {what}: {answer.status_code} {reason}"
    if answer.status_code >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return Temporary(told, cure="Read the registry's log; its disk may be full.")
    if answer.status_code in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        return Permanent(
            told, cure="It requires a login. Use a registry that accepts pushes without one."
        )
    if any(each.get("code") == "DIGEST_INVALID" for each in errors):
        return Permanent(
            told, cure="A layer in the cache is damaged. Rebuild it: bob images build --fresh"
        )
    return Permanent(told, cure="Check that this address is a registry.")
