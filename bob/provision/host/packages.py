"""Detects and installs the Debian packages that a host is missing.

apt runs with private package lists, fetched on each run. Stale or corrupt lists on the host, a
CD-ROM source and concurrent users of the lists therefore do no harm, and a dry run changes nothing.
An offline bundle's repository is tried first; the host's own sources are the fallback.
"""

from __future__ import annotations

import base64
import gzip
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Protocol
from urllib.parse import urlsplit

from bob.clients.ssh import Host, Result, quote
from bob.errors import DeadlinePassed, Permanent
from bob.waiting import Deadline, sleep

APPARMOR = "/sys/module/apparmor/parameters/enabled"
# Each package maps to a shell test that succeeds if the package is unnecessary, or if it or an
# equivalent is installed. Containers share their host's clock, and virtual disks have no SMART
# data. If the kernel has AppArmor but nothing can load profiles, Docker cannot start containers.
NEEDS = {
    "python3": '[ -n "$python" ]',
    "iproute2": "command -v ip",
    "docker.io": "command -v docker",
    "iptables": "command -v iptables",
    "nftables": "[ -x /usr/sbin/nft ]",
    "apparmor": (
        f'[ "$(cat {APPARMOR})" != Y ] || command -v apparmor_parser || '
        "systemd-detect-virt --container"
    ),
    "ca-certificates": "[ -s /etc/ssl/certs/ca-certificates.crt ]",
    "curl": "command -v curl",
    "chrony": (
        "command -v chronyd || command -v ntpd || command -v openntpd || command -v ptp4l || "
        "[ -e /usr/lib/systemd/systemd-timesyncd ] || systemd-detect-virt --container"
    ),
    "smartmontools": "command -v smartctl || systemd-detect-virt",
}
# Bob cannot run without these. A host without the other packages can join with fewer features.
REQUIRED = frozenset({"python3", "iproute2"})

REPOSITORY = "/var/cache/bob-packages"  # has a subdirectory named after the Debian version

LOOK_SECONDS = 120.0
INSTALL_SECONDS = 3600.0  # unattended-upgrades can hold the dpkg lock for a long time
ATTEMPT_SECONDS = 1200.0  # one attempt, without lock contention
LOOK_AGAIN_SECONDS = 3.0

# The scripts take package names as arguments. They never prompt, restart a running service, replace
# a locally modified file, or let a subprocess consume the script from stdin.
_APT = r"""
LC_ALL=C DEBIAN_FRONTEND=noninteractive DEBCONF_NONINTERACTIVE_SEEN=true
NEEDRESTART_SUSPEND=1 NEEDRESTART_MODE=l APT_LISTCHANGES_FRONTEND=none
export LC_ALL DEBIAN_FRONTEND DEBCONF_NONINTERACTIVE_SEEN
export NEEDRESTART_SUSPEND NEEDRESTART_MODE APT_LISTCHANGES_FRONTEND
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin; export PATH
umask 022; cd /
d=$(mktemp -d /var/tmp/bob-apt.XXXXXX) || exit 1
trap 'rm -rf "$d"' EXIT; trap 'exit 1' HUP INT TERM
chmod 755 "$d"; mkdir -p "$d/lists/partial" "$d/archives/partial"
chown _apt "$d/lists/partial" 2>/dev/null
apt() {
  ${limit:+timeout $limit} apt-get -q $sources -o Dir::State::lists="$d/lists" \
    -o Dir::Cache::pkgcache="$d/pkgcache" -o Dir::Cache::srcpkgcache="$d/srcpkgcache" \
    -o Acquire::GzipIndexes=false -o Acquire::Languages=none -o Acquire::Retries=1 \
    -o Acquire::http::Timeout=15 -o Acquire::https::Timeout=15 -o Dpkg::Use-Pty=0 "$@" </dev/null
}
# A source that fails is no reason to stop: another may have the package. $1: seconds. apt
# itself gives up on a silent mirror, so an installation can afford to wait for a busy host.
fetch() {
  limit=$1; apt update >"$d/update" 2>&1 || [ $? != 124 ] || echo "E: timed out" >>"$d/update"
  limit=; grep '^[EW]:' "$d/update" >&2; :
}
v=$(. /etc/os-release; echo "${VERSION_ID%%.*}") sources=
# From Debian 13 on the command is a package of its own, which docker.io only recommends.
case " $* " in *" docker.io "*)
  [ "${v:-13}" -lt 13 ] || set -- "$@" docker-cli
esac
add() { apt -y --no-install-recommends --no-remove "$@"; }
bundled() {
  [ -s "$repository/$v/Packages" ] || return
  echo "deb [trusted=yes] file:$repository/$v ./" >"$d/bundle.list"
  sources="-o Dir::Etc::sourcelist=$d/bundle.list -o Dir::Etc::sourceparts=/dev/null"
  fetch 600; add --simulate --fix-broken install "$@" >"$d/bundled" 2>&1 && return
  echo "The bundle is not enough:" $(grep -E '^E:|Depends:|Breaks:' "$d/bundled" | head -n 3) >&2
  sources=; return 1
}
"""
# --print-uris omits packages that are already cached, so use an empty archive directory.
_LOOK = r"""
bundled "$@" || fetch 60
add -q=2 -o Dir::Cache::archives="$d/archives" --print-uris install "$@"
"""
# Before a host has the repository, its index alone shows what apt would install.
_INDEX = """
repository=$d/bundle; mkdir -p "$repository/$v"
base64 -d <<'END' | gzip -d >"$repository/$v/Packages"
{}END
"""
# An unrelated package may be permanently broken, so succeed as long as ours are installed. apt and
# dpkg report the PID that holds the lock; print its command line too. One sync at the end replaces
# dpkg's per-file syncs.
_ADD = r"""
{
  dpkg --force-confdef --force-confold --configure -a </dev/null || ! grep -q 'was locked' "$d/said"
} >"$d/said" 2>&1 && { bundled "$@" || fetch 600; } 2>>"$d/said" &&
  add -o DPkg::Lock::Timeout=60 -o Dpkg::Options::=--force-confdef \
    -o Dpkg::Options::=--force-confold -o Dpkg::Options::=--force-unsafe-io \
    --fix-broken install "$@" >>"$d/said" 2>&1 && sync -f /usr /etc /var/lib/dpkg && exit
cat "$d/said" >&2
dpkg-query -W -f '${db:Status-Status}\n' "$@" 2>&1 | grep -qvx installed || exit 0
p=$(sed -n 's/.*\(process\|pid\) \([0-9][0-9]*\).*/\2/p' "$d/said" | head -n 1)
[ -z "$p" ] || { printf '%s ' "$p"; tr '\0' ' ' <"/proc/$p/cmdline"; } 2>/dev/null
exit 1
"""

# (pattern in apt's output, cause, fix). The first match wins.
_CAUSES = (
    (
        r"No space left|enough free space",
        "the disk is full",
        "free some disk space: apt-get clean; df -h /var /usr",
    ),
    (
        r"Read-only file system",
        "a file system is read-only",
        "mount -o remount,rw /usr, or install them the way this host usually gets packages",
    ),
    (
        r"not valid yet",
        "its clock is behind",
        "set the clock of the host: date -s '...'",
    ),
    (
        r"The bundle is not enough",
        "neither the bundle nor a mirror has packages that fit the host",
        "write a newer bundle, and add what is missing with --package",
    ),
    (
        r"held (?:broken )?packages|Held packages were changed|ackages need to be removed",
        "a held or conflicting package blocks it",
        "find it: apt-mark showhold; apt-get -s install {names}",
    ),
    (
        r"[Uu]nmet dependencies|ub-process .* returned an error|error processing",
        "a package on the host is broken",
        "repair it: dpkg --configure -a; apt-get -f install",
    ),
    (
        r"resolv|[Cc]ould not connect|[Uu]nable to connect|timed out|unreachable|Failed to fetch",
        "its package mirror is unreachable",
        (
            "give the host access to the mirrors in /etc/apt/sources.list*, or install by hand: "
            "{names}"
        ),
    ),
    (
        r"Unable to locate package|no installation candidate|Media change",
        "none of the host's package sources has them",
        "add a Debian mirror with main to /etc/apt/sources.list",
    ),
)
_LOCKED = re.compile(r"[Cc]ould not get lock|[Uu]nable to (?:acquire|lock)|was locked by another")


class NotInstallable(Permanent):
    """apt cannot install the packages. The message gives the cause, and `cure` the fix."""


class Shell(Protocol):
    """A host that runs scripts as root, either over SSH or locally."""

    @property
    def name(self) -> str:
        """The name of the host."""

    def run(self, script: str, *, timeout: float, check: bool) -> Result:
        """Run a script. Raises `DeadlinePassed`, or `Temporary` if it cannot be run."""


@dataclass(frozen=True)
class Offer:
    """What apt would install: the packages, their mirrors, and the download size in bytes."""

    packages: tuple[str, ...]
    mirrors: tuple[str, ...]
    size: int


def report_script() -> str:
    """Return shell code that prints `lacks<TAB>package` for each missing package.

    The caller must set `$python` to the host's Python version.
    """
    return "".join(
        f"{{ {test}; }} >/dev/null 2>&1 || printf 'lacks\\t%s\\n' {package}\n"
        for package, test in NEEDS.items()
    )


def offer(host: Host, names: Iterable[str], index: bytes = b"") -> Offer:
    """Dry-run the installation of these packages. Raises `NotInstallable`.

    `index` is the package index of a bundle that the host has yet to receive.
    """
    names = tuple(names)
    ahead = _INDEX.format(base64.encodebytes(gzip.compress(index)).decode()) if index else ""
    result = host.run(_script(ahead + _LOOK, names), timeout=LOOK_SECONDS, check=False)
    if result.code != 0:
        raise _explain(host.name, names, result)
    return parse_offer(result.stdout)


def parse_offer(text: str) -> Offer:
    """Parse the output of `apt-get --print-uris`: 'URI' file size checksum."""
    rows = [line.split() for line in text.splitlines() if line.startswith("'")]
    places = [urlsplit(row[0].strip("'")) for row in rows]
    return Offer(
        packages=tuple(row[1].split("_")[0] for row in rows),
        mirrors=tuple(dict.fromkeys(place.hostname or _local(place.path) for place in places)),
        size=sum(int(row[2]) for row in rows),
    )


def _local(path: str) -> str:
    return "the bundle" if "/bob-apt." in path or path.startswith(REPOSITORY) else path


def install(
    host: Shell,
    names: Iterable[str],
    say: Callable[[str], None] = lambda _: None,
    deadline: Deadline | None = None,
) -> None:
    """Install packages, waiting for the dpkg lock and reporting its holder through `say`.

    An interrupted dpkg run is completed first. No package is removed and no service is restarted.
    Raises `NotInstallable`, or `DeadlinePassed` naming the lock holder.
    """
    names = tuple(names)
    if not names:
        return
    deadline = deadline or Deadline(INSTALL_SECONDS)
    told = ""
    while True:
        limit = max(min(ATTEMPT_SECONDS, deadline.left()), 1.0)
        result = host.run(_script(_ADD, names), timeout=limit, check=False)
        if result.code == 0:
            return
        if not _LOCKED.search(result.stderr):
            raise _explain(host.name, names, result)
        holder = describe_holder(result.stdout)
        if deadline.passed():
            raise DeadlinePassed(
                f"{host.name}: its package manager has been locked for too long, by {holder}",
                cure="Check on the host what that process is waiting for, stop it, then run the "
                "same command again.",
            )
        if holder != told:
            told = holder
            say(f"{host.name}: waiting for {holder} to release the package manager")
        sleep(min(LOOK_AGAIN_SECONDS, max(deadline.left(), 0.1)), deadline.clock)


def refuse_incomplete(name: str, lacks: Iterable[str]) -> None:
    """Raise `NotInstallable` if a host still lacks a package in `REQUIRED`."""
    if missing := " ".join(REQUIRED.intersection(lacks)):
        raise NotInstallable(
            f"{name}: {missing} is installed, but does not work",
            cure=f"Repair it on the host: apt-get install --reinstall {missing}",
        )


def describe_holder(text: str) -> str:
    """Format the lock holder's `PID COMMAND LINE` for display, as `unattended-upgrade (PID)`."""
    pid, _, command = text.strip().partition(" ")
    words = [word.rsplit("/", 1)[-1] for word in command.split()]
    # Prefer the script's name to its interpreter's.
    names = [w for w in words if w and not w.startswith(("-", "python", "perl", "sh", "bash"))]
    return f"{(names or words or ['another program'])[0]} ({pid or 'unknown process'})"


def _script(script: str, names: Iterable[str]) -> str:
    return f"set -- {' '.join(map(quote, names))}\nrepository={REPOSITORY}\n{_APT}{script}"


def _explain(name: str, names: tuple[str, ...], result: Result) -> NotInstallable:
    lines = [line.strip() for line in (result.stderr or result.stdout).splitlines() if line.strip()]
    what = " ".join(names)
    for pattern, cause, cure in _CAUSES:
        if found := next((line for line in lines if re.search(pattern, line)), ""):
            return NotInstallable(
                f"{name}: cannot install {what}: {cause}: {found}", cure=cure.format(names=what)
            )
    errors = [line for line in lines if line.startswith(("E:", "dpkg: error"))]
    detail = (errors or lines or [f"apt-get exited with status {result.code}"])[-1]
    return NotInstallable(
        f"{name}: cannot install {what}: {detail}",
        cure=f"Install it by hand on the host: apt-get update; apt-get install {what}",
    )
