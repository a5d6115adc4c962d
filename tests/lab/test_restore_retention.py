"""`bob restore` keeps the current retention of metrics and backups."""

import pytest

from bob.backups import records
from bob.state.cluster_records import ClusterRecords
from sidecars.runtime.influx import HOURLY, RAW
from tests.lab import monitored
from tests.lab.end_state import consul
from tests.lab.harness import LONG, Lab, await_true

pytestmark = [pytest.mark.monitoring, pytest.mark.full]


def test_a_shorter_retention_does_not_come_back(sandbox_factory, tmp_path):
    lab = Lab(sandbox_factory("ret", 3), tmp_path)
    cluster = monitored.deploy(lab)
    (tmp_path / "passphrase").write_text("correct horse battery\n")
    file = (str(tmp_path / "c.backup"), "--passphrase-file", str(tmp_path / "passphrase"))

    def keep(days, **fields):
        cluster.bob("config", "set", "monitoring", f"raw_days={days}", "--yes")
        records.update(ClusterRecords(consul(lab)), "nas", url="/nas", keep={"d": days}, **fields)
        lab.sound()

    def durations():
        rows = monitored.stored(cluster, "n1", "SHOW RETENTION POLICIES") or ()
        return {row["name"]: row["duration"] for row in rows}

    keep(1, limit=10)
    cluster.bob("backup", *file)
    keep(100, limit=20)
    cluster.bob("restore", *file, "--yes", "--accept", "data-loss")
    target = records.read_all(consul(lab))["nas"]
    assert (target.keep, target.limit) == ({"d": 100}, 10)

    # Once a store has applied a later change, it has read the restored configuration.
    cluster.bob("config", "set", "monitoring", "hourly_days=500", "--yes")
    await_true(lambda: durations().get(HOURLY) == "12000h0m0s", what="the change", deadline=LONG)
    assert durations()[RAW] == "2400h0m0s"
    lab.sound()
