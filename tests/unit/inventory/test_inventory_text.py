"""An inventory as people, Windows and browsers save it, or send it through a pipe."""

from __future__ import annotations

import codecs
import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from inventory import InventoryError, load
from inventory.document import LARGEST
from tests.unit.inventory.files import GOOD


def refused(file: Path) -> list[str]:
    with pytest.raises(InventoryError) as error:
        load(file)
    return [str(one).partition(f"{file}:")[2] for one in error.value.violations]


@pytest.mark.parametrize(
    "data",
    [
        codecs.BOM_UTF8 + GOOD.encode(),
        codecs.BOM_UTF16_LE + GOOD.encode("utf-16-le"),
        codecs.BOM_UTF16_BE + GOOD.encode("utf-16-be"),
        codecs.BOM_UTF32_LE + GOOD.encode("utf-32-le"),
        GOOD.encode("utf-16-le"),
        GOOD.encode("utf-32-be"),
        GOOD.replace("\n", "\r\n").encode(),
        GOOD.replace("\n", "\r").encode(),
        f"# a\u00a0comment \u2013 “quoted”\u200b\n{GOOD}".encode(),
    ],
)
def test_every_encoding_that_a_file_shows_is_read(tmp_path: Path, data: bytes) -> None:
    file, plain = tmp_path / "cluster.yaml", tmp_path / "plain.yaml"
    file.write_bytes(data)
    plain.write_text(GOOD)
    assert load(file).cluster == load(plain).cluster


def test_an_encoding_error_names_its_line(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_bytes(GOOD.encode() + "# Räck\n".encode("latin-1"))
    (message,) = refused(file)
    assert message.startswith(f"{GOOD.count(chr(10)) + 1}: not UTF-8 text: the byte 0xE4")
    assert "'ä'" in message


@pytest.mark.parametrize(
    ("old", "new", "found"),
    [
        ("cluster: ", "cluster:\u00a0", "a no-break space"),
        ("cluster: ", "\u200bcluster: ", "a zero width space"),
        ("cluster: ", "\u00a0\u00a0cluster: ", "a no-break space"),
        ("- name: n1", "\u2013 name: n1", "an en dash"),
        ("name: n1", "name: “n1”", "a left double quotation mark"),
        ("name: n1", "name: n\u20111", "a non-breaking hyphen"),
        ("name: n1", "name: n1\u00ad", "a soft hyphen"),
    ],
)
def test_a_letter_that_looks_like_another_is_named_with_its_line(
    tmp_path: Path, old: str, new: str, found: str
) -> None:
    file = tmp_path / "cluster.yaml"
    assert old in GOOD
    text = GOOD.replace(old, new, 1)
    file.write_text(text, encoding="utf-8")
    line = next(n for n, one in enumerate(text.splitlines(), 1) if new in one)
    messages = refused(file)
    assert any(message.startswith(f"{line}: ") and found in message for message in messages)
    assert "did you mean" not in "".join(messages)


def test_a_tab_in_front_of_a_line_is_named(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text("ssh:\n\tuser: root\n")
    assert refused(file) == ["2: not valid YAML: the line is indented with a tab; use spaces"]


def test_too_much_is_refused_at_once(tmp_path: Path) -> None:
    large, bomb = tmp_path / "large", tmp_path / "bomb"
    large.write_bytes(b"#" * (LARGEST + 1))
    assert "larger than 2 MB" in refused(large)[0]
    assert "larger than 2 MB" in refused(Path("/dev/zero"))[0]
    lines = [f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]" for n in range(1, 12)]
    bomb.write_text("\n".join(["a0: &a0 [x]", *lines]))
    assert "aliases expand" in refused(bomb)[0]


def test_a_pipe_is_read_once_and_used_as_often_as_needed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    text = GOOD + "toolchain: {path: tools}\n"
    threading.Thread(target=pipe.write_text, args=(text,), daemon=True).start()
    assert load(pipe).cluster == load(pipe).cluster
    assert load(pipe).cluster.toolchain.path == tmp_path / "tools"


@pytest.mark.parametrize("name", ["-", "/dev/stdin"])
def test_standard_input_is_a_file(tmp_path: Path, name: str) -> None:
    command = [sys.executable, "-m", "bob", "inventory", "check", "-f", name]
    done = subprocess.run(
        command, input=GOOD, capture_output=True, text=True, check=True,
        env={**os.environ, "BOB_STATE": str(tmp_path)},
    )  # fmt: skip
    assert f"{name} describes the cluster" in done.stdout
