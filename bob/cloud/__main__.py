"""Builds the first guest image on a cluster host and uploads it to Glance.

Runs as `bob-agent --part bob.cloud`, for users whose workstation cannot build the image. The
request contains a token, so it arrives as JSON on stdin:
{"url": "https://…/v2/images/<id>/stage", "token": "…", "ca": "<PEM>", "version": "13"}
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

CACHE = "/var/lib/docker/bob-build"  # as for other images: supports overlays and has enough space
ANSWER_SECONDS = 600.0


def main() -> int:
    """Build and upload the image requested on stdin; return the exit code."""
    logs.start_daemon()
    os.environ.setdefault("BOB_CACHE", CACHE)
    os.environ["PATH"] = f"{os.environ.get('PATH', '')}:/usr/sbin:/usr/bin:/sbin:/bin"
    order = json.load(sys.stdin)
    try:
        apt.have(guest.PROGRAMS, say)
        send(order["url"], order["token"], order.get("ca", ""), order.get("version", guest.FORMER))
    except (BobError, OSError) as error:  # requests raises subclasses of OSError
        say(f"{error}. {getattr(error, 'cure', '')}".strip())
        return 1
    return 0


def send(url: str, token: str, ca: str = "", version: str = guest.LATEST) -> None:
    """Build the disk image if needed, and upload it to Glance."""
    headers = {"X-Auth-Token": token, "Content-Type": "application/octet-stream"}
    with guest.ensure(say, version).open("rb") as disk, NamedTemporaryFile(buffering=0) as trust:
        trust.write(ca.encode())
        verify = trust.name if ca else True
        with requests.Session() as session:
            session.trust_env = False  # the host's proxy cannot reach the cluster
            answer = session.put(
                url, data=disk, headers=headers, timeout=ANSWER_SECONDS, verify=verify
            )
    answer.raise_for_status()


def say(line: str) -> None:
    """Write one line of progress, or the final error, to stderr."""
    sys.stderr.write(f"{' '.join(line.split())}\n")
    sys.stderr.flush()


if __name__ == "__main__":
    sys.exit(main())
