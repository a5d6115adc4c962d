"""Formats findings as a plain-text table, for the output of a Consul check."""

from __future__ import annotations

from collections.abc import Sequence

from healthcheck.findings import Finding, Level, by_weight

LIMIT = 4000  # bytes; Consul truncates output at 4 KiB (check_output_max_size)
HEAD = ("LEVEL", "WHERE", "STATUS", "WHAT TO DO")
GAP = "  "
MORE = "... and {count} more: bob doctor"


def table(findings: Sequence[Finding], limit: int = LIMIT) -> str:
    """Format the findings, most severe first. Rows beyond `limit` bytes are only counted."""
    rows = [_cells(finding) for finding in by_weight(findings)]
    widths = [max(len(row[column]) for row in (HEAD, *rows)) for column in range(len(HEAD) - 1)]
    lines = [_line(row, widths) for row in (HEAD, *rows)]
    kept = len(lines)
    while kept > 1 and _size(lines, kept) > limit:
        kept -= 1
    text = "\n".join(lines[:kept])
    hidden = len(lines) - kept
    return f"{text}\n{MORE.format(count=hidden)}" if hidden else text


def summary(findings: Sequence[Finding]) -> str:
    """Return a one-line count of the findings by severity."""
    counts = {
        level: sum(finding.level is level for finding in findings)
        for level in (Level.CRITICAL, Level.WARNING, Level.NOTE)
    }
    said = [f"{count} {level.word}" for level, count in counts.items() if count]
    return ", ".join(said) or "all checks pass"


def _cells(finding: Finding) -> tuple[str, str, str, str]:
    return finding.level.word, finding.subject, finding.what, finding.cure or "-"


def _line(row: Sequence[str], widths: Sequence[int]) -> str:
    cells = [cell.ljust(width) for cell, width in zip(row, widths, strict=False)]
    return GAP.join((*cells, row[-1])).rstrip()


def _size(lines: Sequence[str], kept: int) -> int:
    """Return the size in bytes of the first `kept` lines plus the truncation notice."""
    own = sum(len(line.encode()) + 1 for line in lines[:kept])
    return own + (len(MORE) if kept < len(lines) else 0)
