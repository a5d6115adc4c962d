"""Punctuation mistakes that make YAML read a line as something else.

`{mgmt:10.0.0.11}` is valid YAML: one key without a value. Validating that gives several errors, and
none names the missing space. So an invalid file is corrected and validated again.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from pathlib import Path

from inventory.names import Violation

QUOTED_OR_COMMENT = re.compile(r""""(?:[^"\\]|\\.)*"|'[^']*'|(?<!\S)#.*""")
START = r"^\s*(?:- +)?"


def _rules(keys: Collection[str]) -> list[tuple[re.Pattern[str], str, str]]:
    """Return (pattern, replacement, message) rules; each replaces its pattern's `wrong` group."""
    key = f"(?P<key>{'|'.join(map(re.escape, keys))})"
    before = rf"(?:{START}|\{{ *|\{{.*?, *)"
    rules = (
        (rf"^\s*-(?P<wrong>){key}:", " ", 'missing space after the dash; write "- {}: …"'),
        (
            rf"{before}{key}:(?P<wrong>)[^\s,}}]",
            " ",
            'missing space after the colon; write "{}: …"',
        ),
        (rf"{before}{key}(?P<wrong> *= *)\S", ": ", 'use a colon instead of "="; write "{}: …"'),
        (rf"{START}{key}(?P<wrong>)(?: +[^\s:=]| *$)", ":", 'missing colon; write "{}: …"'),
        (rf"\{{.*?: +[^\s,{{]*[^\s,{{;](?P<wrong>;?) +{key}: ", ",", 'missing comma before "{}"'),
    )
    return [(re.compile(pattern), text, message) for pattern, text, message in rules]


def correct(file: Path, text: str, keys: Collection[str]) -> tuple[str, list[Violation]]:
    """Fix punctuation mistakes next to the `keys`. Return the text and a violation for each."""
    rules, lines, found = _rules(keys), text.split("\n"), []
    for index, line in enumerate(lines):
        if len(line) > 1000 or re.fullmatch(r"\s*- +[\w-]+\s*", line):  # an item of a plain list
            continue
        for pattern, replacement, message in rules:
            while match := pattern.search(QUOTED_OR_COMMENT.sub(_masked, line)):
                line = line[: match.start("wrong")] + replacement + line[match.end("wrong") :]
                found.append(Violation(file, index + 1, "", message.format(match["key"])))
        lines[index] = line
    return "\n".join(lines), found


def _masked(match: re.Match[str]) -> str:
    return (" " if match[0].startswith("#") else "_") * len(match[0])
