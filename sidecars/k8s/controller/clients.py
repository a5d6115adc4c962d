"""The controller's clients: Kubernetes' and OpenStack's own libraries, with plain JSON."""

from __future__ import annotations

import json
import socket
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from sidecars.k8s import local
from sidecars.k8s.programs import API_SOCKET, CONFIG, RUN
from sidecars.netns.records import Json

SECONDS, OPENSTACK_SECONDS, WATCH_SECONDS = 20, 120, 600
VERSIONS = {"compute": "compute 2.93", "volumev3": "volume 3.42"}


class Failed(Exception):
    """A request has failed, or an object asks for what cannot be done."""


def path_of(collection: str, item: Json) -> str:
    """Return an object's path, given that of its collection across namespaces."""
    (group, _, kind), own = collection.rpartition("/"), item["metadata"]
    place = f"/namespaces/{own['namespace']}" if own.get("namespace") else ""
    return f"{group}{place}/{kind}/{own['name']}"


class Kube:
    """The local API server. Every connection goes to its socket, also after a redirect."""

    def __init__(self) -> None:
        from kubernetes.client import ApiClient, Configuration
        from urllib3 import HTTPSConnectionPool
        from urllib3.connection import HTTPSConnection

        class Connection(HTTPSConnection):
            def _new_conn(self) -> socket.socket:
                return local.connect(Path(RUN, API_SOCKET), SECONDS)

        class Pool(HTTPSConnectionPool):
            ConnectionCls = Connection

        settings = Configuration(f"https://{local.SERVER_NAME}")
        settings.ssl_ca_cert, settings.cert_file = f"{CONFIG}/ca.crt", f"{CONFIG}/controller.pem"
        settings.connection_pool_maxsize, settings.retries = 16, False
        self._client = ApiClient(settings)
        self._client.rest_client.pool_manager.pool_classes_by_scheme = {"https": Pool}

    def _open(
        self,
        method: str,
        path: str,
        body: Json | None,
        kind: str,
        query: Json,
        accept: Collection[int],
    ) -> Any:
        from kubernetes.client import ApiException
        from urllib3.exceptions import HTTPError

        try:
            return self._client.call_api(
                path,
                method,
                query_params=[*query.items()],
                header_params={"Content-Type": f"application/{kind}"},
                body=body,
                _preload_content=False,
                _return_http_data_only=True,
                _request_timeout=SECONDS + query.get("timeoutSeconds", 0),
            )
        except ApiException as error:
            if error.status in accept:
                return None
            raise Failed(f"{method} {path}: {_reason(error.body or error.reason)}") from None
        except HTTPError:
            raise Failed("the API server does not answer") from None

    def ask(
        self,
        method: str,
        path: str,
        body: Json | None = None,
        *,
        kind: str = "json",
        accept: Collection[int] = (),
        **query: object,
    ) -> Json:
        """Send a request. The result is empty for a status in `accept`. Raises `Failed`."""
        answer = self._open(method, path, body, kind, query, accept)
        return dict(json.loads(answer.data)) if answer else {}

    def is_ready(self) -> bool:
        """Return whether the API server has finished its start."""
        with suppress(Failed):
            return bool(self._open("GET", "/readyz", None, "json", {}, ()).data)
        return False

    def items(self, collection: str, **query: Any) -> list[Json]:
        """List a collection, with a consistent read."""
        return list(self.ask("GET", collection, **query)["items"])

    def patch(self, collection: str, item: Json, change: Json, part: str = "") -> None:
        """Merge a change into an object or its `part`, unless it has changed; update `item`."""
        own = change.get("metadata", {}) | {"resourceVersion": item["metadata"]["resourceVersion"]}
        path = f"{path_of(collection, item)}/{part}".rstrip("/")
        item |= self.ask("PATCH", path, change | {"metadata": own}, kind="merge-patch+json")

    def apply(self, collection: str, item: Json) -> None:
        """Create or update an object, by server-side apply."""
        path = path_of(collection, item)
        self.ask("PATCH", path, item, kind="apply-patch+yaml", fieldManager="bob", force="true")

    def delete(self, collection: str, item: Json, **options: object) -> None:
        """Delete an object, but no successor of the same name."""
        body = {"preconditions": {"uid": item["metadata"]["uid"]}, **options}
        self.ask("DELETE", path_of(collection, item), body, accept=(404, 409))

    def changes(self, collection: str) -> Iterator[None]:
        """Yield at the start, and for each change during some minutes."""
        version = self.ask("GET", collection, limit=1)["metadata"]["resourceVersion"]
        yield
        query = {"watch": "true", "resourceVersion": version, "timeoutSeconds": WATCH_SECONDS}
        with self._open("GET", collection, None, "json", query, ()) as answer:
            for _ in answer.stream(None):
                yield


class Cloud:
    """OpenStack, with the token that the robot keeps renewing in `login`."""

    def __init__(self) -> None:
        from keystoneauth1.session import Session

        self.login: Json = {}
        self.is_revoked = False
        self._session = Session(
            verify=f"{CONFIG}/openstack.crt", timeout=OPENSTACK_SECONDS, user_agent="bob-k8s"
        )

    def send(
        self, service: str, method: str, path: str, body: Json | None = None, **query: str
    ) -> Json:
        """Send a request. Raises `Failed`, with a text that the project may see."""
        from keystoneauth1.exceptions import ClientException

        if not (endpoint := self.login["endpoints"].get(service)):
            raise Failed(f"this cloud has no service {service}")
        headers = {"X-Auth-Token": self.login["token"]}
        if service in VERSIONS:
            headers["OpenStack-API-Version"] = VERSIONS[service]
        try:
            answer = self._session.request(
                f"{endpoint}/{path}", method, json=body, params=query, headers=headers,
                authenticated=False, raise_exc=False, log=False,
            )  # fmt: skip
        except ClientException:
            raise Failed(f"the service {service} does not answer") from None
        self.is_revoked = answer.status_code == 401
        if not answer.ok and (method, answer.status_code) != ("DELETE", 404):
            raise Failed(_reason(answer.text))
        return dict(answer.json()) if answer.ok and answer.content else {}


def _reason(text: str | bytes) -> str:
    """Extract the message from an error of Kubernetes or OpenStack."""
    with suppress(ValueError, LookupError, TypeError, AttributeError):
        said = json.loads(text)
        text = said.get("message") or said.get("faultstring") or [*said.values()].pop()["message"]
    return str(text)[:300]
