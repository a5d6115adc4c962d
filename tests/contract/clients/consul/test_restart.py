"""A restarted Consul leader answers from old state until it has replayed its Raft log."""

import json
import uuid
from contextlib import suppress

import pytest

from bob import toolchain
from bob.clients.consul import Consul
from bob.clients.http import Refused, Unreachable
from bob.waiting import wait_for
from tests.contract.clients.loopback_agents import START_SECONDS, answered, free_ports, running

ROOT, RECENT = str(uuid.uuid4()), str(uuid.uuid4())


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """Functions that start the server and connect to it. A token and a key end its long log."""
    binary = toolchain.ensure_for_sandbox(["consul"]).consul.path
    folder = tmp_path_factory.mktemp("consul")
    ports = dict(zip(("http", "server", "serf_lan"), free_ports(3), strict=True))
    config = {
        "server": True,
        "bootstrap": True,
        "bind_addr": "127.0.0.1",
        "data_dir": str(folder / "data"),
        "disable_update_check": True,
        "performance": {"raft_multiplier": 1},
        "ports": ports | dict.fromkeys(("dns", "grpc", "grpc_tls", "serf_wan"), -1),
        "acl": {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": ROOT}},
    }
    (file := folder / "consul.json").write_text(json.dumps(config))

    def started():
        return running([str(binary), "agent", f"-config-file={file}"], folder / "log")

    def connect(token):
        client = Consul(f"http://127.0.0.1:{ports['http']}", token)
        client.http.patience = START_SECONDS

        def leader():
            with suppress(Unreachable):
                return client.leader()

        wait_for(leader, what="a leader", deadline=START_SECONDS, interval=0.01)
        return client

    with started():
        root = connect(ROOT)
        wait_for(root.acl.self, what="the first token", deadline=START_SECONDS)
        writes = [{"KV": {"Verb": "set", "Key": f"filler/{n}"}} for n in range(100)]
        for _ in range(200):
            root.http.request("PUT", "/v1/txn", body=writes)
        token = {"SecretID": RECENT, "Policies": [{"Name": "global-management"}]}
        root.http.request("PUT", "/v1/acl/token", body=token)
        root.kv.put("recent", "yes")
    return started, connect


@pytest.mark.parametrize("token", [ROOT, RECENT], ids=["old token", "recent token"])
def test_a_command_reads_the_current_state(server, token):
    started, connect = server
    with started():
        client = connect(token)
        assert all(client.kv.get("recent") for _ in range(50))


def test_a_command_writes_and_an_unknown_token_is_still_refused(server):
    started, connect = server
    with started():
        assert connect(RECENT).kv.put("written", "once", cas=0)
        with pytest.raises(Refused, match=r"/v1/kv/recent: 403 ACL not found"):
            connect(str(uuid.uuid4())).kv.get("recent")


def test_a_daemon_gets_a_retryable_error_unless_its_token_is_unknown(server):
    started, connect = server
    with started():
        client = connect(RECENT)
        client.http.patience = 0.0
        assert answered(lambda: client.txn().set("record", "running").commit()).ok
        stranger = Consul(client.http.address, str(uuid.uuid4()))
        with pytest.raises(Refused, match=r"/v1/txn: 403 ACL not found"):
            stranger.txn().set("record", "failed").commit()
