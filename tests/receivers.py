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
    """It responds with `status` and `reply`. `calls` are the requests that it has accepted.

    `status` may be a function of the request's body. A redirect leads to /moved, which accepts all.
    """
    hook = SimpleNamespace(status=200, reply=b"", calls=[])

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "null")
            status = hook.status(body) if callable(hook.status) else hook.status
            if self.path == "/moved":
                status = 200
            if status == 200:
                hook.calls.append(SimpleNamespace(at=time.time(), path=self.path, body=body))
            self.send_response(status)
            if 300 <= status < 400:
                self.send_header("Location", "/moved")
            self.end_headers()
            self.wfile.write(hook.reply)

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
    """`replies` has its answer to each address that it refuses."""

    async def recipient(server, session, envelope, address, options):
        if address in box.replies:
            return box.replies[address]
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def accept(server, session, envelope):
        box.mails.append(email.message_from_bytes(envelope.content, policy=email.policy.default))
        return "250 OK"

    with socket.create_server((address, 0)) as free:
        port = free.getsockname()[1]
    url = f"mailto://{address}:{port}?from=bob@example.net&to=ops@example.net"
    box = SimpleNamespace(mails=[], replies={}, handle_RCPT=recipient, handle_DATA=accept, url=url)
    server = Controller(box, address, port, server_hostname="mail", ready_timeout=60, **options)
    server.start()
    try:
        yield box
    finally:
        server.stop()
