"""What the tests of backups, updates and shutdown share."""

from __future__ import annotations

import shutil
from contextlib import contextmanager

import bob.sandbox
from bob.clients.consul.kv import leader_of
from bob.keys import LEADER_KEY
from bob.operations.record import ConsulStore
from tests import sftp
from tests.bastion import make_key
from tests.lab.end_state import consul
from tests.lab.harness import LONG, await_true


@contextmanager
def outside(lab, directory):
    """The URL and options of an SFTP target that outlives the sandbox."""
    login = directory / "login"
    with sftp.serving(
        lab.sandbox.layout.machine_address, login if login.exists() else make_key(login)
    ) as url:
        yield f"{url}{directory}/repository", f"--sftp-key={login}", f"--key-file={directory}/key"


@contextmanager
def backup_target(cloud, directory):
    """Give the cloud the target `nas`, and remove it also after a failure."""
    with outside(cloud.lab, directory) as words:
        cloud.bob("backups", "target", "add", "nas", *words)
        try:
            yield
        finally:
            cloud.bob("backups", "target", "rm", "nas", "--yes")


def lose_everything(lab):
    """New bare hosts with the same addresses, and a workstation that knows nothing."""
    old = lab.sandbox
    bob.sandbox.down(old.name)
    shutil.rmtree(lab.folder, ignore_errors=True)
    assert bob.sandbox.up(old.name, len(old.nodes), equipment=old.equipment).layout == old.layout


def hosts(lab):
    return [node.name for node in lab.sandbox.nodes]


def boots(lab):
    return {lab.on(host, "cat /proc/sys/kernel/random/boot_id") for host in hosts(lab)}


def leader(lab):
    return await_true(
        lambda: leader_of(consul(lab).kv.get(LEADER_KEY)), what="a leader", deadline=LONG
    )


def await_said(lab, text):
    """The id of the operation that says it."""
    store = ConsulStore(consul(lab))
    return await_true(
        lambda: [each.id for each in store.unfinished() if text in each.said],
        what=text, deadline=LONG, interval=0.3,
    )[0]  # fmt: skip


def await_idle(lab):
    store = ConsulStore(consul(lab))
    await_true(lambda: not store.unfinished(), what="no operation", deadline=3 * LONG, interval=1)


def await_off(lab, *only):
    await_true(
        lambda: not any(lab.sandbox.bmc(host).is_on() for host in only or hosts(lab)),
        what="all hosts off", deadline=LONG, interval=1,
    )  # fmt: skip


def await_finding(lab, text):
    def found():
        return [e for e in consul(lab).kv.list("health/reports/") if text.encode() in e.value]

    await_true(found, what=text, deadline=LONG, interval=1)
    assert text in lab.bob("doctor", "-o", "json", code=9).stdout
