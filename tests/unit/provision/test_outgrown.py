"""A host whose Debian was upgraded in place: has Bob's Python gone?"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from bob.provision.host import setup
from tests.unit.provision.local_host import Here


@pytest.mark.parametrize(
    ("made_for", "claim", "runs", "found"),
    [
        ("2.7", "c1 01A", False, True),
        ("2.7", "c1 01A", True, False),
        ("2.7", "c2 01B", False, False),
        ("", "c1 01A", False, False),
    ],
)
def test_only_a_host_of_ours_where_bob_does_not_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, made_for: str, claim: str, runs: bool,
    found: bool,
) -> None:  # fmt: skip
    host: Any = Here(tmp_path)
    if not runs:
        (tmp_path / "broken").touch()  # its systemctl fails
    (tmp_path / "claim").write_text("c1 01A\n")
    (tmp_path / "bob-agent").touch()
    (tmp_path / "bundle.json").write_text(f'{{"python": "{made_for}", "machine": "x"}}')
    script = setup._OUTGROWN.replace("/etc/bob/cluster", f"{tmp_path}/claim")
    monkeypatch.setattr(setup, "_OUTGROWN", script.replace("/opt/bob/bin", str(tmp_path)))
    assert setup.outgrown(host, claim) is found
