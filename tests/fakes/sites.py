"""The manager's real page, with simulated sites on the loopback."""

import json
import socket
import threading
import time
from contextlib import ExitStack, closing, contextmanager
from dataclasses import asdict
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory

from bob.web.routes.summary import SiteSummary, SiteVm
from tunnel import clusters, configs, kept
from tunnel.sites import logins, server

KEY = "the host key"


def summary(site, vms=2, **changes):
    listed = [
        SiteVm(f"id{n}", f"{site}-vm{n}", "running", f"10.0.0.{n}", "shop", "n1")
        for n in range(vms)
    ]
    made = SiteSummary(
        "ok", "Healthy.", [], ["Bob 1"], 3, 0, 2**39, 2**37, 2**43, 2**42, 12.5, "EUR", listed
    )
    return json.dumps(asdict(made) | changes).encode()


class Page:
    """`bodies` has each site's response; with None it hangs."""

    def __init__(self, folder, bodies):
        self.folder, self.bodies = folder, bodies
        self.cookie = f"{server.COOKIE}={logins.issue(KEY, logins.SESSION, time.time())}"

    def ask(self, path="/", method="GET", **headers):
        with closing(HTTPConnection("sites")) as link:
            link.sock = socket.socket(socket.AF_UNIX)
            link.sock.connect(str(self.folder / configs.SITES_SOCKET))
            link.request(method, path, headers={"Cookie": self.cookie} | headers)
            response = link.getresponse()
            return response, response.read().decode()

    def levels(self):
        return {
            each["name"]: each["level"] for each in json.loads(self.ask(server.API)[1])["sites"]
        }


@contextmanager
def serving(bodies):
    over = threading.Event()

    class Console(BaseHTTPRequestHandler):
        def do_GET(self):
            if (body := bodies[self.headers["Host"].partition("-console")[0]]) is None:
                over.wait()
                return
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(body)

    with ExitStack() as stack:

        def run(made):
            threading.Thread(target=stack.enter_context(made).serve_forever, args=(0.05,)).start()
            stack.callback(made.shutdown)
            return made

        folder = Path(stack.enter_context(TemporaryDirectory(ignore_cleanup_errors=True)))
        consoles = run(ThreadingHTTPServer(("127.0.0.1", 0), Console))
        consoles.socket.listen(256)
        stack.callback(over.set)
        known = {
            name: clusters.Cluster(consoles.server_port, f"https://{name}.test", token="t")
            for name in bodies
        }
        (folder / kept.CLUSTERS).write_text(clusters.dump(known))
        (folder / configs.HOST_KEY).write_text(KEY)
        run(server.Server(folder))
        yield Page(folder, bodies)
