"""What the leader sees of the BMCs: it asks, goes on, and reads later what was answered.

A host in trouble gets a thread and a session of its own, which last as long as somebody asks.

A BMC counts only when it belongs to the host whose name its address goes by. A wrong address leads
to another host's BMC: what that says proves nothing, and who switches a lost host off there kills
one that is well.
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

AT_ONCE = 8  # hosts that are only asked; each takes a process of 15 MB
FRESH_SECONDS = 2.0  # an older request to switch a host is not obeyed: it may be over
QUIET_SECONDS = 25.0  # a session that nobody needs for so long is ended
SWITCH_SECONDS = 10.0  # a host that hangs takes six to go off
POLL_SECONDS = 0.1
LOOK_SECONDS = 10.0  # how often we see what has to be checked
GAP_SECONDS = 1.0  # between two checks
SILENT_SECONDS = 3.0  # before a BMC that did not answer is tried again
REFUSED_SECONDS = 30.0  # ... or one that refused: some lock out who fails three times a minute
FAULTY_SECONDS = 600.0  # before one that nobody needs is looked at again, since it has a fault
SOUND_SECONDS = 21600.0  # ... or has none: some write every login down


@dataclass(frozen=True, slots=True, eq=False)
class Want:
    """What the leader wanted of a host, and when."""

    power: Power | None
    moment: float


class PowerController:
    """The BMCs, for one leader. Nothing that it calls waits.

    `accounts` by host may change at any time. `guids(host)` is what a host itself calls its BMC (32
    hex digits, "" when unknown), and is asked by several threads. `now` is the leader's clock.
    `argv` starts the child of a session.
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
        """Ask a host's BMC how it is, and have it switched if `power` is given; may be repeated.

        Only a BMC that is known to be the host's own is told to switch it.
        """
        with self._changed:
            self._wants[host] = Want(power, self._now())
            self._changed.notify_all()
            full = len(self._visited) >= AT_ONCE and power is None  # who has to be switched is next
            busy = host in self._visited or full
            if self._closed or busy or not self._findings.ready(host):
                return
            self._visited.add(host)
        self._begin(f"bmc {host}", lambda: self._help(host))

    def readings(self) -> Mapping[str, Reading]:
        """The last answer of each BMC that has answered."""
        return self._findings.readings()

    def check(self) -> None:
        """From now on look at each BMC now and then, in the background and one after the other.

        What is wrong is then known before a host is lost, and its BMC is asked without delay.
        """
        self._begin("bmc check", self._check)

    def faults(self) -> Mapping[str, str]:
        """What is known to be wrong with the BMCs of which hosts: a sentence for each."""
        return self._findings.faults()

    def close(self) -> None:
        """Have all sessions end soon; none begins any more."""
        with self._changed:
            self._closed = True
            self._changed.notify_all()

    def _begin(self, name: str, work: Callable[[], None]) -> None:
        threading.Thread(target=work, name=name, daemon=True).start()

    def _help(self, host: str) -> None:
        """The thread of a host in trouble."""
        try:
            self._findings.visit(host, self._session, partial(self._serve, host))
        finally:
            with self._changed:
                self._visited.discard(host)

    def _serve(self, host: str, session: Session, guid: str) -> None:
        """Ask once each time that somebody wants to know, and switch the host if it has to be."""
        want: Want | None = None
        while want := self._next(host, want):
            reading = self._findings.read(host, session, guid)
            holds = not self._closed and self._now() - want.moment < FRESH_SECONDS
            if want.power not in (None, reading.power) and reading.own and holds:
                self._switch(host, session, guid, want.power)

    def _switch(self, host: str, session: Session, guid: str, power: Power) -> None:
        """Tell the BMC, and ask it until it is so."""
        logs.get().warning("switching", host=host, power=power)
        try:
            session.ask(power)
        except Permanent as error:  # it may be about to do so
            logs.get().warning("BMC", host=host, error=str(error))
        deadline = Deadline(SWITCH_SECONDS)
        while self._findings.read(host, session, guid).power is not power:
            if self._closed or deadline.passed():
                return
            sleep(POLL_SECONDS)

    def _next(self, host: str, last: Want | None) -> Want | None:
        """What is wanted after `last`; None when nothing is for long."""
        with self._changed:
            self._changed.wait_for(
                lambda: self._closed or self._wants[host] is not last, QUIET_SECONDS
            )
            want = self._wants[host]
            return None if self._closed or want is last else want

    def _session(self) -> Session:
        """The spare one if there is one: it has loaded its library already."""
        spare = self._take_spare()
        return spare if spare and spare.alive else Session(self._argv)

    def _take_spare(self) -> Session | None:
        with self._changed:
            spare, self._spare = self._spare, None
            return spare

    def _check(self) -> None:
        while not self._closed:
            if not (self._spare and self._spare.alive):
                with suppress(Temporary):  # the next look tries again
                    self._spare = Session(self._argv)
            for host in self._findings.due():
                self._findings.visit(host, lambda: Session(self._argv), lambda *_: None)
                if self._ends(GAP_SECONDS):
                    break
            self._ends(LOOK_SECONDS)
        if spare := self._take_spare():
            spare.close()

    def _ends(self, seconds: float) -> bool:
        """Wait so long at most; whether we are closed."""
        with self._changed:
            return self._changed.wait_for(lambda: self._closed, seconds)


class Findings:
    """For all threads. Arguments as in `BmcDesk`."""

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
        """Log in, `talk` to the BMC of that GUID, and log out; what goes wrong is remembered."""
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
        """Ask whether the host is on. Raises as `Session.ask`."""
        moment = self._now()
        power = Power(session.ask("status"))
        own = owners(guid, self._reported()) == [host]
        reading = self._readings[host] = Reading(power, moment, own)
        return reading

    def readings(self) -> dict[str, Reading]:
        """The last answer of each BMC."""
        return dict(self._readings)

    def faults(self) -> dict[str, str]:
        """What is wrong with the BMCs of which hosts."""
        return faults(dict(self._accounts), dict(self._found), self._reported())

    def ready(self, host: str) -> bool:
        """Whether there is a BMC to log into now, and not too soon after it went wrong."""
        account, found = self._accounts.get(host), self._found.get(host)
        if account is None or found is None or not found.error or found.account != account:
            return account is not None
        return self._now() - found.moment >= (REFUSED_SECONDS if found.refused else SILENT_SECONDS)

    def due(self) -> list[str]:
        """Hosts whose BMCs have not been looked at for long."""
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
    """What the last login of `account` showed: the GUID that the BMC gives, or why there is none.

    `refused`: it answered, and let us not in. GUIDs are 32 hex digits, "" when unknown.
    """

    account: Account
    moment: float
    guid: str = ""
    error: str = ""
    refused: bool = False


def spellings(guid: str) -> frozenset[str]:
    """The ways in which software writes the 16 bytes that a BMC sends.

    As they come (RFC 4122), with the first three fields turned round (SMBIOS), or all of it turned
    round (IPMI 2.0, table 20-10). One byte repeated is what a BMC says that was given no GUID.
    """
    raw = bytes.fromhex(guid)
    if len(set(raw)) < 2:
        return frozenset()
    mixed = raw[3::-1] + raw[5:3:-1] + raw[7:5:-1] + raw[8:]
    return frozenset(each.hex() for each in (raw, mixed, raw[::-1]))


def owners(guid: str, reported: Mapping[str, str]) -> list[str]:
    """The hosts that call their own BMC so. More than one: boards that were never given a GUID."""
    known = spellings(guid)
    return [host for host, own in reported.items() if own.lower() in known]


def faults(
    accounts: Mapping[str, Account], found: Mapping[str, Found], reported: Mapping[str, str]
) -> dict[str, str]:
    """What keeps each BMC from being of use, in one sentence, and what to do about it; `NOT_ASKED`
    where nothing is known."""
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
