"""Access to Debian packages through the machine's own apt sources; Bob has no built-in mirror."""

from __future__ import annotations

import base64
import os
import platform
import re
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from bob.errors import Permanent, PreflightRefused
from bob.machine.programs import run

MIRROR_VARIABLE = "BOB_DEBIAN_MIRROR"
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
UNREACHABLE_CURE = "Check that the Debian mirror can be reached, then run the command again."
LOCK_SECONDS = 600  # another package manager may hold the dpkg lock
_SOURCES = Path("/etc/apt")
_NAMES = "(bullseye|bookworm|trixie|forky|sid|(old)*stable|testing|unstable)"
_RELEASES = re.compile(_NAMES)
_SECURITY = re.compile(f"{_NAMES}-security")
_ONE_LINE = re.compile(r"deb\s+(?:\[([^\]]*)\]\s+)?(\S+)\s+(\S+)\s+(.*)")
_ARMOUR = re.compile(r"-----BEGIN PGP PUBLIC KEY BLOCK-----(.*?)-----END", re.DOTALL)


def mirror(sources: Path = _SOURCES) -> str:
    """Return the URL of a Debian mirror.

    Uses $BOB_DEBIAN_MIRROR, or else the first apt source with the `main` component of a Debian
    release. Raises `PreflightRefused` if there is none, as on other distributions.
    """
    if own := os.environ.get(MIRROR_VARIABLE):
        return own
    found = find_mirror(_texts(sources))
    if not found:
        raise PreflightRefused(
            f"no Debian mirror in {sources}/sources.list or {sources}/sources.list.d",
            cure=f"Set {MIRROR_VARIABLE} to the URL of a mirror.",
        )
    return found


def source_lines(release: str, sources: Path = _SOURCES, keys: str | Path = KEYRING) -> str:
    """Return a sources.list for `release`, with security updates if this machine has them.

    `keys` is the `signed-by` keyring. Raises `PreflightRefused` like `mirror`.
    """
    options = f"signed-by={keys}{' trusted=yes' if unsigned(sources) else ''}"
    lines = [f"deb [{options}] {mirror(sources)} {release} main\n"]
    if security := security_mirror(sources):
        lines.append(f"deb [{options}] {security} {release}-security main\n")
    return "".join(lines)


def unsigned(sources: Path = _SOURCES) -> bool:
    """Return whether this machine's Debian source skips signature checks (`trusted=yes`)."""
    found = _debian(_texts(sources), _RELEASES)
    return found is not None and found.options.get("trusted", "").lower() in ("yes", "true", "1")


def keyring(target: Path, sources: Path = _SOURCES) -> Path:
    """Merge this machine's apt keys into one keyring for gpgv, debootstrap and apt.

    Includes Debian's keys, each source's `signed-by` keys and the globally trusted keys, since a
    mirror may re-sign the archive.
    """
    found = [Path(KEYRING), sources / "trusted.gpg", *sorted((sources / "trusted.gpg.d").glob("*"))]
    texts = []
    for source in _sources(_texts(sources)):
        signed_by = source.options.get("signed-by", "")
        if _ARMOUR.search(signed_by):
            texts.append(signed_by.encode())
        else:
            found += (Path(word) for word in re.split(r"[\s,]+", signed_by) if word[:1] == "/")
    texts += (file.read_bytes() for file in dict.fromkeys(found) if file.is_file())
    target.write_bytes(b"".join(map(_dearmoured, texts)))
    return target


def _dearmoured(keys: bytes) -> bytes:
    """Convert ASCII-armoured keys to binary; return binary keys unchanged."""
    blocks = _ARMOUR.findall(keys.decode("latin-1"))
    if not blocks:
        return keys
    # Headers end with an empty line; the last line, which begins with "=", is a checksum.
    bodies = (re.split(r"\n\s*\n", block, maxsplit=1)[-1] for block in blocks)
    return b"".join(base64.b64decode(re.sub(r"\n=\S{4}\s*$", "", body)) for body in bodies)


def security_mirror(sources: Path = _SOURCES) -> str | None:
    """Return this machine's mirror for Debian security updates, or None if it has none."""
    return find_mirror(_texts(sources), _SECURITY)


def date_checks() -> str:
    """Return this machine's apt date-check settings as apt.conf lines.

    A snapshot archive only works with these checks disabled, so the settings must be copied to
    wherever that archive is used.
    """
    dump = run("apt-config", "dump", check=False)
    wanted = ("Acquire::Check-Valid-Until ", "Acquire::Check-Date ")
    return "".join(f"{line}\n" for line in dump.splitlines() if line.startswith(wanted))


def private(folder: Path, sources: str) -> list[str]:
    """Set up apt state in `folder`, isolated from the machine's, and return apt's options."""
    for name in ("lists/partial", "cache/archives/partial"):
        (folder / name).mkdir(parents=True, exist_ok=True)
    (folder / "sources.list").write_text(sources)
    return [
        f"-oDir::Etc::sourcelist={folder / 'sources.list'}",
        "-oDir::Etc::sourceparts=/dev/null",
        f"-oDir::State::lists={folder / 'lists'}",
        f"-oDir::Cache={folder / 'cache'}",
        "-oDir::State::status=/dev/null",
        "-oAPT::Sandbox::User=root",  # apt's unprivileged user cannot access our cache
        "-oAcquire::Languages=none",
    ]


def find_mirror(texts: Iterable[str], wanted: re.Pattern[str] = _RELEASES) -> str | None:
    """Return the URL of the first source with Debian's `main`, in either apt source format."""
    found = _debian(texts, wanted)
    return found.uri.rstrip("/") if found else None


def _debian(texts: Iterable[str], wanted: re.Pattern[str]) -> _Source | None:
    for source in _sources(texts):
        if "main" in source.components and any(map(wanted.fullmatch, source.suites)):
            return source
    return None


def _texts(sources: Path) -> list[str]:
    files = [sources / "sources.list", *sorted((sources / "sources.list.d").glob("*"))]
    return [file.read_text(errors="replace") for file in files if file.is_file()]


def have(programs: Mapping[str, str], say: Callable[[str], None]) -> None:
    """Install any missing `programs`, given as a mapping from program to package.

    Raises `Permanent` if the host cannot download packages.
    """
    path = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"
    missing = [package for name, package in programs.items() if not shutil.which(name, path=path)]
    if not missing:
        return
    say(f"installing {', '.join(missing)}")
    os.environ["DEBIAN_FRONTEND"] = "noninteractive"
    get = ("apt-get", "--quiet", "--yes", f"-oDPkg::Lock::Timeout={LOCK_SECONDS}")
    try:
        run(*get, "update")
        run(*get, "install", "--no-install-recommends", *missing)
    except Permanent as error:
        raise Permanent(
            f"the host cannot download Debian packages: {error.message.rpartition(': ')[2]}",
            cure="Check that it can reach the mirror in its /etc/apt/sources.list.",
        ) from error


def architecture() -> str:
    """Return this machine's Debian architecture name."""
    machine = platform.machine()
    return {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)


def proxy_environment() -> dict[str, str]:
    """Return the environment plus apt's proxies, for programs that do not read apt.conf."""
    environment = dict(os.environ)
    for scheme in ("http", "https"):
        answer = run("apt-config", "shell", "proxy", f"Acquire::{scheme}::Proxy", check=False)
        if match := re.search(r"proxy='([^']+)'", answer):
            environment.setdefault(f"{scheme}_proxy", match.group(1))
    return environment


def chroot_environment() -> dict[str, str]:
    """Return `proxy_environment` without the temporary directories, which a chroot lacks."""
    temporary = {"TEMP", "TMP", "TMPDIR"}
    return {name: value for name, value in proxy_environment().items() if name not in temporary}


class _Source(NamedTuple):
    """An apt source. The keys of `options` are lowercase, such as "signed-by"."""

    uri: str
    suites: list[str]
    components: list[str]
    options: Mapping[str, str]


def _sources(texts: Iterable[str]) -> Iterator[_Source]:
    for text in texts:
        yield from _one_line_sources(text)
        yield from _deb822_sources(text)


def _one_line_sources(text: str) -> Iterator[_Source]:
    for line in text.splitlines():
        if match := _ONE_LINE.match(line.strip()):
            words, uri, suite, components = match.groups(default="")
            options = {
                name.lower(): value
                for name, equals, value in (word.partition("=") for word in words.split())
                if equals
            }
            yield _Source(uri, [suite], components.split(), options)


def _deb822_sources(text: str) -> Iterator[_Source]:
    for stanza in re.split(r"\n\s*\n", text):
        fields: dict[str, str] = {}
        name = ""
        for line in stanza.splitlines():
            if line.startswith("#"):
                continue
            if line[:1] in (" ", "\t"):  # continuation, as in an inline key; "." is an empty line
                more = line.strip()
                fields[name] = f"{fields.get(name, '')}\n{'' if more == '.' else more}"
                continue
            name, colon, value = line.partition(":")
            name = name.strip().lower()
            if colon:
                fields[name] = value.strip()
        enabled = fields.get("enabled", "yes").lower() not in ("no", "false", "0")
        if enabled and "deb" in fields.get("types", "").split():
            suites, components = (fields.get(key, "").split() for key in ("suites", "components"))
            for uri in fields.get("uris", "").split()[:1]:
                yield _Source(uri, suites, components, fields)
