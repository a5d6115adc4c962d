"""Makes the first image on a host of the cluster, and sends it to Glance.

    bob-agent --part bob.cloud

For people whose own machine cannot make it. What they want comes as JSON by the standard input,
since a token is in it: {"url": "https://…/v2/images/<id>/stage", "token": "…", "ca": "<PEM>",
"version": "13"}.
"""

from __future__ import annotations

import json
import os
import sys
from tempfile import NamedTemporaryFile

import requests

from bob import logs
from bob.cloud import guest
from bob.errors import BobError
from bob.machine import apt

CACHE = "/var/lib/docker/bob-build"  # as for other images: overlays work there, and there is room
ANSWER_SECONDS = 600.0


def main() -> int:
    """Until Glance has it."""
    logs.start_daemon()
    os.environ.setdefault("BOB_CACHE", CACHE)
    os.environ["PATH"] = f"{os.environ.get('PATH', '')}:/usr/sbin:/usr/bin:/sbin:/bin"
    order = json.load(sys.stdin)
    try:
        apt.have(guest.PROGRAMS, say)
        send(order["url"], order["token"], order.get("ca", ""), order.get("version", guest.FORMER))
    except (BobError, OSError) as error:  # those of requests are OSErrors
        say(f"{error}. {getattr(error, 'cure', '')}".strip())
        return 1
    return 0


def send(url: str, token: str, ca: str = "", version: str = guest.LATEST) -> None:
    """Have the disk made, and give Glance its content."""
    headers = {"X-Auth-Token": token, "Content-Type": "application/octet-stream"}
    with guest.ensure(say, version).open("rb") as disk, NamedTemporaryFile(buffering=0) as trust:
        trust.write(ca.encode())
        verify = trust.name if ca else True
        with requests.Session() as session:
            session.trust_env = False  # the host's proxy does not know the cluster
            answer = session.put(
                url, data=disk, headers=headers, timeout=ANSWER_SECONDS, verify=verify
            )
    answer.raise_for_status()


def say(line: str) -> None:
    """One line of progress, or at last why it ended."""
    sys.stderr.write(f"{' '.join(line.split())}\n")
    sys.stderr.flush()


if __name__ == "__main__":
    sys.exit(main())
