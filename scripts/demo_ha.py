"""A compute HA demo: a sandbox with a real Nova, where you fail a host and its VMs recover.

The sandbox stays up until `bob sandbox down --name ha`.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import yaml

import bob.sandbox
from bob.waiting import wait_for
from tests.lab.nova.nova_cloud import Cloud, equipment

HOME = Path(__file__).resolve().parents[1]
BOB = HOME / ".venv/bin/bob"
NAME, HOSTS, HOST = "ha", 5, "n4"
# `hold` is shorter than the default, so that a fenced host returns to service quickly.
SETTINGS = {"shared_disks": True, "hold": 5}
NEXT = f"""
{HOST} runs two virtual machines. Pull the cable of its storage network, and look at once:
  .venv/bin/bob sandbox fault nic {HOST} storage --name {NAME}
  .venv/bin/bob ha status
  .venv/bin/bob ha explain {HOST}
Plug it in again: {HOST} is back in service after some seconds.
  .venv/bin/bob sandbox fault clear --all --name {NAME}
  .venv/bin/bob ha history {HOST}
End it: .venv/bin/bob sandbox down --name {NAME}
"""


def main() -> None:
    """Create the sandbox, install the cluster and Nova, and boot two VMs."""
    sandbox = bob.sandbox.up(NAME, HOSTS, equipment=equipment(say))
    inventory = sandbox.layout.inventory
    document = yaml.safe_load(inventory.read_text()) | {"compute_ha": SETTINGS}
    inventory.write_text(yaml.safe_dump(document, sort_keys=False))
    call("init", "-f", str(inventory), "--yes")
    say("Starting Nova on the hosts ...")
    cloud = Cloud.up(sandbox, say)
    password = sandbox.layout.dir / "nova-password"
    password.touch(mode=0o600)
    password.write_text(cloud.auth["password"])
    call("ha", "nova", "--auth-url", cloud.auth["auth_url"], "--password-file", str(password))
    cloud.boot(2, HOST)
    wait_for(is_well, what="compute HA healthy", deadline=60.0, interval=1.0)
    call("ha", "status")
    say(NEXT)


def say(text: str) -> None:
    """Print a line and flush it."""
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


def is_well() -> bool:
    """Whether compute HA is healthy. A new Nova login takes a few seconds to be picked up."""
    return subprocess.run([BOB, "ha", "status"], capture_output=True).returncode == 0


def call(*words: str) -> None:
    """Run a `bob` command, and raise if it fails."""
    subprocess.run([BOB, *words], check=True)


if __name__ == "__main__":
    main()
