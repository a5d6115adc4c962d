"""Consul's KV store: compare-and-set, blocking reads, transactions, sessions and locks.

Transactions are atomic. When a session ends, Consul releases its locks automatically.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Generic, Literal, TypeVar

from bob.clients.consul.library import Calls
from bob.clients.http import Http, Refused, Unreachable, refusal
from bob.errors import BobError, Permanent

T = TypeVar("T")
WAIT_SECONDS = 25.0  # some releases and proxies drop an idle request after 30 s
GONE = "invalid session"  # returned with status 500 when locking with an invalidated session
NANOSECONDS = 1_000_000_000
MAX_OPERATIONS = 128  # Consul's limit since 1.14
MAX_BYTES = 512 * 1024  # per request; base64 makes values a third larger
DENIED = "Permission denied"  # returned with the same status as a failed compare-and-set


@dataclass(frozen=True, slots=True)
class KvEntry:
    """A key and its value. Pass `modify_index` as `cas`; `session` is "" if unlocked.

    `lock_index` counts the lock's holders so far. It increases when a different session acquires
    the lock, but not on reacquisition or release. Deleting the key, or writing it without
    `acquire`, resets the count (measured on Consul 1.22).
    """

    key: str
    value: bytes
    flags: int
    create_index: int
    modify_index: int
    lock_index: int
    session: str

    def json(self) -> Any:
        """Parse the value as JSON. Raises `ValueError` if it is invalid."""
        return json.loads(self.value)


def leader_of(lock: KvEntry | None) -> str:
    """Return the name of the node that holds a leader election lock, or ""."""
    if lock is None or not lock.session:
        return ""
    try:
        return str(lock.json()["node"])
    except (ValueError, KeyError, TypeError):  # held, but the name is not written yet
        return "somebody"


@dataclass(frozen=True, slots=True)
class Indexed(Generic[T]):
    """A value and the index to pass to the next blocking read."""

    value: T
    index: int


class Kv(Calls):
    """The KV endpoints. Use only `[A-Za-z0-9_.,/-]` in keys: some releases reject the rest."""

    def get(self, key: str, *, consistent: bool = False) -> KvEntry | None:
        """Return the entry, or None if the key does not exist.

        A new leader may briefly miss writes that its predecessor committed. With `consistent` it
        confirms its leadership first; use that when acting on a key's absence.
        """
        return self.read(key, consistent=consistent).value

    def list(self, prefix: str) -> tuple[KvEntry, ...]:
        """Return all entries whose key starts with `prefix`, sorted by key."""
        return self.read_all(prefix).value

    def list_stale(self, prefix: str) -> tuple[KvEntry, ...]:
        """Like `list`, from any server. It works without a quorum."""
        return tuple(map(_entry, self._consul.any_server.kv.get(prefix, recurse=True)[1] or ()))

    def lists(self, prefixes: Sequence[str]) -> dict[str, tuple[KvEntry, ...]]:
        """List the entries under several prefixes in one atomic request."""
        body = [{"KV": {"Verb": "get-tree", "Key": prefix}} for prefix in prefixes]
        answer = self._http.request("PUT", "/v1/txn", body=body).json()
        found = [parse_entry(result["KV"]) for result in answer["Results"] or ()]
        return {
            prefix: tuple(entry for entry in found if entry.key.startswith(prefix))
            for prefix in prefixes
        }

    def keys(self, prefix: str) -> tuple[str, ...]:
        """Return all keys that start with `prefix`, without their values."""
        return tuple(self._consul.kv.get(prefix, keys=True)[1] or ())

    def version(self, prefix: str) -> int:
        """Return an index that changes with any key under `prefix`; 0 if none. May be stale."""
        index, found = self._consul.any_server.kv.get(prefix.rstrip("/"), keys=True, separator="/")
        return int(index) if found else 0

    def read(
        self, key: str, *, index: int = 0, wait: float = WAIT_SECONDS, consistent: bool = False
    ) -> Indexed[KvEntry | None]:
        """Read an entry. With `index`, block until it changes, for up to `wait` seconds.

        See `get` for `consistent`. A missing key yields None and has the index of the whole store,
        so any write since `index` makes the read return immediately. To block, repeat the read
        without a pause.
        """
        leader = self._consul.kv.get
        if consistent:
            answered, found = since(index, wait, leader, leader, key, consistency="consistent")
        else:
            answered, found = since(index, wait, self._consul.any_server.kv.get, leader, key)
        return Indexed(_entry(found) if found else None, next_index(index, answered))

    def await_change(self, prefix: str, index: int, wait: float) -> int:
        """Wait for a change under a prefix, without reading its values. Return the new index."""
        readers = self._consul.any_server.kv.get, self._consul.kv.get
        return next_index(index, since(index, wait, *readers, prefix, keys=True)[0])

    def read_all(
        self, prefix: str, *, index: int = 0, wait: float = WAIT_SECONDS
    ) -> Indexed[tuple[KvEntry, ...]]:
        """Like `read`, for all entries below `prefix`."""
        answered, found = since(
            index, wait, self._consul.any_server.kv.get, self._consul.kv.get, prefix, recurse=True
        )
        return Indexed(tuple(map(_entry, found or ())), next_index(index, answered))

    def put(self, key: str, value: bytes | str, *, cas: int | None = None, flags: int = 0) -> bool:
        """Store `value`; return False if the compare-and-set failed.

        With `cas`, write only if the entry still has that modify_index (0: does not exist).
        """
        return bool(self._consul.kv.put(key, value, cas=cas, flags=flags))

    def delete(self, key: str, *, cas: int | None = None, recurse: bool = False) -> bool:
        """Delete a key or a subtree, if it exists. Return False if `cas` failed."""
        return bool(self._consul.kv.delete(key, recurse=recurse, cas=cas))

    def acquire(self, key: str, value: bytes | str, session: str) -> bool:
        """Lock the key for `session` and store `value`. The holder may call this again.

        Returns False if another session holds the lock or the lock delay has not expired. Raises
        `SessionGone`.
        """
        try:
            return bool(self._consul.kv.put(key, value, acquire=session))
        except Unreachable as error:
            if GONE in error.message:
                raise SessionGone(session) from error
            raise

    def release(self, key: str, value: bytes | str, session: str) -> bool:
        """Unlock the key without a lock delay and store `value`. False if not the holder."""
        return bool(self._consul.kv.put(key, value, release=session))


def blocking(index: int, wait: float) -> dict[str, Any]:
    """Return the arguments for a read that blocks on `index`; 0 means do not block."""
    return {"index": index, "wait": f"{int(wait * 1000)}ms"} if index else {}


def since(
    index: int,
    wait: float,
    any_server: Callable[..., Any],
    leader: Callable[..., Any],
    *what: object,
    **how: object,
) -> tuple[int, Any]:
    """Run a blocking read and return its index and result, which is no older than `index`.

    The read allows any server to respond. If forwarded to the leader, it would hang for all of
    `wait` when the leader loses power, since nothing closes the connection. If the server lags
    behind `index`, or the index went backwards, fall back to a plain read from the leader.
    """
    if index:
        answered, found = any_server(*what, **how, **blocking(index, wait))
        if int(answered) >= index:
            return int(answered), found
    answered, found = leader(*what, **how)
    return int(answered), found


def next_index(asked: int, answered: int) -> int:
    """Return the index for the next blocking read; 0 if the server's index went backwards."""
    return 0 if answered < asked else max(answered, 1)


def parse_entry(body: Mapping[str, Any]) -> KvEntry:
    """Parse an entry from a transaction result, where the value is base64 or null."""
    return _entry({**body, "Value": base64.b64decode(body["Value"] or "")})


def _entry(body: Mapping[str, Any]) -> KvEntry:
    """Parse an entry from py-consul, which returns None for an empty value."""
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
    """The session is no longer valid: its TTL expired, a check failed, or it was destroyed."""

    def __init__(self, session: str) -> None:
        super().__init__(f"session {session} is gone", cure="Create a new one.")
        self.session = session


@dataclass(frozen=True, slots=True)
class SessionInfo:
    """A Consul session, invalidated if any of its `checks` fails. Times are in seconds."""

    id: str
    name: str
    node: str
    ttl: float
    lock_delay: float
    behavior: str
    checks: tuple[str, ...]


class Session(Calls):
    """The session endpoints. A session belongs to the node of the agent that created it."""

    def create(
        self,
        name: str,
        *,
        ttl: float,
        lock_delay: float,
        checks: Sequence[str] = (),
        behavior: Literal["release", "delete"] = "release",
    ) -> str:
        """Create a session and return its id. `behavior` applies to its keys when it ends.

        The session expires between `ttl` and twice `ttl` seconds after the last renewal, or as soon
        as a node check in `checks` (such as "serfHealth") turns critical. Its keys then cannot be
        locked for `lock_delay` seconds (at most 60).
        """
        # py-consul rejects a `ttl` below 10 s, although the agents' configuration sets that limit.
        wanted = {
            "Name": name,
            "TTL": f"{round(ttl * 1000)}ms",
            "LockDelay": f"{round(lock_delay * 1000)}ms",
            "Behavior": behavior,
            "NodeChecks": list(checks),
        }
        return str(self._http.request("PUT", "/v1/session/create", body=wanted).json()["ID"])

    def renew(self, session: str) -> None:
        """Reset the session's TTL. Raises `SessionGone`."""
        try:
            self._consul.session.renew(session)
        except Refused as refusal:
            if refusal.status != HTTPStatus.NOT_FOUND:
                raise
            raise SessionGone(session) from refusal

    def destroy(self, session: str) -> None:
        """Destroy the session, if it exists. This starts the lock delay."""
        self._consul.session.destroy(session)

    def info(self, session: str) -> SessionInfo | None:
        """Return the session, or None if it no longer exists."""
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
    """Parse a TTL into seconds; "" means none. Consul echoes the unit that `create` sent."""
    if text.endswith("ms"):
        return float(text.removesuffix("ms")) / 1000
    return float(text.removesuffix("s") or 0)


@dataclass(frozen=True, slots=True)
class TxnOperation:
    """One KV operation in a transaction. Fields that are None are not sent."""

    verb: str
    key: str
    value: bytes | None = None
    index: int | None = None
    session: str | None = None

    def document(self) -> dict[str, Any]:
        """Return the operation in API format."""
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
    """A transaction's result: the affected entries if `ok`, otherwise the errors.

    A failed transaction changes nothing; `failed` holds the positions of the operations that
    failed. Only entries requested with `get` have a value.
    """

    ok: bool
    entries: tuple[KvEntry, ...] = ()
    errors: tuple[str, ...] = ()
    failed: tuple[int, ...] = ()


class Txn(Calls):
    """A transaction builder. `commit` sends all operations in one request."""

    def __init__(self, http: Http) -> None:
        super().__init__(http)
        self.operations: list[TxnOperation] = []

    def set(self, key: str, value: bytes | str) -> Txn:
        """Store a value unconditionally."""
        return self._add(TxnOperation("set", key, _bytes(value)))

    def cas(self, key: str, value: bytes | str, index: int) -> Txn:
        """Store a value if the entry still has this modify_index (0: does not exist)."""
        return self._add(TxnOperation("cas", key, _bytes(value), index))

    def delete(self, key: str) -> Txn:
        return self._add(TxnOperation("delete", key))

    def delete_cas(self, key: str, index: int) -> Txn:
        """Delete a key if it still has this modify_index."""
        return self._add(TxnOperation("delete-cas", key, index=index))

    def delete_tree(self, prefix: str) -> Txn:
        """Delete every key that begins with `prefix`."""
        return self._add(TxnOperation("delete-tree", prefix))

    def get(self, key: str) -> Txn:
        """Read an entry at this point in the transaction. A missing one has modify_index 0.

        The result omits the entry if the token may not read it.
        """
        return self._add(TxnOperation("get-or-empty", key))

    def check_index(self, key: str, index: int) -> Txn:
        """Fail unless the entry has this modify_index."""
        return self._add(TxnOperation("check-index", key, index=index))

    def check_absent(self, key: str) -> Txn:
        """Fail if the key exists."""
        return self._add(TxnOperation("check-not-exists", key))

    def lock(self, key: str, value: bytes | str, session: str) -> Txn:
        """Set the key and lock it for `session`. Fail if another session holds it."""
        return self._add(TxnOperation("lock", key, _bytes(value), session=session))

    def check_session(self, key: str, session: str) -> Txn:
        """Fail unless `session` holds the lock on `key`."""
        return self._add(TxnOperation("check-session", key, session=session))

    def commit(self) -> TxnResult:
        """Execute the transaction.

        Raises `ValueError` for more than 128 operations, and `Permanent` if the values are too
        large for one request. Raises `Refused` if the token lacks permission for an operation: that
        is not a write conflict, so a retry would fail too.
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
                f"{size // 1024} KiB in one transaction; Consul's limit is {MAX_BYTES // 1024} KiB",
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
    """Return the total size of the values after base64 encoding, in bytes."""
    return sum(4 * len(_bytes(value)) // 3 for value in values)


def _bytes(value: bytes | str) -> bytes:
    return value.encode() if isinstance(value, str) else value
