"""Makes the databases of Nova and its cells; each step may be repeated, after an interruption, too.

Nova itself fills the marks in the addresses of a cell from nova.conf, at each use: so another
password or another host name needs no other cell, and no password is kept in the database.

To load nova-manage takes longer than most of what it does here (on busy processors ten seconds), so
it is loaded once, and a copy of this process carries out each command.
"""

from __future__ import annotations

import os
import subprocess
import sys

OWN = "{scheme}://{username}:{password}@{hostname}:{port}/"
CELL0 = f"{OWN}nova-cell0?{{query}}"
CELL1 = f"{OWN}{{path}}?{{query}}"


def manage(*words: str) -> str:
    """What `nova-manage` prints. Ends this program when it fails."""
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
    """Up to a cell that hosts can join."""
    if os.environ.get("AGAIN"):
        empty = ("/local/once.py", "--empty", "/etc/nova/nova.conf", "api_database")
        subprocess.run([sys.executable, *empty], check=True)
    manage("api_db", "sync")
    manage("cell_v2", "map_cell0", "--database_connection", CELL0)
    manage("db", "sync")
    # `create_cell` would make a second one each time.
    if "cell1" not in manage("cell_v2", "list_cells").split():
        addresses = ("--database_connection", CELL1, "--transport-url", CELL1)
        manage("cell_v2", "create_cell", "--name", "cell1", *addresses)


if __name__ == "__main__":
    # Its green threads would not survive the copying.
    os.environ["OS_NOVA_DISABLE_EVENTLET_PATCHING"] = "1"
    main()
