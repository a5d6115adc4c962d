"""What a failed batch job tells, on a real Nomad."""

import pytest

from bob.services.batch import FAILED, BatchJob
from bob.waiting import Deadline
from tests.contract.services.rollout_desk import SECONDS

JOB = """\
variable "command" { type = list(string) }
job "NAME" {
  type = "batch"
  group "work" {
    restart { attempts = 0 }
    reschedule { attempts = 0 }
    task "work" {
      driver = "raw_exec"
      config {
        command = var.command[0]
        args    = slice(var.command, 1, length(var.command))
      }
      resources {
        cpu    = 10
        memory = 10
      }
    }
  }
}
"""


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (["/bin/sh", "-c", "echo table is missing >&2; sleep 1; exit 1"], "table is missing"),
        (["/no/such/program"], "/no/such/program"),
    ],
    ids=["fails", "cannot-start"],
)
def test_a_failed_task_gives_its_reason(desk, service, command, reason):
    job = BatchJob(desk.nomad, service, "work")
    job.begin(JOB.replace("NAME", service), {"command": command})
    try:
        (failed,) = job.await_all(Deadline(SECONDS), Deadline(SECONDS))
        assert failed.status == FAILED
        assert reason in job.last_words(failed)
    finally:
        job.end()
