"""Let's Encrypt's test CA. It validates for real, on port 80."""

import json
import os
import subprocess
from contextlib import contextmanager
from datetime import UTC, datetime
from ipaddress import IPv4Address

import requests

from bob.acme.settings import Acme
from bob.provision.certificates import LeafRequest, issue
from bob.waiting import wait_for
from tests.contract import certificates
from tests.contract.clients.loopback_agents import free_ports


@contextmanager
def pebble(directory, address="127.0.0.1"):
    """Yield its directory URL and roots, as settings without a host."""
    ca, (port, management) = certificates.ca("pebble"), free_ports(2)
    pem, trust = directory / "pebble.pem", directory / "pebble-ca.pem"
    request = LeafRequest(("pebble",), (IPv4Address(address),))
    pem.write_text(issue(ca, request, datetime.now(UTC)).bundle())
    trust.write_bytes(ca.certificate)
    config = {
        "listenAddress": f"{address}:{port}", "managementListenAddress": f"{address}:{management}",
        "certificate": str(pem), "privateKey": str(pem), "httpPort": 80, "tlsPort": 443,
    }  # fmt: skip
    (directory / "pebble.json").write_text(json.dumps({"pebble": config}))
    quick = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}
    with requests.Session() as http, subprocess.Popen(
        ["pebble", "-config", directory / "pebble.json"], env={"PATH": os.environ["PATH"], **quick}
    ) as process:  # fmt: skip
        http.trust_env = False

        def root():
            assert process.poll() is None, "pebble has ended"
            try:
                return http.get(f"https://{address}:{management}/roots/0", verify=trust).text
            except requests.ConnectionError:
                return ""

        try:
            roots = wait_for(root, what="pebble", deadline=60) + ca.certificate.decode()
            yield Acme(directory=f"https://{address}:{port}/dir", ca=roots)
        finally:
            process.terminate()
