"""The documentation names only what there is: pages, commands with their options, files, keys."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from typer.main import get_command

from bob import __version__, keys
from bob.__main__ import build_app
from scripts import references

ROOT = Path(__file__).parents[2]
PAGES = [
    page.relative_to(ROOT).as_posix()
    for pattern in ("*.md", "docs/**/*.md", "jobs/*.md", "examples/*/*.md")
    for page in sorted(ROOT.glob(pattern))
]
LINK = re.compile(r"\]\(([^)\s]+)\)")
SPAN = re.compile(r"`([^`\n]+)`")
COMMAND = re.compile(r"(?:^|[\s(;])(?:\.venv/bin/)?(bob [a-z-][^;#$)]*)")


@pytest.mark.parametrize("page", PAGES)
def test_links_lead_somewhere(page: str) -> None:
    for target in LINK.findall((ROOT / page).read_text()):
        if "://" not in target:
            path, _, heading = target.partition("#")
            there = (ROOT / page).parent / path if path else ROOT / page
            assert there.exists(), f"{page}: {target}"
            assert not heading or heading in _headings(there), f"{page}: {target}"


@pytest.mark.parametrize("page", PAGES)
def test_commands_and_options_exist(page: str) -> None:
    for line in _commands((ROOT / page).read_text()):
        assert not (wrong := _unknown(line)), f"{page}: {line}: there is no {wrong}"


@pytest.mark.parametrize("page", PAGES)
def test_files_exist(page: str) -> None:
    folders = {path.name for path in ROOT.iterdir() if path.is_dir()} - {"dist"}  # generated
    stored = tuple(value for name, value in vars(keys).items() if name.isupper() and "/" in value)
    for span in SPAN.findall((ROOT / page).read_text()):
        is_path = re.fullmatch(r"[a-z_]+(/[\w.-]+)+/?", span) and span.split("/")[0] in folders
        if is_path and not f"{span}/".startswith(tuple(f"{key.rstrip('/')}/" for key in stored)):
            assert (ROOT / span).exists(), f"{page}: {span}"


def test_the_references_are_up_to_date() -> None:
    stale = [page.name for page, text in references.pages().items() if page.read_text() != text]
    assert stale == [], "run: make docs"


def test_every_key_in_consul_is_described() -> None:
    described = (ROOT / "docs/consul-keys.md").read_text()
    for name, value in vars(keys).items():
        if name.isupper() and "/" in value:
            assert f"`{value}" in described, f"{name} is missing"


def test_every_folder_is_described() -> None:
    described = (ROOT / "docs/architecture.md").read_text()
    for folder in {file.parent.name for file in ROOT.glob("bob/*/__init__.py")}:
        assert f"`bob/{folder}/`" in described


def test_what_compute_ha_says_is_quoted_as_it_says_it() -> None:
    page = (ROOT / "docs/compute-ha.md").read_text()
    tables = page.partition("## When Bob waits")[2].partition("\n## ")[0]
    files = [file for folder in ("bob", "computeha") for file in (ROOT / folder).rglob("*.py")]
    code = re.sub(r'"\s*\n\s*f?"', "", "".join(file.read_text() for file in files))
    for said in re.findall(r"^\| (.*?) \| ", tables, flags=re.MULTILINE):
        for quote in SPAN.findall(said):
            text = max(re.split(r"\bn\d\b|\d+| …|:", quote), key=len).strip()
            assert text in code, f"nothing says: {quote}"


def _headings(page: Path) -> set[str]:
    text = re.sub(r"^```.*?^```", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)
    titles = re.findall(r"^#+ (.+)$", text, flags=re.MULTILINE)
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles}


def _commands(text: str) -> Iterator[str]:
    """What begins with `bob` in blocks and in the middle of lines."""
    blocks = re.findall(r"^```(?:sh)?\n(.*?)^```", text, flags=re.MULTILINE | re.DOTALL)
    typed = [line for block in blocks for line in block.splitlines()]
    lines = [line.removeprefix("$ ") for line in typed if re.match(r"\$ |\S*bob |eval", line)]
    for line in (*lines, *(span for span in SPAN.findall(text) if "bob " in span)):
        yield from (found.strip() for found in COMMAND.findall(line))


@cache
def _app() -> Any:
    return get_command(build_app())


def _unknown(line: str) -> str:
    """The first word that `bob` would not understand, or ""."""
    command = _app()
    for word in line.split()[1:]:
        if word.startswith("<") or word in ("-", "--"):
            return ""
        if word.startswith("-"):
            name = word.partition("=")[0]
            known = {name for option in command.params for name in option.opts}
            if name not in known | {"-h", "--help"}:
                return word
        elif hasattr(command, "list_commands"):
            if word not in command.list_commands(None):
                return word
            command = command.get_command(None, word)
    return ""


def test_the_changelog_begins_with_this_version() -> None:
    assert re.findall(r"(?m)^## (\S+)", (ROOT / "CHANGELOG.md").read_text())[0] == __version__
