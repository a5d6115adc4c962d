"""Consul's KV store: compare-and-set, blocking reads and locks."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from bob.clients.consul.entries import KvEntry, entry_of, parse_entry
from bob.clients.consul.library import Calls
from bob.clients.consul.session import Session, SessionGone, SessionInfo
from bob.clients.consul.txn import MAX_BYTES, MAX_OPERATIONS, Txn, TxnOperation, TxnResult, encoded
from bob.clients.http import Unreachable

# Includes the names that earlier releases defined here.
__all__ = [
    "MAX_BYTES",
    "MAX_OPERATIONS",
    "WAIT_SECONDS",
    "Indexed",
    "Kv",
    "KvEntry",
    "Session",
    "SessionGone",
    "SessionInfo",
    "Txn",
    "TxnOperation",
    "TxnResult",
    "blocking",
    "encoded",
    "leader_of",
    "next_index",
    "parse_entry",
    "since",
]

T = TypeVar("T")
WAIT_SECONDS = 25.0  # some releases and proxies drop an idle request after 30 s
GONE = "invalid session"  # returned with status 500 when locking with an invalidated session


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
        return tuple(map(entry_of, self._consul.any_server.kv.get(prefix, recurse=True)[1] or ()))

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
        return Indexed(entry_of(found) if found else None, next_index(index, answered))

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
        return Indexed(tuple(map(entry_of, found or ())), next_index(index, answered))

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
