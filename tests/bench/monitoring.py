"""What monitoring costs on three hosts, and how soon a dead host is reported.

python -m tests.bench.monitoring
"""

import time
from collections import Counter
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.bench import idle
from tests.lab import monitored
from tests.lab.clouds import Cloud
from tests.lab.harness import Lab
from tests.lab.sandboxes import sandboxes

SETTLE_SECONDS, IDLE_SECONDS = 45, 120
RULE = "rules: [{name: memory, metric: host.memory_percent, above: 100}]"


def at_rest(sandbox):
    """Percent of a core, and MB of PSS, by program."""
    time.sleep(SETTLE_SECONDS)
    cpu, memory = idle.measure(sandbox, IDLE_SECONDS), Counter()
    for (pid, _), (program, _) in idle.sample(sandbox)[1].items():
        with suppress(OSError, IndexError):
            pss = Path(f"/proc/{pid}/smaps_rollup").read_text().split("Pss:")[1].split()[0]
            memory[program] += int(pss) * 1024 / 1e6
    return cpu, memory


def compare(before, after, unit, goal):
    parts = ", ".join(f"{name} {more:.1f}" for name, more in (after - before).most_common(7))
    more, ratio = after.total() - before.total(), after.total() / before.total()
    print(f"monitoring adds {more:.1f} {unit} (goal {goal}), {ratio:.2f} x the cluster: {parts}")


def lose(cluster, hook, host, role):
    began = time.time()
    with cluster.without(host):
        cluster.lab.await_missed(host)
        missed = time.time() - began
        seconds = monitored.await_message(hook, f"CRITICAL: {host} is down").at - began
    print(
        f"{role} loses power -> alert delivered: {seconds:.1f} s (goal 15 s), "
        f"{seconds / missed:.1f} x the time until bob status shows it"
    )


def main():
    with TemporaryDirectory() as home, sandboxes() as bring_up:
        lab = Lab(bring_up("bench-mon", 3), Path(home, "state"))
        lab.init()
        cluster = Cloud(lab)
        cluster.bob("deploy", "haproxy", "--yes")
        cpu, memory = at_rest(lab.sandbox)
        cluster.bob("deploy", "monitoring", "--yes")
        Path(home, "rules.yaml").write_text(RULE)
        cluster.bob("alert", "rules", f"{home}/rules.yaml")
        with monitored.receiving(cluster) as (hook, _):
            more_cpu, more_memory = at_rest(lab.sandbox)
            compare(cpu, more_cpu, "% of a core", 5)
            compare(memory, more_memory, "MB", 250)
            leader = lab.sound()["robot"]["leader"]
            lose(cluster, hook, min({"n1", "n2"} - {leader}), "a follower")
            monitored.await_complete(cluster)
            lose(cluster, hook, leader, "the leader")
            hook.calls.clear()


if __name__ == "__main__":
    main()
