"""Users and virtual hosts that come while real RabbitMQ servers run."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from bob.waiting import wait_for
from tests.contract.sidecars.rabbitmq.site import Site

pytestmark = [pytest.mark.full, pytest.mark.timeout(900)]
ALIVE = 'rabbit_vhost_sup_sup:is_vhost_alive(<<"nova">>).'
STOP = 'rabbit_vhost_sup_sup:stop_and_delete_vhost(<<"nova">>)'


def evaluate(node, expression):
    pid = node.process.pid
    inside = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[0]
    script = '. /local/env; /usr/lib/rabbitmq/bin/rabbitmqctl --longnames eval "$0"'
    enter = ["nsenter", "-a", "-t", inside, "chroot", "--userspec=rabbitmq", node.root]
    done = subprocess.run([*enter, "sh", "-c", script, expression], capture_output=True, text=True)
    return (done.stdout + done.stderr).strip()


def test_a_new_vhost_is_imported_and_runs_on_every_node(tmp_path):
    with Site(tmp_path) as site:
        site.power_on()
        site.wait_for()
        first, _, last = site.nodes.values()
        definitions = {"vhosts": [{"name": "nova"}]}
        (first.root / "secrets/kolla/definitions.json").write_text(json.dumps(definitions))
        wait_for(lambda: evaluate(last, ALIVE) == "true", what="the vhost runs", deadline=120)
        assert evaluate(last, f"{STOP}, {ALIVE}") == "false"
        wait_for(lambda: evaluate(last, ALIVE) == "true", what="it runs again", deadline=120)


@pytest.mark.parametrize("release", ["zed", "epoxy"])
def test_nodes_that_boot_together_with_new_vhosts_do_not_block_each_other(
    release, tmp_path, monkeypatch
):
    monkeypatch.setattr(Site, "release", release)
    vhosts = [{"name": name} for name in ("nova", *map(str, range(30)))]
    with Site(tmp_path) as site:
        site.power_on()
        site.wait_for()
        site.power_off()
        for config in (node.root / "etc/rabbitmq" for node in site.nodes.values()):
            (config / "definitions.json").write_text(json.dumps({"vhosts": vhosts}))
            with (config / "rabbitmq.conf").open("a") as file:
                file.write("load_definitions = /etc/rabbitmq/definitions.json\n")
        site.power_on()
        site.wait_for()
        assert [evaluate(node, ALIVE) for node in site.nodes.values()] == ["true"] * 3
