"""The job for work on the database's files, as Nomad reads it."""

from __future__ import annotations

from typing import Any

from bob.clients.nomad import Nomad
from bob.database.work import BACKUPS, Part, Work


def test_each_part_runs_on_its_node(real_nomad: Nomad) -> None:
    nomad, parts = (
        real_nomad,
        (
            Part("n2", "send", {"to": "10.0.0.3:3309", "label": {"cluster": "a ${b} %{c}"}}),
            Part("n3", "keep", {"backup": "1"}, BACKUPS, memory=300),
        ),
    )
    work = Work(nomad, "database-test", "mariadb@sha256:1")
    try:
        work.begin(parts)
        work.begin(parts)  # by another leader
        job: dict[str, Any] = nomad.jobs.get("database-test") or {}
        assert sorted(work.certificate()) == ["ca", "cert", "key"]
        first, second = job["TaskGroups"]
        assert (first["Name"], second["Name"]) == ("send-n2", "keep-n3")
        assert [group["Constraints"][0]["RTarget"] for group in (first, second)] == ["n2", "n3"]
        task = second["Tasks"][0]
        assert task["Config"]["volumes"] == ["/var/lib/bob/mariadb-backups:/backups"]
        assert task["Resources"]["MemoryMB"] == 300
        said = first["Tasks"][0]["Config"]["args"]
        assert said[-2:] == [
            "send", '{"to": "10.0.0.3:3309", "label": {"cluster": "a ${b} %{c}"}}'
        ]  # fmt: skip
        secrets = [one for one in task["Templates"] if one["DestPath"].startswith("secrets/")]
        assert len(secrets) == 3
        assert all("nomad/jobs/database-test" in one["EmbeddedTmpl"] for one in secrets)
        assert job["Version"] == 0
    finally:
        work.end()
        work.end()
    assert nomad.jobs.get("database-test") is None
    assert work.certificate() == {}
