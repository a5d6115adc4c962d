"""A VM's console, as a browser opens it."""

import http.client
import socket
import ssl
from contextlib import closing
from urllib.parse import parse_qs, urlsplit

from tests.lab.harness import LONG


def assert_opens(cloud, name):
    url = urlsplit(cloud.bob("vm", "console", name, "--web").replace("\n", ""))
    trust = ssl.create_default_context(cafile=cloud.environment()["OS_CACERT"])
    assert (url.scheme, url.hostname) == ("https", cloud.shared)
    with closing(http.client.HTTPSConnection(url.netloc, context=trust, timeout=LONG)) as page:
        page.request("GET", url.path)
        assert b"noVNC" in page.getresponse().read()
    request = (
        f"GET /{parse_qs(url.query)['path'][0]} HTTP/1.1\r\nHost: {url.netloc}\r\n"
        f"Origin: https://{url.netloc}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n"
        "Sec-WebSocket-Protocol: binary\r\n\r\n"
    )
    plain = socket.create_connection((url.hostname, 443), LONG)
    with trust.wrap_socket(plain, server_hostname=url.hostname) as way:
        way.sendall(request.encode())
        answer = b""
        while b"RFB 003.008" not in answer:
            more = way.recv(4096)
            assert more, answer
            answer += more
        way.sendall(b"\x82\x8c\0\0\0\0RFB 003.008\n")
        assert way.recv(9) == b"\x82\x02\x01\x01", "the proxy has logged in to QEMU"
