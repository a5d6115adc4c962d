"""Sets up Nova's databases and cells. Every step is idempotent, even after an interruption.

The cell URLs are templates that Nova fills from nova.conf on each use. A new password or host name
therefore needs no new cell, and no password is stored in the database.

Importing nova-manage takes longer than most of its commands (ten seconds on busy CPUs), so it is
imported once and each command runs in a fork.
"""

from __future__ import annotations

import os
import subprocess
import sys

OWN = "{scheme}://{username}:{password}@{hostname}:{port}/"
CELL0 = f"{OWN}nova-cell0?{{query}}"
CELL1 = f"{OWN}{{path}}?{{query}}"


def manage(*words: str) -> str:
    """Run a `nova-manage` command and return its output. Exits if the command fails."""
    from nova.cmd import manage as program

    reader, writer = os.pipe()
    child = os.fork()
    if not child:
        os.dup2(writer, sys.stdout.fileno())
        sys.argv = ["nova-manage", *words]
        sys.exit(program.main())
    os.close(writer)
    with os.fdopen(reader) as output:
        printed = output.read()
    sys.stdout.write(printed)
    if code := os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]):
        sys.exit(f"nova-manage {words[0]} {words[1]} exited with status {code}")
    return printed


def main() -> None:
    """Migrate the databases and create the cell that hosts join."""
    if os.environ.get("AGAIN"):
        empty = ("/local/once.py", "--empty", "/etc/nova/nova.conf", "api_database")
        subprocess.run([sys.executable, *empty], check=True)
    manage("api_db", "sync")
    manage("cell_v2", "map_cell0", "--database_connection", CELL0)
    manage("db", "sync")
    # `create_cell` would create a duplicate on every run.
    if "cell1" not in manage("cell_v2", "list_cells").split():
        addresses = ("--database_connection", CELL1, "--transport-url", CELL1)
        manage("cell_v2", "create_cell", "--name", "cell1", *addresses)


if __name__ == "__main__":
    # Green threads would not survive the fork.
    os.environ["OS_NOVA_DISABLE_EVENTLET_PATCHING"] = "1"
    main()
