"""OpenSSH command lines, for terminals and bulk transfers, where paramiko is weak or slow."""

from __future__ import annotations

import base64
import json
import shlex
from collections.abc import Sequence

from bob.clients.ssh_config import Proxy, effective_proxy
from bob.clients.ssh_shell import AS_ROOT
from bob.clients.ssh_target import Login

FAILED = 255  # ssh's exit status for its own errors
ALIVE = ("ConnectTimeout=10", "ServerAliveInterval=15", "ServerAliveCountMax=4")


def proxy_options(proxy: Proxy | None) -> tuple[str, ...]:
    """Return the ssh and scp options for connecting through `proxy`."""
    return () if not proxy else ("-J", proxy.jump) if proxy.jump else ("-o", str(proxy))


def ssh(login: Login, *options: str) -> list[str]:
    """Build the ssh argv up to the remote command, with the cluster's key and pinned host keys."""
    settings = [*ALIVE, f"StrictHostKeyChecking={'yes' if login.strict else 'accept-new'}"]
    settings += ["LogLevel=ERROR", "UpdateHostKeys=no"]
    settings += [f'UserKnownHostsFile="{login.pins}"'] if login.pins else []
    key = ("-i", str(login.key)) if login.key and login.key.exists() else ()
    return [
        "ssh", *options, *(f"-o{each}" for each in settings), *key,
        *proxy_options(effective_proxy(login.proxy, login.address)),
        "-p", str(login.port), "-l", login.user, login.address,
    ]  # fmt: skip


def python_as_root(program: str, arguments: Sequence[object]) -> str:
    """Build a command that runs `program` as root with `ARGS` set, under any login shell."""
    text = f"import json\nARGS = json.loads({json.dumps(arguments)!r})\n{program}"
    run = 'exec python3 -I -c "import base64,sys;exec(base64.b64decode(sys.argv[1]))"'
    encoded = base64.b64encode(text.encode()).decode()
    return shlex.join(["/bin/sh", "-c", AS_ROOT, "sh", f"{run} {encoded}"])
