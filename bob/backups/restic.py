"""A restic repository whose snapshots each hold one file."""

from __future__ import annotations

import io
import json
import os
import re
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import IO, Any
from urllib.parse import quote, urlsplit

from bob.backups.processes import Command, Progress, Runner
from bob.backups.target import Target
from bob.errors import BobError, Permanent, UsageError
from bob.paths import write_private

OPEN_SECONDS, SECONDS, LONG_SECONDS = 120.0, 3600.0, 2 * 86400.0
HOST = "bob"  # the host name given to restic, the same on every leader
AT_ONCE = 1000
PIECE = 2**16  # characters of a listing that are parsed at a time


class TargetFault(Permanent):
    """The target is currently unusable."""


class NoRepository(TargetFault):
    """The target has no repository, or is not mounted."""


class Locked(TargetFault):
    """Another restic process holds the lock, or died with it in the last 30 minutes."""


class Damaged(Permanent):
    """Data in the repository is missing or fails its checksum."""


NO_CONFIG = r"unable to open config.*(no such|not exist|not found|not a dir)|repository does not"
FAULTS: Sequence[tuple[str, type[BobError], str]] = (
    (r"wrong password", TargetFault, "does not open with this recovery key"),
    (r"no space left|quota|insufficient storage", TargetFault, "is full"),
    (r"read-only file", TargetFault, "is read-only"),
    (r"already locked", Locked, "is locked; a stale lock expires after 30 minutes"),
    (r"host key verification", TargetFault, "has a new SSH host key; if rightly, add it again"),
    (r"skewed|request time|not yet valid", TargetFault, "disagrees with this host's clock"),
    (r"slow ?down|request rate|too many requests|\b429\b", TargetFault, "limits the request rate"),
    (r"\(publickey|signature|access ?key|access ?denied", TargetFault, "rejects the credentials"),
    (r"unauthorized|forbidden|\b40[13]\b|token.*expired", TargetFault, "rejects the credentials"),
    (r"permission denied|not permitted", TargetFault, "is read-only, or denies access"),
    (r"x509", TargetFault, "has a certificate that is not trusted; give its --ca"),
    (r"timed out|timeout|connect|resolve|no such host|sftp session", TargetFault, "is unreachable"),
    (NO_CONFIG, NoRepository, "has no repository; check its path and its mount"),
    (r"unable to open config", TargetFault, "cannot be opened"),
    (r"ssh_fx_failure", TargetFault, "refuses the write; it may be full or read-only"),
    (r"ciphertext|decrypt|nonce|hash|invalid data|loading blob|eof", Damaged, "has damaged data"),
    (r"not found|not exist|no such|contains errors", Damaged, "has damaged or missing data"),
    (r"packs? .*missing|missing pack|does not match", Damaged, "has damaged or missing data"),
)
# The repository opened but one of its files is unreadable: a bad sector, not an outage.
BAD_FILE = re.compile(r"<data/\w+>.*(input/output error|ssh_fx_failure)", re.IGNORECASE)


def explain(url: str, errors: str, *, reading: bool = False) -> BobError:
    """Classify restic's stderr as an error that names the cause and quotes the relevant line."""
    lines = [line.replace(url, "…").strip() for line in errors.splitlines() if line.strip()]
    if reading and (bad := next(filter(BAD_FILE.search, lines), "")):
        return Damaged(f"the backup target {url} has an unreadable file ({bad[-240:]})")
    for pattern, kind, words in FAULTS:
        for line in lines:
            if re.search(pattern, re.sub(r"\S*/\S*", "", line), re.IGNORECASE):
                return kind(f"the backup target {url} {words} ({line[-240:]})")
    return TargetFault(f"restic failed on {url}: {' '.join(each[-240:] for each in lines[:3])}")


class Repository:
    """A restic repository. Reads take no lock, so restores work on a full or read-only target."""

    def __init__(self, target: Target, runner: Runner, private: Path, cache: Path | None) -> None:
        self.target, self.runner, self._private, self._cache = target, runner, private, cache
        self._ssh_log = self._file("ssh.log", "")  # restic may exit before it relays ssh's stderr
        self._options = [f"--cache-dir={cache}" if cache else "--no-cache"]
        self._environment = {
            "PATH": os.environ.get("PATH", os.defpath),
            "RESTIC_PASSWORD": target.key,
            "RESTIC_REPOSITORY": self._location(),
            "AWS_ACCESS_KEY_ID": target.access_key,
            "AWS_SECRET_ACCESS_KEY": target.secret_key,
            "AWS_DEFAULT_REGION": target.region,
        }

    def _location(self) -> str:
        target, url = self.target, urlsplit(self.target.url)
        if url.scheme == "sftp":
            known = self._file("known_hosts", target.known_hosts)
            # restic would split the user DOMAIN\NAME at its backslash.
            user = self._file("ssh_config", f"User {target.user}\n".replace("\\", "\\\\"))
            self._options += [
                "-o",
                (
                    f"sftp.command=ssh -F {user} -i {self._file('key', target.ssh_key)} "
                    f"-oUserKnownHostsFile={known} -oIdentitiesOnly=yes -oBatchMode=yes "
                    f"-oStrictHostKeyChecking={'yes' if target.known_hosts else 'accept-new'} "
                    "-oConnectTimeout=20 -oServerAliveInterval=30 -oLogLevel=ERROR "
                    f"-E {self._ssh_log} "
                    f"-p {url.port or 22} {url.hostname} -s sftp"
                ),
            ]
            return f"sftp:target:{url.path.removeprefix('/~/')}"
        self._options += [f"--cacert={self._file('ca', target.ca)}"] if target.ca else []
        if url.scheme.startswith("rest"):
            login = f"{quote(target.user, safe='')}:{quote(target.secret_key, safe='')}"
            return "rest:" + target.http_url.replace("://", f"://{login}@", 1)
        if url.scheme:
            if not (target.access_key and target.secret_key):
                cure = "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."
                raise UsageError("S3 needs credentials", cure=cure)
            return f"s3:{'https' if url.scheme == 's3' else 'http'}://{url.netloc}{url.path}"
        return f"local:{target.url}"

    def _file(self, name: str, text: str) -> Path:
        write_private(self._private / name, text.encode(), durable=False)
        return self._private / name

    def _command(self, *words: str) -> Command:
        argv = "restic", *self._options, *words
        return Command(argv, partial(self._explain, reading="dump" in words), self._environment)

    def _explain(self, errors: str, *, reading: bool) -> BobError:
        of_ssh = self._ssh_log.read_text(errors="replace")
        os.truncate(self._ssh_log, 0)
        errors = re.sub(r"://[^/\s]*@", "://", errors)  # a REST server's login
        return explain(self.target.url, f"{of_ssh}\n{errors}", reading=reading)

    def sibling(self, number: int) -> Repository:
        """Open a repository of the same target. Each thread needs its own."""
        private = Path(tempfile.mkdtemp(dir=self._private))
        return Repository(self.pinned().numbered(number), self.runner, private, self._cache)

    def pinned(self) -> Target:
        """Return the target with the SSH host key pinned on first connection."""
        known = self._private / "known_hosts"
        pins = {"known_hosts": known.read_text()} if known.exists() else {}
        return self.target.model_copy(update=pins)

    def probe(self) -> None:
        """Raise `NoRepository` unless the repository exists."""
        self.runner.run(self._command("--no-lock", "cat", "config"), OPEN_SECONDS)

    def ensure(self) -> None:
        """Create the repository if it does not exist."""
        try:
            self.probe()
        except NoRepository:
            self.runner.run(self._command("init"), SECONDS)

    def snapshots(self) -> list[dict[str, Any]]:
        """List Bob's snapshots."""
        return list(self.each_snapshot())

    def each_snapshot(self) -> Iterator[dict[str, Any]]:
        """Yield Bob's snapshots without loading the whole list into memory."""
        return self._listed(f"--host={HOST}")

    def _listed(self, *filters: str) -> Iterator[dict[str, Any]]:
        with tempfile.TemporaryFile() as listing:
            command = self._command("--no-lock", "snapshots", "--json", *filters)
            self.runner.run(command, SECONDS, sink=listing)
            listing.seek(0)
            yield from objects_in(io.TextIOWrapper(listing, encoding="utf-8"))

    def writer(self, name: str, *tags: str) -> Command:
        """Return a command that stores stdin as `name`. Parse its output with `snapshot_of`."""
        return self._command(
            "backup", "--json", "--quiet", "--force", f"--host={HOST}", "--stdin",
            f"--stdin-filename={name}", *(f"--tag={tag}" for tag in tags),
        )  # fmt: skip

    def reader(self, snapshot: str, name: str) -> Command:
        """Return a command that prints a stored file, and fails if any of it is damaged."""
        return self._command("--no-lock", "dump", snapshot, f"/{name}")

    def put(self, name: str, source: IO[bytes], *tags: str) -> str:
        """Store a file and return the new snapshot's id."""
        source.flush()
        os.lseek(source.fileno(), 0, os.SEEK_SET)
        return snapshot_of(self.runner.run(self.writer(name, *tags), LONG_SECONDS, source=source))

    def get(self, snapshot: str, name: str, sink: IO[bytes] | None = None) -> bytes:
        """Return a stored file's contents, or write them to `sink`."""
        return self.runner.run(self.reader(snapshot, name), LONG_SECONDS, sink=sink)

    def verify(
        self,
        snapshot: str,
        name: str,
        progress: Progress,
        consume: Callable[[memoryview], None] = lambda _: None,
    ) -> int:
        """Read a file back from the target and return its size."""
        return self.runner.read(self.reader(snapshot, name), consume, progress)

    def unlock(self) -> None:
        """Remove stale locks."""
        self.runner.run(self._command("unlock"), OPEN_SECONDS)

    def check(self) -> None:
        """Raise `Damaged` unless every file that a snapshot needs is on the target."""
        self.runner.run(self._command("--no-lock", "check"), LONG_SECONDS)

    def check_data(self, rate: float) -> None:
        """Like `check`, but also read every file once, at up to `rate` bytes/s."""
        words = "--no-lock", f"--limit-download={int(rate / 1024)}", "check", "--read-data"
        self.runner.run(self._command(*words), 7 * LONG_SECONDS)

    def check_snapshots(self) -> None:
        """Raise `Damaged` if a snapshot is unreadable: restic leaves it out of its list."""
        files = self.runner.run(self._command("--no-lock", "list", "snapshots"), SECONDS).split()
        if bad := {each.decode() for each in files} - {each["id"] for each in self._listed()}:
            raise Damaged(
                f"the backup target {self.target.url} cannot read its file snapshots/{min(bad)}",
                cure="If that stays so, delete the file there, and run bob backups repair.",
            )

    def rebuild_index(self) -> None:
        """Drop lost files from the index, so that later backups store their data again."""
        # Newer restic still accepts this alias of `repair index`.
        self.runner.run(self._command("rebuild-index", "--quiet"), LONG_SECONDS)

    def forget(self, snapshots: Sequence[str]) -> None:
        """Delete snapshots. Their data remains until `prune`."""
        for first in range(0, len(snapshots), AT_ONCE):
            self.runner.run(self._command("forget", *snapshots[first : first + AT_ONCE]), SECONDS)

    def prune(self) -> None:
        """Free the space of data that no snapshot needs."""
        self.runner.run(self._command("prune", "--quiet"), LONG_SECONDS)


def objects_in(text: IO[str]) -> Iterator[dict[str, Any]]:
    """Parse a JSON array of objects incrementally. Raises `TargetFault` if it is truncated."""
    decoder, rest = json.JSONDecoder(), ""
    while piece := text.read(PIECE):
        rest, at = rest + piece, 0
        with suppress(ValueError):  # the next object is not complete yet
            while True:
                found, at = decoder.raw_decode(rest, rest.index("{", at))
                yield found
        rest = rest[at:]
    if rest.strip() not in ("]", "[]", "null"):
        raise TargetFault("restic's list of snapshots is incomplete")


def snapshot_of(output: bytes) -> str:
    """Extract the snapshot id from the output of `writer`. Older restic abbreviates it."""
    return str(json.loads(output.splitlines()[-1])["snapshot_id"])


@contextmanager
def opened(
    target: Target, runner: Runner, cache: Path | None = None, scratch: Path | None = None
) -> Iterator[Repository]:
    """Open a repository, keeping its SSH key in a private temporary directory in `scratch`."""
    with tempfile.TemporaryDirectory(dir=scratch) as private:
        yield Repository(target, runner, Path(private), cache)
