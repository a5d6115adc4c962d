"""Updates, shutdown and the backup of a cluster's state, on three servers without a cloud."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import time
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from bob.sandbox.equipment import Equipment
from tests import FULL
from tests.disks import sh
from tests.lab import day_two
from tests.lab.end_state import consul
from tests.lab.harness import LONG, Lab, await_true, power
from tests.lab.sandboxes import sandboxes

# The full run rebuilds the sandbox, and no other test may take its addresses in between.
pytestmark = [pytest.mark.day_two, *([pytest.mark.alone] if FULL else [])]
NUT = """
apt-get update -q; apt-get install -qy --no-install-recommends nut-server nut-client; cd /etc/nut
echo MODE=standalone >nut.conf; echo 'ups.status: OL' >ups.dev
printf '[ups]\\ndriver = dummy-ups\\nport = ups.dev\\n' >ups.conf
printf '[monitor]\\npassword = lab\\nupsmon primary\\n' >upsd.users
printf '%s\\n' 'MONITOR ups@127.0.0.1 1 monitor lab primary' 'FINALDELAY 0' \\
  'SHUTDOWNCMD "/opt/bob/bin/bob-agent --part bob.power"' >upsmon.conf
systemctl restart nut-driver-enumerator nut-server nut-monitor
systemctl mask nut-monitor
"""
KERNEL = """
rm -rf k; mkdir -p k/DEBIAN k/boot; chmod 755 k/DEBIAN; touch k/boot/vmlinuz-{name}
printf 'Package: linux-image-{name}\\nVersion: {version}\\nArchitecture: all\\n' >k/DEBIAN/control
printf 'Maintainer: Bob\\nDescription: test\\n' >>k/DEBIAN/control
deb=kernel-{name}_{version}.deb; dpkg-deb --build k $deb
[ {version} = 1 ] || (echo; cat k/DEBIAN/control; echo Filename: ./$deb; stat -c 'Size: %s' $deb
  echo SHA256: $(sha256sum <$deb | cut -c-64)) >>Packages
"""


@pytest.fixture(scope="module")
def share():
    """Where the hosts mount their shared directory."""
    with TemporaryDirectory(dir="/var/tmp") as directory:
        yield Path(directory)


@pytest.fixture(scope="module")
def lab(without_orphans, share, tmp_path_factory):
    with sandboxes() as bring_up:
        hosts = bring_up("daytwo", 3, Equipment(shared=(str(share),), one_nic=True, preload=False))
        made = Lab(hosts, tmp_path_factory.mktemp("state"))
        made.init()
        yield made


@pytest.fixture
def publish(lab, share):
    """The hosts' only apt source has one package, and this publishes a version of it."""

    def published(version, script):
        sh(
            lab.sandbox.layout.shared(str(share)),
            f"""mkdir -p tree/DEBIAN; cd tree/DEBIAN
            printf 'Package: probe\\nVersion: {version}\\nArchitecture: all\\n' >control
            printf 'Maintainer: Bob\\nDescription: test\\n' >>control
            printf '#!/bin/sh\\n{script}\\n' >postinst; chmod 755 . postinst; cd ../..
            dpkg-deb --build tree probe.deb
            (cat tree/DEBIAN/control; echo Filename: ./probe.deb; stat -c 'Size: %s' probe.deb
             echo SHA256: $(sha256sum <probe.deb | cut -c-64)) >Packages""",
        )

    published(1, "true")
    sources = "/etc/apt/sources.list"
    for host in day_two.hosts(lab):
        only = f"echo 'deb [trusted=yes] file:{share} ./' >{sources}"
        lab.on(host, f"dpkg -i {share}/probe.deb && mv {sources} /root && {only}")
    yield published
    for host in day_two.hosts(lab):
        lab.on(host, f"mv /root/sources.list {sources}")


def versions(lab):
    return [lab.on(host, "dpkg-query -Wf '${Version}' probe") for host in day_two.hosts(lab)]


def test_an_update_stops_at_a_broken_package_and_reboots_the_leader(lab, publish):
    boots = day_two.boots(lab)
    publish(2, "test ! -e /root/fail")
    lab.on("n2", "touch /root/fail")
    failed = lab.bob("update", "--yes", code=1).stderr
    assert "n2: apt failed: dpkg: error processing package probe" in failed
    assert (versions(lab), day_two.boots(lab)) == (["2", "2", "1"], boots)
    lab.on("n2", "rm /root/fail")
    lab.bob("update", "--yes")
    assert (versions(lab), day_two.boots(lab)) == (["2"] * 3, boots)
    publish(3, "touch /run/reboot-required")
    lab.bob("update", day_two.leader(lab), "--yes")
    assert len(day_two.boots(lab) - boots) == 1
    lab.sound()


@pytest.mark.full
def test_the_window_finishes_an_upgrade_that_a_power_cut_has_interrupted(lab, publish):
    publish(2, "test ! -e /root/hang || { rm /root/hang; sync; sleep 600; }")
    lab.on("n2", "touch /root/hang")
    # The next minute: an update that began in this one would count for the window.
    lab.bob("update", "--window", time.strftime("%a %H:%M", time.gmtime(time.time() + 60)))
    await_true(
        lambda: "hang" not in lab.on("n2", "ls /root"), what="dpkg", deadline=LONG, interval=1
    )
    for action in ("off", "on"):
        power(lab.sandbox, ["n2"], action)
    day_two.await_idle(lab)
    assert (versions(lab), lab.on("n2", "dpkg --audit")) == (["2"] * 3, "")


@pytest.mark.full
def test_a_full_boot_skips_the_kernel_but_not_the_other_packages(lab, publish, share):
    flavor = re.sub(r"^[\d.+~-]*((deb|bpo)[\du+.]*-)?", "", os.uname().release)
    old = [f"0.{number}-{flavor}" for number in (1, 2, 3, 4)]
    publish(2, "true")
    directory = lab.sandbox.layout.shared(str(share))
    for name, version in (*((each, 1) for each in old), ("probe", 1), ("probe", 2)):
        sh(directory, KERNEL.format(name=name, version=version))
    lab.on("n3", f"dpkg -i {share}/kernel-*_1.deb; apt-mark auto linux-image-{old[1]}")
    lab.on("n3", f"for mark in auto hold; do apt-mark $mark linux-image-{old[2]}; done")
    lab.on("n3", "truncate -s 8T /boot/initrd.img-probe")
    boots = day_two.boots(lab)
    try:
        assert "n3 was skipped: /boot has" in lab.bob("update", "n3", "--yes", code=1).stderr
        assert (versions(lab)[2], day_two.boots(lab)) == ("2", boots)
        assert lab.on("n3", "dpkg-query -Wf '${Version}' linux-image-probe") == "1"
        left = lab.on("n3", "ls /boot")
        assert [each for each in old if each in left] == [old[0], old[2], old[3]]
    finally:
        lab.on("n3", f"apt-mark unhold linux-image-{old[2]}")
        lab.on("n3", "rm /boot/initrd.img-probe; apt-get purge -qy '~i~n^linux-image-'")
        lab.bob("update", "n3", "--yes")


def test_shutdown_and_startup_while_the_robot_is_paused(lab):
    lab.bob("pause")
    lab.bob("shutdown", "--yes")
    day_two.await_off(lab)
    lab.bob("startup")
    await_true(consul(lab).leader, what="a Consul leader", deadline=LONG)
    assert "The robot resumed" in lab.bob("resume").stdout
    lab.sound()
    day_two.await_idle(lab)


@pytest.mark.full
def test_a_power_cut_during_a_shutdown_switches_nothing_off_later(lab):
    with subprocess.Popen(lab.command("shutdown", "--yes"), env=lab.environment) as command:
        await_true(
            lambda: not lab.on("n1", "pidof nomad", check=False), what="Nomad", deadline=LONG
        )
        power(lab.sandbox, day_two.hosts(lab), "off")
        command.kill()
    lab.bob("startup")
    lab.sound()
    day_two.await_idle(lab)
    assert not any("bob-power" in lab.on(h, "systemctl list-timers") for h in day_two.hosts(lab))


@pytest.mark.full
def test_a_ups_with_a_low_battery_shuts_the_site_down(lab):
    lab.on("n2", NUT)
    status = "upsc ups@127.0.0.1 ups.status"
    await_true(
        lambda: "OL" in lab.on("n2", status, check=False), what="NUT", deadline=LONG, interval=2
    )
    lab.on("n2", "echo 'ups.status: OB LB' >/etc/nut/ups.dev; systemctl restart nut-driver@ups")
    day_two.await_off(lab)
    lab.bob("startup")
    lab.sound()
    day_two.await_idle(lab)
    assert "UPS@n2" in lab.bob("op", "ls", "--all", "-o", "json").stdout


@pytest.mark.full
def test_a_cluster_comes_back_from_a_directory(lab, share, tmp_path):
    directory, served = share / "backups", lab.sandbox.layout.shared(str(share)) / "backups"
    served.mkdir()
    add, key = ("backups", "target", "add", "nas"), f"--key-file={tmp_path}/key"
    assert "--key-file" in lab.bob(*add, str(directory), code=2).stderr
    assert "on all servers" in lab.bob(*add, "/srv", key, code=1).stderr
    lab.bob(*add, str(directory), key)
    consul(lab).kv.put("precious", "kept")
    lab.bob("backups", "schedule", "daily", "--keep", "1d")
    await_true(
        lambda: "cloud" in lab.bob("backups", "ls").stdout, what="it", deadline=LONG, interval=3
    )
    day_two.await_idle(lab)
    for _ in range(2):
        lab.bob("backups", "run", "--expiring")
    listed = lab.bob("backups", "ls", lab.sandbox.name, "-o", "json").stdout
    assert len(json.loads(listed)["backups"]) in (1, 2)  # the day's first, and the newest
    recover = "backups", "recover", str(directory), "--yes", f"--file={tmp_path}/new.yaml"
    recover += (f"--ssh-key={lab.sandbox.layout.ssh_key}",)
    shutil.copytree(served, directory)
    assert "still belong to a cluster" in lab.bob(*recover, key, code=6).stderr
    day_two.lose_everything(lab)
    shutil.copytree(directory, served)
    (tmp_path / "wrong").write_text("not the key")
    assert "recovery key" in lab.bob(*recover, f"--key-file={tmp_path}/wrong", code=1).stderr
    lab.bob(*recover, key)
    assert consul(lab).kv.get("precious").value == b"kept"
    lab.bob("backups", "verify")
