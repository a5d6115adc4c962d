"""A mail server and a webhook that record what they get."""

import email
import email.policy
import json
import socket
import threading
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

from aiosmtpd.controller import Controller


@contextmanager
def webhook(address="127.0.0.1"):
    """It responds with `status`. `calls` are the requests that it has accepted."""
    hook = SimpleNamespace(status=200, calls=[])

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "null")
            if (status := hook.status) == 200:
                hook.calls.append(SimpleNamespace(at=time.time(), path=self.path, body=body))
            self.send_response(status)
            self.end_headers()

        do_GET = do_POST  # noqa: N815

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer((address, 0), Handler) as server:
        hook.url = f"http://{address}:{server.server_port}/hook/s3cr3t-path?sig=abc"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield hook
        finally:
            server.shutdown()


@contextmanager
def mailbox(address="127.0.0.1", **options):
    async def accept(server, session, envelope):
        box.mails.append(email.message_from_bytes(envelope.content, policy=email.policy.default))
        return "250 OK"

    with socket.create_server((address, 0)) as free:
        port = free.getsockname()[1]
    url = f"mailto://{address}:{port}?from=bob@example.net&to=ops@example.net"
    box = SimpleNamespace(mails=[], handle_DATA=accept, url=url)
    server = Controller(box, address, port, server_hostname="mail", ready_timeout=60, **options)
    server.start()
    try:
        yield box
    finally:
        server.stop()
