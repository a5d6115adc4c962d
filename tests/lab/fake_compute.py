"""Runs in the compute image: nova-compute, and the heartbeat of an Open vSwitch agent.

Without an agent on the same host Neutron would bind no port.
"""

from nova.cmd import compute  # isort: skip  # it patches the standard library

import configparser
import datetime
import sys
import threading
import time

import allocations  # Bob's sidecar, copied next to this file
import oslo_messaging
from oslo_config import cfg
from oslo_messaging._metrics import client as metrics

REPORT_SECONDS = 30


def report(host: str, url: str) -> None:
    conf = cfg.ConfigOpts()
    conf.register_opts(metrics.oslo_messaging_metrics, group="oslo_messaging_metrics")
    conf([])
    transport = oslo_messaging.get_rpc_transport(conf, url)
    target = oslo_messaging.Target("neutron", "q-reports-plugin", namespace=None, version="1.0")
    client = oslo_messaging.get_rpc_client(transport, target)
    state = {
        "agent_type": "Open vSwitch agent",
        "binary": "neutron-openvswitch-agent",
        "host": host,
        "topic": "N/A",
        "configurations": {"tunnel_types": ["vxlan"], "bridge_mappings": {}},
    }
    while True:
        now = datetime.datetime.now(datetime.UTC).replace(tzinfo=None).isoformat()
        client.cast(
            {"is_admin": True}, "report_state", agent_state={"agent_state": state}, time=now
        )
        time.sleep(REPORT_SECONDS)


if __name__ == "__main__":
    files = configparser.ConfigParser(strict=False, interpolation=None)
    files.read(["/etc/bob/neutron.conf", sys.argv[-1]])
    arguments = files["DEFAULT"]["host"], files["DEFAULT"]["transport_url"]
    threading.Thread(target=report, args=arguments, daemon=True).start()
    allocations.install()
    sys.exit(compute.main())
