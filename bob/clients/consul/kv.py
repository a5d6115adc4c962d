"""The key-value store: compare-and-set, blocking reads, transactions, and what locks are bound to.

Of a transaction all operations happen, or none does. When a session ends, Consul frees its locks by
itself.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Generic, TypeVar

from bob.clients.consul.library import Calls
from bob.clients.http import Http, Refused, Unreachable, refusal
from bob.errors import BobError, Permanent

T = TypeVar("T")
WAIT_SECONDS = 25.0  # below the 30 s after which some releases and proxies cut a silent request
GONE = "invalid session"  # said with status 500 about a lock for a session that has ended
NANOSECONDS = 1_000_000_000
MAX_OPERATIONS = 128  # limit of Consul since 1.14
MAX_BYTES = 512 * 1024  # of the whole request, in which values take a third more (base64)
DENIED = "Permission denied"  # said with the status of a comparison that failed


@dataclass(frozen=True, slots=True)
class KvEntry:
    """A key and its value. `modify_index` is what `cas` takes; `session` is "" when unlocked.

    `lock_index` counts the holders so far: it rises when another session takes the lock, not when
    its holder takes it again, and stays when the lock is released. Deleting the key, or writing it
    without `acquire`, starts the count again (measured, Consul 1.22).
    """

    key: str
    value: bytes
    flags: int
    create_index: int
    modify_index: int
    lock_index: int
    session: str

    def json(self) -> Any:
        """The value as JSON. Raises `ValueError` when it is none."""
        return json.loads(self.value)


def leader_of(lock: KvEntry | None) -> str:
    """The node whose agent holds a lock by which Bob's parts elect a leader, or ""."""
    if lock is None or not lock.session:
        return ""
    try:
        return str(lock.json()["node"])
    except (ValueError, KeyError, TypeError):  # taken, and its name is not written yet
        return "somebody"


@dataclass(frozen=True, slots=True)
class Indexed(Generic[T]):
    """A value and the index to pass to the next blocking read."""

    value: T
    index: int


class Kv(Calls):
    """Calls on keys. Use `[A-Za-z0-9_.,/-]` only: some releases refuse the rest."""

    def get(self, key: str, *, consistent: bool = False) -> KvEntry | None:
        """The entry, or None.

        For a moment a new leader may answer from before what the former one confirmed. With
        `consistent` it makes sure of its place first: for when absence leads to a conclusion.
        """
        return self.read(key, consistent=consistent).value

    def list(self, prefix: str) -> tuple[KvEntry, ...]:
        """All entries whose key begins with `prefix`, ordered by key."""
        return self.read_all(prefix).value

    def lists(self, prefixes: Sequence[str]) -> dict[str, tuple[KvEntry, ...]]:
        """What `list` gives for each of several prefixes, as one request and of one moment."""
        body = [{"KV": {"Verb": "get-tree", "Key": prefix}} for prefix in prefixes]
        answer = self._http.request("PUT", "/v1/txn", body=body).json()
        found = [parse_entry(result["KV"]) for result in answer["Results"] or ()]
        return {
            prefix: tuple(entry for entry in found if entry.key.startswith(prefix))
            for prefix in prefixes
        }

    def keys(self, prefix: str) -> tuple[str, ...]:
        """All keys that begin with `prefix`, without their values."""
        return tuple(self._consul.kv.get(prefix, keys=True)[1] or ())

    def version(self, prefix: str) -> int:
        """Changes when a key below `prefix` does; 0 without keys. Any server may answer."""
        index, found = self._consul.any_server.kv.get(prefix.rstrip("/"), keys=True, separator="/")
        return int(index) if found else 0

    def read(
        self, key: str, *, index: int = 0, wait: float = WAIT_SECONDS, consistent: bool = False
    ) -> Indexed[KvEntry | None]:
        """The entry, or None; with `index` only once it differs, at most after `wait` seconds.

        `consistent` as in `get`. An absent key has the index of the whole store, so any write since
        `index` makes the read return at once. To block, repeat it without a pause.
        """
        leader = self._consul.kv.get
        if consistent:
            answered, found = since(index, wait, leader, leader, key, consistency="consistent")
        else:
            answered, found = since(index, wait, self._consul.any_server.kv.get, leader, key)
        return Indexed(_entry(found) if found else None, next_index(index, answered))

    def read_all(
        self, prefix: str, *, index: int = 0, wait: float = WAIT_SECONDS
    ) -> Indexed[tuple[KvEntry, ...]]:
        """Like `read`, for all entries below `prefix`."""
        answered, found = since(
            index, wait, self._consul.any_server.kv.get, self._consul.kv.get, prefix, recurse=True
        )
        return Indexed(tuple(map(_entry, found or ())), next_index(index, answered))

    def put(self, key: str, value: bytes | str, *, cas: int | None = None, flags: int = 0) -> bool:
        """Store `value`. With `cas` only if the entry still has that modify_index (0: is absent).

        False when the comparison failed.
        """
        return bool(self._consul.kv.put(key, value, cas=cas, flags=flags))

    def delete(self, key: str, *, cas: int | None = None, recurse: bool = False) -> bool:
        """Delete a key, or all keys below it. False when `cas` failed; absence is no error."""
        return bool(self._consul.kv.delete(key, recurse=recurse, cas=cas))

    def acquire(self, key: str, value: bytes | str, session: str) -> bool:
        """Lock the key for `session` and store `value`; the holder may do so again.

        False when another session holds it, or its lock delay has not passed. Raises `SessionGone`.
        """
        try:
            return bool(self._consul.kv.put(key, value, acquire=session))
        except Unreachable as error:
            if GONE in error.message:
                raise SessionGone(session) from error
            raise

    def release(self, key: str, value: bytes | str, session: str) -> bool:
        """Unlock the key and store `value`; no lock delay follows. False for another's lock."""
        return bool(self._consul.kv.put(key, value, release=session))


def blocking(index: int, wait: float) -> dict[str, Any]:
    """Arguments of a read that returns once something differs from `index`; 0: it returns now."""
    return {"index": index, "wait": f"{int(wait * 1000)}ms"} if index else {}


def since(
    index: int,
    wait: float,
    any_server: Callable[..., Any],
    leader: Callable[..., Any],
    *what: object,
    **how: object,
) -> tuple[int, Any]:
    """Index and result of a blocking read. Any server may answer: it is no older than `index`.

    From the leader it would hang for the whole of `wait` when that loses power, since nothing ends
    the connection. A server that lags behind `index`, or indexes that went back, lead to a plain
    read.
    """
    if index:
        answered, found = any_server(*what, **how, **blocking(index, wait))
        if int(answered) >= index:
            return int(answered), found
    answered, found = leader(*what, **how)
    return int(answered), found


def next_index(asked: int, answered: int) -> int:
    """The index for the next blocking read: from the start when the servers' index went back."""
    return 0 if answered < asked else max(answered, 1)


def parse_entry(body: Mapping[str, Any]) -> KvEntry:
    """One entry as a transaction gives it (the value is base64, or null)."""
    return _entry({**body, "Value": base64.b64decode(body["Value"] or "")})


def _entry(body: Mapping[str, Any]) -> KvEntry:
    """One entry as py-consul gives it; an empty value is None."""
    return KvEntry(
        key=body["Key"],
        value=body["Value"] or b"",
        flags=body["Flags"],
        create_index=body["CreateIndex"],
        modify_index=body["ModifyIndex"],
        lock_index=body["LockIndex"],
        session=body.get("Session", ""),
    )


class SessionGone(BobError):
    """The session ended: its time ran out, a check failed, or somebody destroyed it."""

    def __init__(self, session: str) -> None:
        super().__init__(f"session {session} is gone", cure="Create a new one.")
        self.session = session


@dataclass(frozen=True, slots=True)
class SessionInfo:
    """A session as the servers hold it; it dies with any of its `checks`. Times in seconds."""

    id: str
    name: str
    node: str
    ttl: float
    lock_delay: float
    behavior: str
    checks: tuple[str, ...]


class Session(Calls):
    """Calls on sessions. They belong to the node whose agent is asked."""

    def create(
        self, name: str, *, ttl: float, lock_delay: float, checks: Sequence[str] = ()
    ) -> str:
        """Make a session and return its id. When it ends, its locks are released, not deleted.

        It ends between `ttl` and twice `ttl` seconds after the last renewal, or at once when a
        check of its node in `checks` ("serfHealth") is critical. Its keys then cannot be locked
        for `lock_delay` seconds (at most 60).
        """
        # py-consul refuses a `ttl` below 10 s, which is for the agents' configuration to say.
        wanted = {
            "Name": name,
            "TTL": f"{round(ttl * 1000)}ms",
            "LockDelay": f"{round(lock_delay * 1000)}ms",
            "Behavior": "release",
            "NodeChecks": list(checks),
        }
        return str(self._http.request("PUT", "/v1/session/create", body=wanted).json()["ID"])

    def renew(self, session: str) -> None:
        """Start the session's time anew. Raises `SessionGone`."""
        try:
            self._consul.session.renew(session)
        except Refused as refusal:
            if refusal.status != HTTPStatus.NOT_FOUND:
                raise
            raise SessionGone(session) from refusal

    def destroy(self, session: str) -> None:
        """End the session; the lock delay begins. No error when it is gone."""
        self._consul.session.destroy(session)

    def info(self, session: str) -> SessionInfo | None:
        """The session, or None when it is gone."""
        _, found = self._consul.session.info(session)
        if not found:
            return None
        return SessionInfo(
            id=found["ID"],
            name=found["Name"],
            node=found["Node"],
            ttl=_seconds(found["TTL"]),
            lock_delay=found["LockDelay"] / NANOSECONDS,
            behavior=found["Behavior"],
            checks=tuple(found["NodeChecks"] or ()),
        )


def _seconds(text: str) -> float:
    """A TTL comes back as it was sent, and `create` sends milliseconds; "" is no TTL."""
    if text.endswith("ms"):
        return float(text.removesuffix("ms")) / 1000
    return float(text.removesuffix("s") or 0)


@dataclass(frozen=True, slots=True)
class TxnOperation:
    """One operation on a key, in the words of Consul's API; None is left out."""

    verb: str
    key: str
    value: bytes | None = None
    index: int | None = None
    session: str | None = None

    def document(self) -> dict[str, Any]:
        """The operation as it is sent."""
        fields: dict[str, Any] = {"Verb": self.verb, "Key": self.key}
        if self.value is not None:
            fields["Value"] = base64.b64encode(self.value).decode()
        if self.index is not None:
            fields["Index"] = self.index
        if self.session is not None:
            fields["Session"] = self.session
        return {"KV": fields}


@dataclass(frozen=True, slots=True)
class TxnResult:
    """`ok` with the entries touched, or not `ok` with the reasons; then nothing was changed.

    `failed` are the positions of the operations that could not be done. Only entries that were
    asked for by `get` have a value.
    """

    ok: bool
    entries: tuple[KvEntry, ...] = ()
    errors: tuple[str, ...] = ()
    failed: tuple[int, ...] = ()


class Txn(Calls):
    """Collects operations; `commit` sends them as one request."""

    def __init__(self, http: Http) -> None:
        super().__init__(http)
        self.operations: list[TxnOperation] = []

    def set(self, key: str, value: bytes | str) -> Txn:
        """Store a value, whatever is there."""
        return self._add(TxnOperation("set", key, _bytes(value)))

    def cas(self, key: str, value: bytes | str, index: int) -> Txn:
        """Store a value if the entry still has this modify_index (0: is absent)."""
        return self._add(TxnOperation("cas", key, _bytes(value), index))

    def delete(self, key: str) -> Txn:
        """Delete a key."""
        return self._add(TxnOperation("delete", key))

    def delete_cas(self, key: str, index: int) -> Txn:
        """Delete a key if it still has this modify_index."""
        return self._add(TxnOperation("delete-cas", key, index=index))

    def delete_tree(self, prefix: str) -> Txn:
        """Delete every key that begins with `prefix`."""
        return self._add(TxnOperation("delete-tree", prefix))

    def get(self, key: str) -> Txn:
        """Read an entry, as it is then; one that is absent comes back with the modify_index 0.

        It is left out without the right to read it.
        """
        return self._add(TxnOperation("get-or-empty", key))

    def check_index(self, key: str, index: int) -> Txn:
        """Fail unless the entry has this modify_index."""
        return self._add(TxnOperation("check-index", key, index=index))

    def check_absent(self, key: str) -> Txn:
        """Fail if the key exists."""
        return self._add(TxnOperation("check-not-exists", key))

    def check_session(self, key: str, session: str) -> Txn:
        """Fail unless `session` holds the lock on `key`."""
        return self._add(TxnOperation("check-session", key, session=session))

    def commit(self) -> TxnResult:
        """Carry the operations out. Raises `ValueError` beyond 128 of them.

        Raises `Permanent` when their values are too large for one request.
        Raises `Refused` when the token may not do one of them: nobody else changed anything, and
        another attempt ends alike.
        """
        if len(self.operations) > MAX_OPERATIONS:
            raise ValueError(
                f"{len(self.operations)} operations in one transaction; the limit is "
                f"{MAX_OPERATIONS}"
            )
        if (
            size := encoded(*(operation.value or b"" for operation in self.operations))
        ) > MAX_BYTES:
            raise Permanent(
                f"{size // 1024} KB in one transaction; Consul's limit is {MAX_BYTES // 1024} KB",
                cure="Split it into smaller changes.",
            )
        body = self._consul.txn.put([operation.document() for operation in self.operations])
        errors = body.get("Errors") or ()
        if denied := next((error["What"] for error in errors if DENIED in error["What"]), ""):
            where = f"PUT {self._http.address}/v1/txn"
            raise refusal(where, HTTPStatus.FORBIDDEN, denied.encode())
        return TxnResult(
            ok=not errors,
            entries=tuple(parse_entry(result["KV"]) for result in body["Results"] or ()),
            errors=tuple(error["What"] for error in errors),
            failed=tuple(error["OpIndex"] for error in errors),
        )

    def _add(self, operation: TxnOperation) -> Txn:
        self.operations.append(operation)
        return self


def encoded(*values: bytes | str) -> int:
    """Bytes that these values take in a request."""
    return sum(4 * len(_bytes(value)) // 3 for value in values)


def _bytes(value: bytes | str) -> bytes:
    return value.encode() if isinstance(value, str) else value
