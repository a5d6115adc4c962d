"""A restarted Nomad server checks a token before it has replayed its Raft log."""

import json
import uuid

import pytest

from bob import toolchain
from bob.clients.http import Refused
from bob.clients.nomad import Nomad
from tests.contract.clients.loopback_agents import answered, free_ports, running

ROOT = str(uuid.uuid4())


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """A function that starts the server, and its address."""
    binary = toolchain.ensure_for_sandbox(["nomad"]).nomad.path
    folder = tmp_path_factory.mktemp("nomad")
    ports = dict(zip(("http", "rpc", "serf"), free_ports(3), strict=True))
    config = {
        "bind_addr": "127.0.0.1",
        "advertise": dict.fromkeys(ports, "127.0.0.1"),
        "ports": ports,
        "data_dir": str(folder / "data"),
        "disable_update_check": True,
        "server": {"enabled": True, "bootstrap_expect": 1},
        "consul": {"client_auto_join": False, "server_auto_join": False, "auto_advertise": False},
        "acl": {"enabled": True},
    }
    (file := folder / "nomad.json").write_text(json.dumps(config))
    address = f"http://127.0.0.1:{ports['http']}"

    def started():
        return running([str(binary), "agent", f"-config={file}"], folder / "log")

    with started():
        answered(lambda: Nomad(address, ROOT).acl.bootstrap(ROOT))
    return started, address


@pytest.mark.parametrize(
    "call",
    [
        lambda nomad: nomad.state.jobs() == (),
        lambda nomad: nomad.state.jobs(stale=True) == (),
        lambda nomad: nomad.variables.put("written", {"after": "a restart"}),
        lambda nomad: nomad.acl.self(),
        lambda nomad: nomad.jobs.parse('job "empty" {}'),
    ],
    ids=["read", "stale read", "write", "own token", "parse"],
)
def test_a_valid_token_is_not_refused(server, call):
    started, address = server
    with started():
        assert answered(lambda: call(Nomad(address, ROOT)))


def test_an_unknown_token_is_still_refused(server):
    started, address = server
    with started(), pytest.raises(Refused, match=r"/v1/jobs: 403 Permission denied"):
        answered(Nomad(address, str(uuid.uuid4())).state.jobs)


def test_what_the_policy_denies_is_still_refused(server):
    started, address = server
    with started():
        root = Nomad(address, ROOT)
        answered(lambda: root.acl.ensure_policy("nodes", 'node { policy = "read" }', ""))
        limited = Nomad(address, root.acl.ensure_token("limited", ["nodes"]))
        with pytest.raises(Refused, match=r"/v1/var/denied: 403 Permission denied"):
            limited.variables.put("denied", {"by": "the policy"})
