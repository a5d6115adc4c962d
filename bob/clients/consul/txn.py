"""Atomic transactions on Consul's KV store."""

from __future__ import annotations

import base64
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

from bob.clients.consul.entries import KvEntry, parse_entry
from bob.clients.consul.library import Calls
from bob.clients.http import Http, refusal
from bob.errors import Permanent

MAX_OPERATIONS = 128  # Consul's limit since 1.14
MAX_BYTES = 512 * 1024  # per request; base64 makes values a third larger
DENIED = "Permission denied"  # returned with the same status as a failed compare-and-set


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
