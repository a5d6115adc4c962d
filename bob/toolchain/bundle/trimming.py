"""Removes from the libraries' files what hosts do not need to run them."""

from __future__ import annotations

import ast
import re
import struct

from bob.toolchain.bundle.content import OWN

DOCUMENTED = ast.Module, ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef
LEGAL = re.compile(r"(?i)copyright|licen")
INDENTED_COMMENT = re.compile(rb" +#")
# ELF layout of compiled extensions: 64-bit, little-endian (x86-64 and ARM64).
MAGIC = b"\x7fELF\x02\x01"
SEGMENTS = struct.Struct("<Q")  # at 0x20: offset of the program header table
SEGMENT_SIZE = struct.Struct("<HH")  # at 0x36: its entry size and entry count
SEGMENT = struct.Struct("<8xQ16xQ")  # one entry: the segment's file offset and size
SECTIONS_AT, SECTION_NUMBERS_AT = 0x28, 0x3A


def trimmed(place: str, content: bytes) -> bytes:
    """Blank a library's docstrings and indented comments. Line numbers and licenses stay."""
    if not place.endswith(".py") or place.partition("/")[0] in OWN:
        return content
    lines, tree = content.splitlines(keepends=True), ast.parse(content)
    for number in _docstrings(tree) | _comments(tree, lines):
        lines[number] = b"\n"
    return b"".join(lines)


def _docstrings(tree: ast.Module) -> set[int]:
    """Return the indexes of the docstrings' inner lines, except those of a license."""
    found, pending = set[int](), list[ast.AST]([tree])
    for each in pending:
        if isinstance(each, ast.Module | ast.ClassDef | ast.If):
            pending += each.body
        if not isinstance(each, DOCUMENTED):
            continue
        if (text := ast.get_docstring(each, False)) and not LEGAL.search(text):
            found.update(range(each.body[0].lineno, (each.body[0].end_lineno or 1) - 1))
    return found


def _comments(tree: ast.Module, lines: list[bytes]) -> set[int]:
    """Return the indexes of the lines that are indented comments, and not part of a string."""
    found = {number for number, line in enumerate(lines) if INDENTED_COMMENT.match(line)}
    if any(LEGAL.search(lines[number].decode("latin-1")) for number in found):
        return set()
    for each in ast.walk(tree) if found else ():
        if isinstance(each, ast.Constant | ast.JoinedStr):
            found.difference_update(range(each.lineno, each.end_lineno or 0))
    return found


def loaded(content: bytes) -> bytes:
    """Strip an ELF file down to what the loader reads; return other content unchanged.

    This saves 10 of 50 MB. The loader reads only the segments. The symbols, debug information and
    section table that follow them are cut off, and the header's references to the table are zeroed.
    """
    if not content.startswith(MAGIC):
        return content
    (table,) = SEGMENTS.unpack_from(content, 0x20)
    size, count = SEGMENT_SIZE.unpack_from(content, 0x36)
    ends = [table + size * count]
    for number in range(count):
        place, length = SEGMENT.unpack_from(content, table + size * number)
        ends.append(place + length)
    kept = bytearray(content[: max(ends)])
    kept[SECTIONS_AT : SECTIONS_AT + 8] = bytes(8)
    kept[SECTION_NUMBERS_AT : SECTION_NUMBERS_AT + 6] = bytes(6)
    return bytes(kept)
