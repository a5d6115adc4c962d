"""Reads hand-written files: decodes their text, and parses YAML with the line of every key.

The text may come from any editor, from Windows, from a browser or through a pipe. PyYAML discards
positions when it constructs values, and silently keeps the last of two duplicate keys, so this
module converts the node tree to data itself.
"""

from __future__ import annotations

import codecs
import sys
import unicodedata
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

import yaml
from yaml.constructor import SafeConstructor
from yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode
from yaml.reader import ReaderError

from inventory.names import InventoryError, Violation

Place = tuple[str | int, ...]
"""The path of a value in a document, like ("nodes", 2, "bmc", "port")."""
Verbatim = Callable[[Place], bool]
"""A predicate that selects the values to keep as the literal text, unless they are null."""

MOST_VALUES = 200_000  # a few lines of nested aliases can expand to billions
MERGE, NULL = "tag:yaml.org,2002:merge", "tag:yaml.org,2002:null"
LARGEST = 2_000_000  # bytes; an inventory of a thousand nodes has about 250 kB
STDIN = Path("-")
# PyYAML's messages for an unclosed bracket or quote, and for wrong indentation.
UNCLOSED = {
    "while parsing a flow mapping": "a { is not closed, or a comma is missing",
    "while parsing a flow sequence": "a [ is not closed, or a comma is missing",
    "while scanning a quoted scalar": "a quote is not closed",
}
MISPLACED = ("expected <block end>", "mapping values are not allowed")

# UTF-32 comes first, because its BOM starts with that of UTF-16.
_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_LOOK_ALIKE = frozenset({"Cc", "Cf", "Zs", "Zl", "Zp", "Pd", "Pi", "Pf"})


class NotText(Exception):
    """A file cannot be read as text. `line` counts from 1."""

    def __init__(self, message: str, line: int = 1) -> None:
        super().__init__(message)
        self.line = line


def read_text(file: Path) -> str:
    """Read and decode a file, or stdin ("-"). Raises `NotText`.

    Pipes and other non-regular files can be read only once, so their content is cached.
    """
    try:
        data = _bytes(file) if file.is_file() else _bytes_once(file)
    except OSError as error:
        raise NotText(f"cannot read the file: {error.strerror}") from error
    if len(data) > LARGEST:
        raise NotText(f"larger than {LARGEST // 1_000_000} MB; is it the right file?")
    return decode(data)


def read_secret(file: Path) -> str:
    """Read a secret without its trailing newlines. Errors never quote the content."""
    try:
        return read_text(file).rstrip("\n")
    except NotText as error:
        if isinstance(error.__cause__, OSError):
            raise
        raise NotText("it is not UTF-8 text") from None


def folder_of(file: Path) -> Path:
    """Return the base directory for a file's relative paths; the working directory for a pipe."""
    return file.absolute().parent if file.is_file() else Path().absolute()


def decode(data: bytes) -> str:
    """Detect the encoding, decode the bytes and normalise line endings. Raises `NotText`."""
    mark, encoding = next(
        ((mark, name) for mark, name in _MARKS if data.startswith(mark)), (b"", _unmarked(data))
    )
    data = data[len(mark) :]
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        line = data[: error.start].decode(encoding, errors="replace").count("\n") + 1
        if encoding != "utf-8":
            raise NotText(f"damaged {encoding.upper()} text: {error.reason}", line) from None
        wrong = data[error.start : error.start + 1]
        meant = wrong.decode("cp1252", errors="replace")
        raise NotText(
            f"not UTF-8 text: the byte 0x{wrong.hex().upper()}, which is {meant!r} in "
            "Windows-1252; save the file as UTF-8",
            line,
        ) from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


def odd(text: str) -> str:
    """Name the first look-alike or invisible character, like "a no-break space"; "" if none.

    Such characters get pasted from web pages, mails and office documents.
    """
    for letter in text:
        if letter > "~" and unicodedata.category(letter) in _LOOK_ALIKE:
            name = unicodedata.name(letter, f"character U+{ord(letter):04X}").lower()
            return f"{'an' if name[0] in 'aeio' else 'a'} {name}"
    return ""


def _unmarked(data: bytes) -> str:
    """Detect an encoding without a BOM as YAML does, from the zero bytes of leading ASCII."""
    return {
        ".000": "utf-32-le",
        "000.": "utf-32-be",
        ".0.0": "utf-16-le",
        "0.0.": "utf-16-be",
    }.get("".join("." if byte else "0" for byte in data[:4]), "utf-8")


def _bytes(file: Path) -> bytes:
    with file.open("rb") as stream:
        return stream.read(LARGEST + 1)


@cache
def _bytes_once(file: Path) -> bytes:
    if file == STDIN:
        return sys.stdin.buffer.read(LARGEST + 1)
    return _bytes(file)


@dataclass(frozen=True)
class Document:
    """The content of a file. `data` is made of dict, list and scalars; mapping keys are text."""

    file: Path
    data: Any
    lines: dict[Place, int]
    violations: tuple[Violation, ...]
    """Errors in the YAML that do not prevent parsing, like a duplicate key."""
    odd: tuple[Violation, ...] = ()
    """Keys and values with look-alike characters, which are fine in prose but not in names."""

    def line(self, place: Place) -> int:
        """Return the line of the key, or of its nearest parent if the key is missing."""
        while place not in self.lines:
            place = place[:-1]
        return self.lines[place]

    def violation(self, place: Place, message: str) -> Violation:
        """Create a violation with the file, line and key of `place`."""
        return Violation(self.file, self.line(place), key(place), message)


def key(place: Place) -> str:
    """Format a path for display, like `nodes[2].bmc.port`."""
    words = (f"[{step}]" if isinstance(step, int) else f".{step}" for step in place)
    return "".join(words).removeprefix(".")


def read(file: Path, verbatim: Verbatim | None = None) -> Document:
    """Read a YAML file. Raises `InventoryError` if it is unreadable, unparsable or empty."""
    try:
        content = read_text(file)
    except NotText as error:
        raise _refusal(file, error.line, str(error)) from error
    return parse(file, content, verbatim)


def parse(file: Path, content: str, verbatim: Verbatim | None = None) -> Document:
    """Parse YAML text like `read`, naming it `file` in messages.

    PyYAML's errors quote the surrounding text, which may hold a password. They are not chained,
    because chained errors end up in the log.
    """
    try:
        root = yaml.compose(content, Loader=yaml.SafeLoader)
    except yaml.MarkedYAMLError as error:
        line, message = _explain(error, content.splitlines())
        raise _refusal(file, line, f"not valid YAML: {message}") from None
    except ReaderError as error:
        line = content.count("\n", 0, error.position) + 1
        what = odd(chr(error.character)) if isinstance(error.character, int) else ""
        raise _refusal(file, line, f"not valid YAML: {what or error.reason}") from None
    except (yaml.YAMLError, RecursionError) as error:  # excessively deep nesting
        raise _refusal(file, 1, f"not valid YAML: {error}") from None
    if root is None:
        raise _refusal(file, 1, "the file is empty")
    builder = _Builder(file, verbatim)
    data = builder.build(root, ())
    return Document(file, data, builder.lines, tuple(builder.violations), tuple(builder.odd))


@dataclass
class _Builder:
    file: Path
    verbatim: Verbatim | None = None
    lines: dict[Place, int] = field(default_factory=dict)
    violations: list[Violation] = field(default_factory=list)
    odd: list[Violation] = field(default_factory=list)
    _count: int = 0
    _open: list[Node] = field(default_factory=list)
    _built: set[Node] = field(default_factory=set)
    _flat: set[Node] = field(default_factory=set)
    _alias_line: int | None = None
    """The line of the alias being expanded, to which errors in its content are attributed."""
    _constructor: SafeConstructor = field(default_factory=SafeConstructor)

    def build(self, node: Node, place: Place) -> Any:
        self.lines.setdefault(place, self._line(node))
        self._count += 1
        if self._count > MOST_VALUES:
            raise _refusal(self.file, self._line(node), "its aliases expand to too many values")
        if node in self._open:
            self._complain(node, place, "an alias refers to itself")
            return None
        if node in self._built and self._alias_line is None:
            self._alias_line = self.lines[place]
            try:
                return self.build(node, place)
            finally:
                self._alias_line = None
        self._open.append(node)
        try:
            if isinstance(node, MappingNode):
                return self._mapping(node, place)
            if isinstance(node, SequenceNode):
                return [self.build(item, (*place, i)) for i, item in enumerate(node.value)]
            self._look(node, place)
            if self.verbatim and node.tag != NULL and self.verbatim(place):
                return node.value
            return self._scalar(node, place)
        finally:
            self._built.add(self._open.pop())

    def _mapping(self, node: MappingNode, place: Place) -> dict[str, Any]:
        self._flatten(node, place)
        values: dict[str, Any] = {}
        for name_node, value_node in node.value:
            name = self._name(name_node, place)
            if name is not None:
                self._look(name_node, (*place, name))
                if name in values:  # the mapping's own value overrides a merged one
                    self._forget((*place, name))
                self.lines[(*place, name)] = self._line(name_node)
                values[name] = self.build(value_node, (*place, name))
        return values

    def _flatten(self, node: MappingNode, place: Place) -> None:
        """Report duplicate keys, then resolve `<<` merges, once per node."""
        if node in self._flat:
            return
        self._flat.add(node)
        first: dict[str, int] = {}
        for name, _ in node.value:
            if not isinstance(name, ScalarNode) or name.tag == MERGE:
                continue
            if name.value in first:
                seen = f"given twice, first in line {first[name.value]}"
                self._complain(name, (*place, name.value), seen)
            first.setdefault(name.value, self._line(name))
        try:
            self._constructor.flatten_mapping(node)
        except yaml.MarkedYAMLError as error:
            self._complain(node, place, _reason(error))

    def _name(self, node: Node, place: Place) -> str | None:
        name = self._scalar(node, place) if isinstance(node, ScalarNode) else None
        if isinstance(name, str):
            return name
        self._complain(node, place, "a key is not text; put it in quotes")
        return None

    def _scalar(self, node: Node, place: Place) -> Any:
        try:
            return self._constructor.construct_object(node)
        except yaml.MarkedYAMLError as error:
            self._complain(node, place, _reason(error))
        except ValueError as error:  # looks like a date or a number, but is invalid
            self._complain(node, place, f"{error}; put it in quotes if it is text")
        return None

    def _look(self, node: Node, place: Place) -> None:
        """Record look-alike characters, except in passwords and paths, which may contain any."""
        word = node.value
        if place[-1:] != ("password",) and "/" not in word and (what := odd(word)):
            self.odd.append(
                Violation(
                    self.file, self._line(node), key(place), f"contains {what}; type it again"
                )
            )

    def _forget(self, place: Place) -> None:
        for known in [known for known in self.lines if known[: len(place)] == place]:
            del self.lines[known]

    def _complain(self, node: Node, place: Place, message: str) -> None:
        self.violations.append(Violation(self.file, self._line(node), key(place), message))

    def _line(self, node: Node) -> int:
        return self._alias_line or node.start_mark.line + 1


def _refusal(file: Path, line: int, message: str) -> InventoryError:
    return InventoryError([Violation(file, line, "", message)])


def _explain(error: yaml.MarkedYAMLError, lines: list[str]) -> tuple[int, str]:
    """Return the line and reason of a syntax error. Look-alike characters are reported first."""
    marks = [mark.line for mark in (error.context_mark, error.problem_mark) if mark]
    last = max(marks, default=0)
    for number, line in enumerate(lines[: last + 1]):  # the cause may be far above the error
        if what := odd(line.partition("#")[0]):
            return number + 1, f"this line contains {what}; type it again"
    for number in range(min(marks, default=0), min(last + 1, len(lines))):
        if "\t" in lines[number][: len(lines[number]) - len(lines[number].lstrip())]:
            return number + 1, "the line is indented with a tab; use spaces"
    if error.context_mark and error.context in UNCLOSED:
        return error.context_mark.line + 1, f"{UNCLOSED[error.context]}: {error.problem}"
    if error.problem and error.problem.startswith(MISPLACED):
        return last + 1, f"check the indentation of this line: {error.problem}"
    return last + 1, _reason(error)


def _reason(error: yaml.MarkedYAMLError) -> str:
    return ", ".join(part for part in (error.context, error.problem) if part)
