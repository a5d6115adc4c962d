"""HAProxy's CPU time for a large download over loopback, for each way to relay it."""

import http.client
import http.server
import os
import socket
import ssl
import subprocess
import threading
from contextlib import chdir, closing
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

BLOCK, BLOCKS, ROUNDS = bytes(4 * 2**20), 128, 3
CERTIFICATE = (
    "openssl req -x509 -newkey ed25519 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1 "
    "-keyout tls.pem.key -out tls.pem"
)
START = "listen s3\n timeout client 1m\n timeout server 1m\n timeout connect 1m\n bind fd@{fd} "
HTTP = "ssl crt tls.pem\n mode http\n server s 127.0.0.1:"
BOBS = HTTP + "{tls} ssl ca-file tls.pem"
WAYS = {
    "TLS on both sides": BOBS,
    "buffers of 256 KiB": BOBS + "\nglobal\n tune.bufsize 262144",
    "plain HTTP to the gateway": HTTP + "{plain}",
    "TCP passthrough": "\n option splice-response\n server s 127.0.0.1:{tls}",
}


class Download(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(200)
        self.send_header("Content-Length", str(BLOCKS * len(BLOCK)))
        self.end_headers()
        for _ in range(BLOCKS):
            self.wfile.write(BLOCK)


def serve(*, tls):
    server = http.server.HTTPServer(("127.0.0.1", 0), Download)
    if tls:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain("tls.pem", "tls.pem.key")
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def download(address):
    trust = ssl.create_default_context(cafile="tls.pem")
    with closing(http.client.HTTPSConnection(*address, timeout=60, context=trust)) as client:
        client.request("GET", "/")
        response = client.getresponse()
        assert all(response.read(len(BLOCK)) == BLOCK for _ in range(BLOCKS))


def cpu_seconds(way, ports):
    before = sum(os.times()[2:4])
    with socket.create_server(("127.0.0.1", 0)) as front:
        config = f"global\n maxconn 9\n httpclient.ssl.verify none\n{START}{way}\n"
        Path("relay.cfg").write_text(config.format(fd=front.fileno(), **ports))
        with subprocess.Popen(["haproxy", "-f", "relay.cfg"], pass_fds=[front.fileno()]) as relay:
            try:
                download(front.getsockname())
            finally:
                relay.kill()
    return sum(os.times()[2:4]) - before


def main():
    subprocess.run(CERTIFICATE.split(), check=True, capture_output=True, timeout=60)
    ports = {"tls": serve(tls=True), "plain": serve(tls=False)}
    rounds = [[cpu_seconds(each, ports) for each in WAYS.values()] for _ in range(ROUNDS)]
    for number, name in enumerate(WAYS):
        print(f"{name}: {median(each[number] / each[0] for each in rounds):.2f}")


if __name__ == "__main__":
    with TemporaryDirectory() as work, chdir(work):
        main()
