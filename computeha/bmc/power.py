"""The leader's asynchronous interface to the BMCs: submit a request, read the result later.

Each failing host gets its own thread and session, which last as long as requests keep coming.

A BMC is trusted only once it is verified to belong to the host that it is configured for. A wrong
address may lead to another host's BMC: its readings prove nothing, and a power-off there would kill
a healthy host.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial

from bob import logs
from bob.errors import BobError, Permanent, Temporary
from bob.waiting import Deadline, sleep
from computeha.bmc.session import Account, Session, program
from computeha.fencing import NOT_ASKED, Power, Reading

AT_ONCE = 8  # session limit for status-only requests; each needs a 15 MB process
FRESH_SECONDS = 2.0  # older power requests may be obsolete and are ignored
QUIET_SECONDS = 25.0  # idle timeout of a session
SWITCH_SECONDS = 10.0  # a hung host takes 6 s to power off
POLL_SECONDS = 0.1
LOOK_SECONDS = 10.0  # between scans for BMCs that are due for a check
GAP_SECONDS = 1.0  # between two checks
SILENT_SECONDS = 3.0  # retry delay for an unresponsive BMC
REFUSED_SECONDS = 30.0  # retry delay after a refusal: some lock out at three failures a minute
FAULTY_SECONDS = 600.0  # background check interval for a faulty BMC
SOUND_SECONDS = 21600.0  # the same for a healthy one; long because some log every login


@dataclass(frozen=True, slots=True, eq=False)
class Want:
    """The leader's latest request for a host's BMC, and its time."""

    power: Power | None
    moment: float


class PowerController:
    """Non-blocking access to the BMCs for one leader.

    `accounts`, by host, may change at any time. `guids(host)` returns the BMC GUID that the host
    itself reports (32 hex digits, "" if unknown) and must be thread-safe. `now` is the leader's
    clock. `argv` starts a session's child process.
    """

    def __init__(
        self,
        accounts: Mapping[str, Account],
        guids: Callable[[str], str],
        now: Callable[[], float],
        argv: Sequence[str] = (),
    ) -> None:
        self._findings = Findings(accounts, guids, now)
        self._now = now
        self._argv = argv or program()
        self._changed = threading.Condition()
        self._closed = False
        self._spare: Session | None = None
        self._visited: set[str] = set()
        self._wants: dict[str, Want] = {}

    def want(self, host: str, power: Power | None) -> None:
        """Request a power reading and, if `power` is given, that power state. Idempotent.

        Power commands are sent only to a BMC verified to belong to the host.
        """
        with self._changed:
            self._wants[host] = Want(power, self._now())
            self._changed.notify_all()
            full = len(self._visited) >= AT_ONCE and power is None  # power commands are exempt
            busy = host in self._visited or full
            if self._closed or busy or not self._findings.ready(host):
                return
            self._visited.add(host)
        self._begin(f"bmc {host}", lambda: self._help(host))

    def readings(self) -> Mapping[str, Reading]:
        """Return the latest reading from each BMC that has responded."""
        return self._findings.readings()

    def check(self) -> None:
        """Start checking the BMCs periodically, one at a time, in the background.

        This reveals faults before a host fails, and keeps a spare process ready so that its BMC can
        be queried without delay.
        """
        self._begin("bmc check", self._check)

    def faults(self) -> Mapping[str, str]:
        """Return a description of each known BMC fault, by host."""
        return self._findings.faults()

    def close(self) -> None:
        """Signal all sessions to close, and start no new ones."""
        with self._changed:
            self._closed = True
            self._changed.notify_all()

    def _begin(self, name: str, work: Callable[[], None]) -> None:
        threading.Thread(target=work, name=name, daemon=True).start()

    def _help(self, host: str) -> None:
        """Run the BMC session of a failing host, on its own thread."""
        try:
            self._findings.visit(host, self._session, partial(self._serve, host))
        finally:
            with self._changed:
                self._visited.discard(host)

    def _serve(self, host: str, session: Session, guid: str) -> None:
        """Read the power state once per request, and change it if requested."""
        want: Want | None = None
        while want := self._next(host, want):
            reading = self._findings.read(host, session, guid)
            holds = not self._closed and self._now() - want.moment < FRESH_SECONDS
            if want.power not in (None, reading.power) and reading.own and holds:
                self._switch(host, session, guid, want.power)

    def _switch(self, host: str, session: Session, guid: str, power: Power) -> None:
        """Send the power command and poll until it takes effect or times out."""
        logs.get().warning("switching", host=host, power=power)
        try:
            session.ask(power)
        except Permanent as error:  # the transition may already be in progress
            logs.get().warning("BMC", host=host, error=str(error))
        deadline = Deadline(SWITCH_SECONDS)
        while self._findings.read(host, session, guid).power is not power:
            if self._closed or deadline.passed():
                return
            sleep(POLL_SECONDS)

    def _next(self, host: str, last: Want | None) -> Want | None:
        """Wait for the request after `last`. Return None on idle timeout or close."""
        with self._changed:
            self._changed.wait_for(
                lambda: self._closed or self._wants[host] is not last, QUIET_SECONDS
            )
            want = self._wants[host]
            return None if self._closed or want is last else want

    def _session(self) -> Session:
        """Return a session, preferring the spare, which has already imported pyghmi."""
        spare = self._take_spare()
        return spare if spare and spare.alive else Session(self._argv)

    def _take_spare(self) -> Session | None:
        with self._changed:
            spare, self._spare = self._spare, None
            return spare

    def _check(self) -> None:
        while not self._closed:
            if not (self._spare and self._spare.alive):
                with suppress(Temporary):  # retried in the next round
                    self._spare = Session(self._argv)
            for host in self._findings.due():
                self._findings.visit(host, lambda: Session(self._argv), lambda *_: None)
                if self._ends(GAP_SECONDS):
                    break
            self._ends(LOOK_SECONDS)
        if spare := self._take_spare():
            spare.close()

    def _ends(self, seconds: float) -> bool:
        """Wait up to `seconds` for `close`, and return whether it was called."""
        with self._changed:
            return self._changed.wait_for(lambda: self._closed, seconds)


class Findings:
    """Login results and power readings, shared by all threads. See `PowerController`."""

    def __init__(
        self,
        accounts: Mapping[str, Account],
        guids: Callable[[str], str],
        now: Callable[[], float],
    ) -> None:
        self._accounts = accounts
        self._guids = guids
        self._now = now
        self._found: dict[str, Found] = {}
        self._readings: dict[str, Reading] = {}

    def visit(
        self, host: str, start: Callable[[], Session], talk: Callable[[Session, str], None]
    ) -> None:
        """Log in, call `talk` with the session and the BMC's GUID, and log out.

        Errors are recorded instead of raised.
        """
        account = self._accounts.get(host)
        if account is None:
            return
        try:
            with closing(start()) as session:
                session.login(account)
                guid = session.ask("guid")
                self._note(host, Found(account, self._now(), guid=guid))
                talk(session, guid)
        except BobError as error:
            refused = isinstance(error, Permanent)
            self._note(host, Found(account, self._now(), error=str(error), refused=refused))

    def read(self, host: str, session: Session, guid: str) -> Reading:
        """Read and record the host's power state. Raises like `Session.ask`."""
        moment = self._now()
        power = Power(session.ask("status"))
        own = owners(guid, self._reported()) == [host]
        reading = self._readings[host] = Reading(power, moment, own)
        return reading

    def readings(self) -> dict[str, Reading]:
        """Return the latest reading from each BMC."""
        return dict(self._readings)

    def faults(self) -> dict[str, str]:
        """Return a description of each BMC fault, by host."""
        return faults(dict(self._accounts), dict(self._found), self._reported())

    def ready(self, host: str) -> bool:
        """Return whether the host has a BMC account and no retry delay is pending."""
        account, found = self._accounts.get(host), self._found.get(host)
        if account is None or found is None or not found.error or found.account != account:
            return account is not None
        return self._now() - found.moment >= (REFUSED_SECONDS if found.refused else SILENT_SECONDS)

    def due(self) -> list[str]:
        """Return the hosts whose BMCs are due for a background check."""
        faulty, now = self.faults(), self._now()
        return [
            host
            for host, account in dict(self._accounts).items()
            if (found := self._found.get(host)) is None
            or found.account != account
            or now - found.moment >= (FAULTY_SECONDS if host in faulty else SOUND_SECONDS)
        ]

    def _note(self, host: str, found: Found) -> None:
        before = self._found.get(host)
        self._found[host] = found
        if found.error != (before.error if before else ""):
            logs.get().warning("BMC", host=host, error=found.error or "passed")

    def _reported(self) -> dict[str, str]:
        return {host: self._guids(host) for host in dict(self._accounts)}


@dataclass(frozen=True, slots=True)
class Found:
    """The result of the last login with `account`: the BMC's GUID, or an error.

    `refused`: the BMC responded but denied access. GUIDs are 32 hex digits, "" if unknown.
    """

    account: Account
    moment: float
    guid: str = ""
    error: str = ""
    refused: bool = False


def spellings(guid: str) -> frozenset[str]:
    """Return the byte orders in which software may report a BMC's 16-byte GUID.

    These are: as sent (RFC 4122), with the first three fields byte-swapped (SMBIOS), and fully
    reversed (IPMI 2.0, table 20-10). A single repeated byte means that the BMC has no GUID, and
    matches nothing.
    """
    raw = bytes.fromhex(guid)
    if len(set(raw)) < 2:
        return frozenset()
    mixed = raw[3::-1] + raw[5:3:-1] + raw[7:5:-1] + raw[8:]
    return frozenset(each.hex() for each in (raw, mixed, raw[::-1]))


def owners(guid: str, reported: Mapping[str, str]) -> list[str]:
    """Return the hosts that report this BMC GUID; several if their boards lack unique ones."""
    known = spellings(guid)
    return [host for host, own in reported.items() if own.lower() in known]


def faults(
    accounts: Mapping[str, Account], found: Mapping[str, Found], reported: Mapping[str, str]
) -> dict[str, str]:
    """Return why each unusable BMC is unusable and how to fix it, or `NOT_ASKED` if unchecked."""
    sharing: dict[tuple[str, int, str], list[str]] = {}
    for host, account in accounts.items():
        sharing.setdefault((account.address, account.port, account.system), []).append(host)
    sentences = {}
    for host, account in accounts.items():
        same = sharing[account.address, account.port, account.system]
        others = [name for name in same if name != host]
        if others:
            sentences[host] = (
                f"its BMC has the same address as that of {', '.join(others)} ({account.address}): "
                "correct the inventory"
            )
        elif host in found and found[host].account == account:
            sentences[host] = _fault(host, found[host], reported)
        else:
            sentences[host] = NOT_ASKED
    return {host: sentence for host, sentence in sentences.items() if sentence}


def _fault(host: str, found: Found, reported: Mapping[str, str]) -> str:
    if found.error:
        return found.error
    where = f"the BMC at {found.account.address}"
    named = owners(found.guid, reported)
    if named == [host]:
        return ""
    if not reported.get(host):
        return (
            f"the host does not report the GUID of its BMC, so {where} may belong to another host"
        )
    if host in named:
        others = ", ".join(name for name in named if name != host)
        return f"{where} has the same GUID as that of {others}: give each a unique one"
    if named:
        return f"{where} belongs to {', '.join(named)}: correct the inventory"
    return f"{where} belongs to another host, according to its GUID: correct the inventory"
