"""Where Debian packages come from: the mirror in the machine's own apt sources, never ours."""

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
LOCK_SECONDS = 600  # another package manager may be at work on a host
_SOURCES = Path("/etc/apt")
_NAMES = "(bullseye|bookworm|trixie|forky|sid|(old)*stable|testing|unstable)"
_RELEASES = re.compile(_NAMES)
_SECURITY = re.compile(f"{_NAMES}-security")
_ONE_LINE = re.compile(r"deb\s+(?:\[([^\]]*)\]\s+)?(\S+)\s+(\S+)\s+(.*)")
_ARMOUR = re.compile(r"-----BEGIN PGP PUBLIC KEY BLOCK-----(.*?)-----END", re.DOTALL)


def mirror(sources: Path = _SOURCES) -> str:
    """Address of a Debian mirror.

    Taken from $BOB_DEBIAN_MIRROR, else from the first apt source that carries `main` of a Debian
    release. Raises `PreflightRefused` when there is none, as on other distributions.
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
    """A sources.list of that release, with its security updates if this machine gets its own.

    `keys` are those that may have signed it. Raises `PreflightRefused` like `mirror`.
    """
    options = f"signed-by={keys}{' trusted=yes' if unsigned(sources) else ''}"
    lines = [f"deb [{options}] {mirror(sources)} {release} main\n"]
    if security := security_mirror(sources):
        lines.append(f"deb [{options}] {security} {release}-security main\n")
    return "".join(lines)


def unsigned(sources: Path = _SOURCES) -> bool:
    """Who looks after this machine takes packages of its mirror without a signature."""
    found = _debian(_texts(sources), _RELEASES)
    return found is not None and found.options.get("trusted", "").lower() in ("yes", "true", "1")


def keyring(target: Path, sources: Path = _SOURCES) -> Path:
    """Write the keys by which this machine trusts its Debian packages into one file.

    Debian's own, those that its sources name, and those that hold for every source: a mirror may
    sign anew what it hands on. gpgv takes such a file, debootstrap and apt do so, too.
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
    """Keys as bytes, whichever form they have."""
    blocks = _ARMOUR.findall(keys.decode("latin-1"))
    if not blocks:
        return keys
    # Headers end with an empty line; the last line, which begins with "=", is a checksum.
    bodies = (re.split(r"\n\s*\n", block, maxsplit=1)[-1] for block in blocks)
    return b"".join(base64.b64decode(re.sub(r"\n=\S{4}\s*$", "", body)) for body in bodies)


def security_mirror(sources: Path = _SOURCES) -> str | None:
    """Where this machine gets the security updates of Debian; None when it gets none."""
    return find_mirror(_texts(sources), _SECURITY)


def date_checks() -> str:
    """This machine's own settings about the dates of its sources, as lines of an apt.conf.

    Who uses an archive of the past has switched them off, and has to do so wherever it is used.
    """
    dump = run("apt-config", "dump", check=False)
    wanted = ("Acquire::Check-Valid-Until ", "Acquire::Check-Date ")
    return "".join(f"{line}\n" for line in dump.splitlines() if line.startswith(wanted))


def private(folder: Path, sources: str) -> list[str]:
    """Options for an apt of our own in `folder`, which knows nothing of the machine's packages."""
    for name in ("lists/partial", "cache/archives/partial"):
        (folder / name).mkdir(parents=True, exist_ok=True)
    (folder / "sources.list").write_text(sources)
    return [
        f"-oDir::Etc::sourcelist={folder / 'sources.list'}",
        "-oDir::Etc::sourceparts=/dev/null",
        f"-oDir::State::lists={folder / 'lists'}",
        f"-oDir::Cache={folder / 'cache'}",
        "-oDir::State::status=/dev/null",
        "-oAPT::Sandbox::User=root",  # apt's own user may not enter our cache
        "-oAcquire::Languages=none",
    ]


def find_mirror(texts: Iterable[str], wanted: re.Pattern[str] = _RELEASES) -> str | None:
    """First archive with `main` of a Debian release in texts of either apt source format."""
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
    """Install what is missing on this host of these programs, each with its package.

    Raises `Permanent` when the host gets no packages.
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
    """Debian's name of this machine's architecture."""
    machine = platform.machine()
    return {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)


def proxy_environment() -> dict[str, str]:
    """This process's environment plus apt's own proxies, for programs that do not read apt.conf."""
    environment = dict(os.environ)
    for scheme in ("http", "https"):
        answer = run("apt-config", "shell", "proxy", f"Acquire::{scheme}::Proxy", check=False)
        if match := re.search(r"proxy='([^']+)'", answer):
            environment.setdefault(f"{scheme}_proxy", match.group(1))
    return environment


class _Source(NamedTuple):
    """One archive; `options` by their names in lower case, like "signed-by"."""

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
            if line[:1] in (" ", "\t"):  # it goes on, like a key; a dot stands for an empty line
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
