"""A caching proxy that serves this machine's apt sources to a sandbox's hosts.

Hosts have no outside access, so they request packages from the machine's mgmt address. Missing
files are fetched with the machine's apt, and thus with its proxy, certificates and credentials. All
sandboxes share the cache. Run as `python -m bob.sandbox.mirror ADDRESS`.
"""

from __future__ import annotations

import contextlib
import hashlib
import io
import re
import socket
import sys
from functools import partial
from http import HTTPStatus
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import BinaryIO
from urllib.parse import quote, unquote

from bob import paths
from bob.errors import BobError, Permanent
from bob.machine import apt
from bob.machine.programs import attempt
from bob.paths import exclusive
from bob.sandbox import helper
from bob.sandbox.cgroups import Hierarchies
from bob.sandbox.layout import MIRROR_PORT, Layout
from bob.waiting import wait_for

READY_SECONDS = 30.0
FETCH_SECONDS = 1800.0

_APT_HELPER = "/usr/lib/apt/apt-helper"
_ARCHIVES = {"debian": apt.mirror, "debian-security": apt.security_mirror}
_WANTED = re.compile(rf"/({'|'.join(_ARCHIVES)})/((?:dists|pool)/.+[^/])")
_NEVER_CHANGES = re.compile(r"/(pool|by-hash)/")

# A long timeout, because the mirror sends nothing until it has fetched the whole file.
_APT_SETTINGS = f'Acquire::http::Timeout "{FETCH_SECONDS:.0f}";\n'


def configuration(layout: Layout, release: str) -> dict[str, str]:
    """Return the files that point a host's apt at this mirror."""
    address = f"http://{layout.mirror_address}"
    trusted = "[trusted=yes] " if apt.unsigned() else ""
    lines = [f"deb {trusted}{address}/debian {release} main\n"]
    if apt.security_mirror():
        lines.append(f"deb {trusted}{address}/debian-security {release}-security main\n")
    return {
        "etc/apt/sources.list": "".join(lines),
        "etc/apt/apt.conf.d/90mirror": _APT_SETTINGS + apt.date_checks(),
    }


def start(layout: Layout, hierarchies: Hierarchies) -> None:
    """Start the mirror if needed, and wait until it listens. Raises `DeadlinePassed`."""
    folder, cgroup = layout.mirror, hierarchies.make_unified(f"{layout.helper_cgroup}/mirror")
    log = folder / "log"
    if helper.pid(folder / "pid", layout.mirror_address) is None:
        folder.mkdir(exist_ok=True)
        helper.start(
            [sys.executable, "-S", "-B", "-m", "bob.sandbox.mirror", layout.mirror_address],
            cgroup=cgroup,
            pid_file=folder / "pid",
            log=log,
            environment=helper.python_environment(),
        )
    wait_for(
        partial(_listens, layout),
        what=f"a response from the package mirror at {layout.mirror_address}",
        deadline=READY_SECONDS,
        interval=0.05,
        cure=f"Read {log}.",
    )


def _listens(layout: Layout) -> bool:
    with contextlib.suppress(OSError):
        socket.create_connection((layout.machine_address, MIRROR_PORT), timeout=1).close()
        return True
    return False


class NotThere(Exception):
    """The archive has no such file."""


def get(request: str, folder: Path) -> Path:
    """Return the cached file for a request path, fetching it if it is missing or mutable.

    If fetching fails, the last cached copy is used. Raises `NotThere` if the archive has no such
    file, and `Permanent` if fetching fails and there is no copy.
    """
    path = unquote(request)
    match = _WANTED.fullmatch(path)
    if not match or ".." in path.split("/"):
        raise NotThere
    kept = folder / hashlib.sha256(path.encode()).hexdigest()
    if kept.exists() and _NEVER_CHANGES.search(path):
        return kept
    folder.mkdir(parents=True, exist_ok=True)
    # Hosts in several sandboxes may request the same package at the same time.
    with exclusive(kept.with_suffix(".lock"), seconds=FETCH_SECONDS) as lock:
        if not (kept.exists() and _NEVER_CHANGES.search(path)):
            archive = _ARCHIVES[match[1]]()
            if not archive:
                raise NotThere
            _fetch(f"{archive}/{quote(match[2], safe='/+~:')}", kept)
        Path(lock.name).unlink()
    return kept


def _fetch(address: str, target: Path) -> None:
    temporary = target.with_suffix(".new")
    temporary.unlink(missing_ok=True)
    ended = attempt(
        _APT_HELPER,
        "-oAPT::Sandbox::User=root",
        "download-file",
        address,
        str(temporary),
        seconds=FETCH_SECONDS,
        one_stream=True,
    )
    if ended.code == 0:
        temporary.rename(target)
    elif re.search(r"\b(404|File not found)\b", ended.output):
        raise NotThere
    elif not target.exists():
        raise Permanent(ended.output.strip())


class _Handler(SimpleHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # apt asks for many files over one connection
    timeout = 60
    _file: Path

    def send_head(self) -> io.BytesIO | BinaryIO | None:
        try:
            self._file = get(self.path, data())
        except NotThere:
            self.send_error(HTTPStatus.NOT_FOUND)
        except (BobError, OSError) as error:
            self.log_error("%s: %s", self.path, error)
            self.send_error(HTTPStatus.BAD_GATEWAY, "the archive does not answer", str(error))
        else:
            return super().send_head()
        return None

    def translate_path(self, path: str) -> str:
        return str(self._file)

    def log_request(self, code: object = "-", size: object = "-") -> None:
        """Suppress the access log; only errors are logged."""


def data() -> Path:
    """Return the download cache directory, shared by all sandboxes."""
    return paths.cache_dir() / "mirror"


def main() -> None:
    """Serve requests until killed."""
    address, _, port = sys.argv[1].partition(":")
    ThreadingHTTPServer((address, int(port)), _Handler).serve_forever()


if __name__ == "__main__":
    main()
