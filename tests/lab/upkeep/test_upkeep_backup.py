"""A backup that is put back, also after tokens were rotated."""

from __future__ import annotations

import stat
import subprocess
import time
from pathlib import Path

import pytest

from bob.environments import record
from bob.keys import ENVIRONMENTS
from tests.lab.end_state import consul, nomad
from tests.lab.harness import LONG, Lab, await_true
from tests.lab.upkeep_site import (
    DEADLINE,
    await_rest,
    known,
    pids,
)

pytestmark = [pytest.mark.keys, pytest.mark.full]

USAGE, GUARD = 2, 6
PASSPHRASE = "correct horse battery"


def test_a_backup_brings_back_what_was_deleted_and_keeps_what_was_rotated(
    three: Lab, tmp_path: Path
) -> None:
    file, good, wrong = tmp_path / "c.backup", tmp_path / "good", tmp_path / "wrong"
    good.write_text(PASSPHRASE + "\n")
    wrong.write_text("another passphrase\n")
    with_good = (str(file), "--passphrase-file", str(good))
    consul(three).kv.put("test/kept", "yes")
    expires = time.time() + 60
    put_environment(three, expires)
    three.bob("backup", *with_good)
    extended = put_environment(three, expires + 86400)
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    content = file.read_bytes()
    assert not any(word.encode() in content for word in (*values(three), "sleeper", "test/kept"))
    assert "exists" in three.bob("backup", *with_good, code=USAGE).stderr

    consul(three).kv.delete("test/kept")
    nomad(three).http.request("DELETE", "/v1/job/sleeper", params={"purge": "true"})
    await_rest(three)
    three.bob("rotate", "tokens", "--yes")
    refused = three.bob("restore", str(file), "--passphrase-file", str(wrong), "--yes", code=USAGE)
    assert "the passphrase is wrong" in refused.stderr
    refused = three.bob("restore", *with_good, "--yes", code=GUARD)
    assert "--accept data-loss" in refused.stderr
    identity = three.folder / "cluster-id"
    own = identity.read_text()
    identity.write_text("01ANOTHERCLUSTERALTOGETHER\n")
    refused = three.bob("restore", *with_good, "--yes", "--accept", "data-loss", code=USAGE)
    assert "another cluster" in refused.stderr
    identity.write_text(own)
    assert consul(three).kv.get("test/kept") is None

    await_true(lambda: time.time() > expires, what="the old expiry", deadline=DEADLINE)
    three.bob("restore", *with_good, "--yes", "--accept", "data-loss")
    kept = consul(three).kv.get("test/kept")
    assert kept is not None
    assert kept.value == b"yes"
    await_true(lambda: len(pids(three)) == 3, what="the job runs", deadline=DEADLINE, interval=1)
    await_rest(three)
    three.bob("maintain", "n3", "--yes")
    three.bob("maintain", "n3", "--off", "--yes")
    assert record.listed(consul(three)) == [extended]
    consul(three).kv.delete(ENVIRONMENTS + extended.name)

    fresh = three.environment | {"BOB_STATE": str(tmp_path / "fresh")}
    for words in (("restore", *with_good), ("status",)):
        ran = subprocess.run(
            three.command(*words), env=fresh, capture_output=True, text=True, timeout=LONG
        )
        assert ran.returncode in (0, 9), ran.stderr
    assert three.sandbox.name in ran.stdout
    made = tmp_path / "fresh" / "clusters" / three.sandbox.name / "secrets.json"
    assert stat.S_IMODE(made.stat().st_mode) == 0o600


def put_environment(lab: Lab, expires: float) -> record.Environment:
    """Only its record, which the robot marks as `removing` before it calls OpenStack."""
    empty = {"images": (), "server": {}, "flavor": {}, "public_key": ""}
    made = record.Environment(name="trial", id="1", expires=expires, **empty)
    consul(lab).kv.put(ENVIRONMENTS + made.name, made.model_dump_json())
    return made


def values(lab: Lab) -> list[str]:
    secrets = known(lab)
    found = (secrets.nomad_management, secrets.operator, secrets.nomad_gossip)
    return [each.get_secret_value() for each in found]
