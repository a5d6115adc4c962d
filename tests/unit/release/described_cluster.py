"""A described cluster: what its Consul and Nomad answer, over HTTPS on the loopback address.

Connections to its servers end here. Everything else that would leave this process is refused.
"""

from __future__ import annotations

import base64
import datetime
import json
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from pathlib import Path
from typing import Any
from unittest.mock import patch
from urllib.parse import parse_qs, urlsplit

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

KV = "/v1/kv/"
INDEX = "1000000"
CONNECT = socket.socket.connect  # while nothing stands in its way
HELD = "5e551010-0000-4000-8000-000000000001"


def refuse(*_: object) -> None:
    """What every attempt to reach somebody ends with."""
    raise ConnectionRefusedError(111, "nobody is there")


@contextmanager
def alone() -> Iterator[None]:
    """This process reaches nobody, neither by connections nor by datagrams."""
    with ExitStack() as held:
        for way in ("connect", "connect_ex", "sendto", "sendmsg"):
            held.enter_context(patch.object(socket.socket, way, refuse))
        yield


@contextmanager
def answering(folder: Path, addresses: list[str], *authorities: Path) -> Iterator[list[str]]:
    """Be hosts with these addresses for this process; gives questions without an answer."""
    with serving(folder, addresses, *authorities) as (port, missing):

        def redirected(own: socket.socket, address: Any) -> None:
            if own.type != socket.SOCK_STREAM or address[0] not in addresses:
                refuse(own, address)
            CONNECT(own, ("127.0.0.1", port))

        with alone(), patch.object(socket.socket, "connect", redirected):
            yield missing


@contextmanager
def serving(
    folder: Path, addresses: list[str], *authorities: Path
) -> Iterator[tuple[int, list[str]]]:
    """Serve what is in `folder`; gives the port, and the questions without an answer.

    `authorities` are the files with which the certificates of these addresses are checked.
    """
    certificate = _certificate(addresses, authorities)
    answers = json.loads((folder / "answers.json").read_text())
    missing: list[str] = []

    class Answers(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            port = self.headers["Host"].rpartition(":")[2]
            url = urlsplit(self.path)
            words = parse_qs(url.query, keep_blank_values=True)
            found = (
                _in_kv(answers.get(f"{port}{KV}", {}), url.path.removeprefix(KV), words)
                if url.path.startswith(KV)
                else answers.get(port + url.path)
            )
            if found is None and not url.path.startswith(KV):
                missing.append(port + self.path)
            self._send(404 if found is None else 200, found)

        def _send(self, status: int, found: Any) -> None:
            body = found if isinstance(found, bytes) else json.dumps(found).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            for product in ("Consul", "Nomad"):
                self.send_header(f"X-{product}-Index", INDEX)
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Answers)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    server.socket = context.wrap_socket(
        server.socket, server_side=True, do_handshake_on_connect=False
    )  # each connection shakes hands in its own thread
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    yield server.server_port, missing
    server.shutdown()
    server.server_close()


def _in_kv(entries: dict[str, str], key: str, words: dict[str, list[str]]) -> Any:
    """What Consul answers to a read of a key or of all below it; None for 404."""
    if "recurse" in words or "keys" in words:
        found = [name for name in sorted(entries) if name.startswith(key)]
    else:
        found = [key] if key in entries else []
    if not found or "keys" in words:
        return found or None
    if "raw" in words:
        return entries[key].encode()
    return [
        {
            "Key": name,
            "Value": base64.b64encode(entries[name].encode()).decode(),
            "Flags": 0,
            "LockIndex": 0,
            "CreateIndex": int(INDEX),
            "ModifyIndex": int(INDEX),
            **({"Session": HELD} if name.endswith("/leader") else {}),
        }
        for name in found
    ]


def _certificate(addresses: list[str], authorities: tuple[Path, ...]) -> Path:
    """The file of one for all addresses, signed by itself, with its key."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "described")])
    now = datetime.datetime.now(datetime.UTC)
    made = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(
            x509.SubjectAlternativeName([x509.IPAddress(ip_address(a)) for a in addresses]), False
        )
        .sign(key, hashes.SHA256())
        .public_bytes(serialization.Encoding.PEM)
    )
    for authority in authorities:
        authority.write_bytes(made)
    private = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
    path = authorities[0].with_name("described.pem")
    path.write_bytes(made + private)
    return path
