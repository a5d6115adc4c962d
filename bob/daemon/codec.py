"""Decode JSON into dataclasses by field type, for daemon configuration files and KV entries.

Nodes of different versions share the KV store, so there an unknown field is ignored and a missing
one is an error. In a file, an unknown field is an error and a missing one takes its default.

Pydantic can do more, but would double a daemon's memory use.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import MISSING, field, fields
from enum import StrEnum
from functools import cache, partial
from ipaddress import IPv4Address
from pathlib import Path
from typing import TYPE_CHECKING, Any, Generic, TypeVar, get_args, get_origin, get_type_hints

from bob import logs
from bob.errors import Permanent
from bob.paths import read_private

if TYPE_CHECKING:
    from bob.clients.consul import KvEntry

T = TypeVar("T")
Reader = Callable[[Any], Any]
ADDED = "added"
SCHEMA = 1  # increment when an older reader would misinterpret the new format
CURE = "Write it again with bob init on the workstation."


class Wrong(ValueError):
    """A missing, unknown or mistyped field. Gives its path (`times.lease`), never its value."""

    def __init__(self, *place: str) -> None:
        super().__init__(".".join(place))
        self.place = place


def added(absent: T) -> T:
    """Declare a field that earlier releases do not write, with `absent` as its default."""
    found: T = field(default=absent, metadata={ADDED: True})
    return found


def added_mapping() -> Mapping[str, Any]:
    """Declare a mapping field that earlier releases do not write, empty by default."""
    found: Mapping[str, Any] = field(default_factory=dict, metadata={ADDED: True})
    return found


def read(kind: type[T], body: Any) -> T:
    """Convert parsed JSON to a `kind`. Raises `Wrong`.

    The writer may run another version, so unknown fields are ignored. A missing field is an error
    unless it was declared with `added`.
    """
    found: T = _reader(kind, False)(body)  # type: ignore[arg-type]  # every class can be hashed
    return found


def read_file(kind: type[T], body: Any, **own: Reader) -> T:
    """Convert a parsed JSON file to a `kind`, rejecting unknown fields and applying defaults.

    `own` holds custom readers for fields that the file stores in another form. Each receives the
    whole body.
    """
    known = {one.name: one.default for one in fields(kind)}  # type: ignore[arg-type]
    if unknown := sorted(set(_typed(dict, body)) - set(known)):
        raise Wrong(unknown[0])
    hints = get_type_hints(kind)
    whole = {name: value for name, value in known.items() if value is not MISSING} | body
    return kind(
        **{
            name: own[name](body) if name in own else part(whole, name, _reader(hints[name], True))
            for name in known
        }
    )


def part(body: Mapping[str, Any], key: str, reader: Callable[[Any], T]) -> T:
    """Apply `reader` to `body[key]`. Raises `Wrong` with the field's full path."""
    if key not in body:
        raise Wrong(key)
    try:
        return reader(body[key])
    except Wrong as wrong:
        raise Wrong(key, *wrong.place) from None


@cache
def _reader(kind: Any, file: bool) -> Reader:
    """Build the function that converts parsed JSON to a `kind`."""
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is tuple:
        item = _reader(arguments[0], file)
        return lambda body: tuple([item(each) for each in _typed(list, body)])
    if origin in (Mapping, dict):
        value = _reader(arguments[1], file)
        return lambda body: {key: part(body, key, value) for key in _typed(dict, body)}
    if hasattr(kind, "__dataclass_fields__"):
        return partial(read_file, kind) if file else _fields(kind)
    if issubclass(kind, StrEnum):
        return partial(_word, kind)
    if kind is float:
        return lambda body: float(body) if type(body) is int else _typed(float, body)
    return partial(_typed, kind)


def _fields(kind: Any) -> Reader:
    hints = get_type_hints(kind)
    parts = [(one.name, _reader(hints[one.name], False)) for one in fields(kind)]
    later: dict[str, object] = {
        one.name: {} if one.default is MISSING else one.default
        for one in fields(kind)
        if ADDED in one.metadata
    }

    def read_fields(body: Any) -> Any:
        _typed(dict, body)
        values = []
        try:  # inlines `part` for speed: leaders decode thousands of these a minute
            for name, reader in parts:
                known = name in body or name not in later
                values.append(reader(body[name]) if known else later[name])
        except KeyError:
            raise Wrong(name) from None
        except Wrong as wrong:
            raise Wrong(name, *wrong.place) from None
        return kind(*values)

    return read_fields


def _word(kind: type[StrEnum], body: Any) -> StrEnum:
    try:
        return kind(_typed(str, body))
    except ValueError:
        raise Wrong from None


def _typed(kind: type[T], body: Any) -> T:
    if type(body) is not kind:
        raise Wrong
    return body


def load_file(path: Path, kind: type[T], **own: Reader) -> T:
    """Load a JSON file whose keys are the fields of `kind`. See `read_file` for `own`.

    Raises `Permanent` if the file is missing or damaged, and `Exposed` if other users can read it.
    """
    content = read_private(path)
    if content is None:
        raise Permanent(f"{path} does not exist", cure=CURE)
    try:
        return read_file(kind, json.loads(content), **own)
    except Wrong as wrong:
        raise Permanent(f"{path} is damaged (at {str(wrong) or 'its start'})", cure=CURE) from None
    except ValueError:
        raise Permanent(f"{path} is damaged (it is not JSON)", cure=CURE) from None


def own_networks(kind: type[T]) -> Reader:
    """Return a reader that turns the `networks` object into a tuple of `kind`, named by key."""

    def read(document: Mapping[str, Any]) -> tuple[T, ...]:
        return tuple(part(document, "networks", partial(_networks, kind)))

    return read


def _networks(kind: type[T], networks: Any) -> list[T]:
    if type(networks) is not dict:
        raise Wrong
    return [part(networks, name, partial(_network, kind, name)) for name in networks]


def _network(kind: type[T], name: str, body: Any) -> T:
    if type(body) is not dict:
        raise Wrong
    try:
        IPv4Address(body.get("address"))
    except ValueError:
        raise Wrong("address") from None
    return read_file(kind, body | {"name": name})


class Unreadable(Permanent):
    """A document is damaged or has a newer schema version."""


def dump(value: object) -> bytes:
    """Serialize a dataclass as compact, deterministic JSON."""
    document = {"schema": SCHEMA, **_document(value)}
    return json.dumps(document, default=_document, separators=(",", ":")).encode()


def load(kind: type[T], content: bytes) -> T:
    """Deserialize the output of `dump` into a `kind`. Raises `Unreadable`."""
    try:
        body = json.loads(content)
        schema = body["schema"]
        if schema > SCHEMA:
            raise Unreadable(
                f"it was written by a newer version ({schema})", cure="Upgrade this node, too."
            )
        return read(kind, body)
    except Wrong as wrong:
        raise Unreadable(f"it is damaged (at {wrong})") from None
    except (KeyError, TypeError, ValueError) as error:
        raise Unreadable(f"it is damaged: {error}") from None


class Shelf(Generic[T]):
    """A caching decoder for KV entries of one type under `prefix`.

    Only changed entries are decoded. An unreadable entry is logged once and omitted, or replaced by
    the result of `instead` if that is given.
    """

    def __init__(
        self, kind: type[T], prefix: str, instead: Callable[[str], T] | None = None
    ) -> None:
        self._kind = kind
        self._prefix = prefix
        self._instead = instead
        self._known: dict[str, tuple[bytes, T | None]] = {}

    def read(self, entries: Iterable[KvEntry]) -> dict[str, T]:
        """Return the decoded entries by key, with the prefix removed."""
        known = {}
        for entry in entries:
            before = self._known.get(entry.key)
            same = before is not None and before[0] == entry.value
            known[entry.key] = before if before and same else (entry.value, self._decode(entry))
        self._known = known
        start = len(self._prefix)
        return {key[start:]: value for key, (_, value) in known.items() if value is not None}

    def _decode(self, entry: KvEntry) -> T | None:
        try:
            return load(self._kind, entry.value)
        except Unreadable as error:
            logs.get().warning("ignored", key=entry.key, error=str(error), cure=error.cure)
            return self._instead(entry.key[len(self._prefix) :]) if self._instead else None


def _document(value: Any) -> dict[str, Any]:
    """Return a dataclass's fields as a shallow dict; the encoder handles nested dataclasses."""
    return {name: getattr(value, name) for name in value.__dataclass_fields__}
