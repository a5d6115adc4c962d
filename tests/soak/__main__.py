"""A cloud under random faults, backups and everyday commands: python -m tests.soak MINUTES SEED."""

import itertools
import signal
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from subprocess import TimeoutExpired
from tempfile import TemporaryDirectory

from bob.sandbox.faults import processes
from tests import ledger
from tests.lab import day_two, ssh_guest, tiny_guest
from tests.lab.clouds import given_or_reduced, new_key
from tests.lab.everyday import TINY, forget_failures, removing_new_vms, run
from tests.lab.harness import LONG
from tests.soak import ceph_caches, faults, watching
from tests.soak.writers import Writer

REPORT = ledger.ROOT / "dist/soak/report.txt"
SCRATCH = "soak-scratch"
IDLE_SECONDS = 90  # a restarted guest gets its address, and its writer reconnects
WITHOUT_SCRATCH = "launch", "vm move", "backups run"  # the run may end before these


def tell(text):
    with REPORT.open("a") as file:
        for each in (file, sys.stdout):
            print(time.strftime("%T"), text, file=each, flush=True)


def use(cloud, key, guests, over):
    """Run commands until the end. One may fail during a fault; nobody repairs anything."""
    results = Counter()
    for guest in itertools.cycle(guests):
        for title, *words in (
            ("launch", SCRATCH, "--key", key, *TINY),
            ("vm snapshot", SCRATCH),
            ("vm ls",),
            ("vm rm", SCRATCH, "--yes"),
            ("vm move", guest),
            ("backups run", "--expiring", "--yes"),
        ):
            if over.wait(20) and title in WITHOUT_SCRATCH:
                return results
            try:
                done = run(cloud, *title.split(), *words)
                error = done.returncode and " ".join(done.stderr.rpartition("error: ")[2].split())
            except TimeoutExpired:
                error = "it did not end"
            results[title, error == 0] += 1
            if error != 0:
                tell(f"  bob {title} failed: {error.partition(' log: ')[0][:300]}")
    return results


def await_health(cloud, writers, watcher):
    """Wait until the cloud is healthy and all guests write. Return those that were late.

    A guest's time counts only while its vCPU is idle: an emulated boot can wait minutes for CPU.
    """
    since, late = time.monotonic(), set()
    cloud.lab.sound(deadline=3 * LONG)
    healthy, busy = time.monotonic(), watcher.busy.copy()

    def silent():
        found = [each.vm for each in writers if max([0, *each.acknowledged.values()]) < since]
        for vm in found:
            booting = watcher.busy[vm["id"]] - busy[vm["id"]]
            if time.monotonic() - healthy - booting >= IDLE_SECONDS:
                late.add(vm["name"])
        return [f"{vm['name']} does not write" for vm in found]

    cloud.lab.sound(silent, deadline=max(0, since + 3 * LONG - time.monotonic()))
    return [f"{name} idled for {IDLE_SECONDS} s in a healthy cloud" for name in sorted(late)]


def inject(cloud, writers, watcher, seconds, seed):
    """Inject faults until the time is up, and yield what went wrong."""
    lab, end = cloud.lab, time.monotonic() + seconds
    nodes = lab.status()["nodes"]
    servers, networks = [each["name"] for each in nodes if each["server"]], nodes[0]["networks"]
    for fault in faults.sequence(seed, day_two.hosts(lab), networks, servers):
        kind, host, *what = fault.words.split()
        if kind == "process" and not processes.matching(lab.sandbox.node(host), what[0]):
            tell(f"skipped: {host} has no {what[0]}")
            continue
        tell(f"fault: {fault.words}, for {fault.seconds} s")
        began = time.monotonic()
        try:
            lab.bob("sandbox", "fault", *fault.words.split(), "--name", lab.sandbox.name)
            time.sleep(fault.seconds)
            if kind == "process":  # clearing the fault would start its unit
                yield from await_health(cloud, writers, watcher)
        finally:
            lab.bob("sandbox", "fault", "clear", "--all", "--name", lab.sandbox.name)
        yield from await_health(cloud, writers, watcher)
        tell(f"  healthy {time.monotonic() - began:.0f} s after its start")
        time.sleep(faults.PAUSE)
        if time.monotonic() >= end:
            return


def judge(cloud, writers, watcher, results):
    """Report the run, and yield what went wrong."""
    for title in sorted({title for title, _ in results}):
        tell(f"bob {title}: {results[title, True]} succeeded, {results[title, False]} failed")
        if not results[title, True]:
            yield f"bob {title} never succeeded"
    if (doctor := run(cloud, "doctor")).returncode:
        yield f"bob doctor: {doctor.stdout}"
    if (verified := run(cloud, "backups", "verify", "--yes")).returncode:
        yield f"the backups: {verified.stderr}"
    for each in writers:
        cloud.bob("vm", "restart", each.vm["name"], "--hard")  # drops its page cache
    for each in writers:
        name, times = each.vm["name"], itertools.pairwise(each.acknowledged.values())
        pause = max((after - before for before, after in times), default=0)
        lost = each.lost()
        tell(f"{name}: {len(lost)} of {len(each.acknowledged)} lost, longest pause {pause:.0f} s")
        if lost:
            yield f"{name} lost the writes {lost[:20]}"
        if each.vm["id"] not in watcher.seen:
            yield f"the vCPUs of {name} were never seen"
    tell(f"{len(watcher.paused)} QEMU processes had busy vCPU threads while paused")
    yield from (f"{vm} ran twice at {', '.join(at)}" for vm, at in watcher.twice.items())


def judge_memory(watcher):
    longest = max(map(len, watcher.memory.values()))
    lasting = {key: e for key, e in watcher.memory.items() if len(e) >= max(4, 0.75 * longest)}
    tell(f"{len(lasting)} processes lived through three quarters of the run")
    for (name, pid, _), samples in sorted(lasting.items()):
        medians = watching.quarters(samples)
        course = f"{name} ({pid}), MiB by quarter: {' '.join(f'{each:.0f}' for each in medians)}"
        if watching.keeps_growing(samples):
            yield f"memory keeps growing: {course}"
        elif medians[-1] - medians[0] >= 5:
            tell(f"  {course}")


def soak(cloud, home, seconds, seed):
    key, over, watcher = new_key(home), threading.Event(), watching.Watcher(cloud.lab.sandbox)
    for host in day_two.hosts(cloud.lab):
        forget_failures(cloud, host)
    ssh_guest.add(cloud, home)
    tiny_guest.image(cloud.openstack())
    vms = cloud.asked("launch", "writer", "--count", "3", "--key", key, *ssh_guest.SIZE)["machines"]
    writers, failures = [Writer(each, key) for each in vms], []
    with ThreadPoolExecutor(len(writers) + 3) as pool:
        memory = partial(watcher.watch_memory, REPORT.with_name("memory.csv"))
        loops = *(each.run for each in writers), watcher.watch_vms, memory
        running = [pool.submit(each, over) for each in loops]
        commands = pool.submit(use, cloud, key, [each["name"] for each in vms], over)
        try:
            await_health(cloud, writers, watcher)
            for failure in inject(cloud, writers, watcher, seconds, seed):
                failures.append(failure)
                tell(f"  {failure}")
        except (AssertionError, KeyboardInterrupt) as error:
            failures.append(f"stopped early: {str(error) or 'interrupted'}")
            tell(failures[-1])
        finally:
            over.set()
    for each in running:
        each.result()
    return [*failures, *judge_memory(watcher), *judge(cloud, writers, watcher, commands.result())]


def main(minutes, seed):
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    REPORT.parent.mkdir(parents=True, exist_ok=True)
    REPORT.write_text("")
    tell(f"commit {ledger.commit()}, {minutes} minutes, seed {seed}")
    with ExitStack() as stack:
        home = Path(stack.enter_context(TemporaryDirectory()))
        cloud = stack.enter_context(given_or_reduced("soak", "--three-servers"))
        stack.enter_context(removing_new_vms(cloud))
        stack.enter_context(day_two.backup_target(cloud, home))
        stack.enter_context(ceph_caches.filled(cloud.lab))
        failures = soak(cloud, home, 60 * minutes, seed)
        tell("\n".join(f"FAILED: {each}" for each in failures) or "passed")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
