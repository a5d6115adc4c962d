"""Runs the benchmarks, or those named: python -m tests.bench [NAME...].

The output of each is kept. A run of all skips those that have completed on this commit.
"""

import subprocess
import sys
import time

from tests import ledger

REPORTS = ledger.ROOT / "dist/bench"
NAMES = (
    "commands", "ha_decision", "ha_peer", "sites", "web", "s3_relay", "operations", "scale",
    "metrics_store", "queues", "backups",
    # These start a sandbox,
    "init", "healing", "entry", "database", "messaging", "storage", "monitoring",
    # and these OpenStack too.
    "services", "ha_healing", "cloud", "default_cost", "network_services", "storage_services",
    "k8s",
)  # fmt: skip


def run(module, report):
    """Run a benchmark, and return whether it completed. Until then it writes to NAME.partial."""
    began, partial = time.monotonic(), report.with_suffix(".partial")
    argv, pipes = [sys.executable, "-um", module], {"stdout": subprocess.PIPE, "text": True}
    report.parent.mkdir(parents=True, exist_ok=True)
    report.unlink(missing_ok=True)
    with (
        partial.open("w", buffering=1) as file,
        subprocess.Popen(argv, stderr=subprocess.STDOUT, **pipes) as process,
    ):
        for line in process.stdout:
            file.write(line)
            print(line, end="", flush=True)
    if process.returncode == 0:
        partial.rename(report)
    print(f"exit code {process.returncode} after {time.monotonic() - began:.0f} s")
    return process.returncode == 0


def main(named, package="tests.bench"):
    """Return an error message, or None."""
    if unknown := [each for each in named if each not in NAMES]:
        return f"There is no benchmark {unknown[0]}. Choose from: {', '.join(NAMES)}"
    commit, failed = ledger.commit(), []
    for name in named or NAMES:
        report = REPORTS / commit / f"{name}.txt"
        print(f"==> {name}: {report}", flush=True)
        if report.exists() and not named and ledger.DIRTY not in commit:
            print(report.read_text(), end="")
        elif not run(f"{package}.{name}", report):
            failed.append(name)
    return f"FAILED: {', '.join(failed)}" if failed else None


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
