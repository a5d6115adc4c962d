"""All CAs of a cloud are replaced while a VM and the APIs are in use."""

import time

import pytest

from bob.keys import CA_CERTIFICATES, HA_NOVA_LOGIN_KEY
from bob.provision.ca_bundles import split
from tests.lab import console, day_two, monitored, vnc
from tests.lab.clouds import BUILD_SECONDS
from tests.lab.end_state import consul
from tests.lab.everyday import fencings, inside, shown
from tests.lab.upgrade_cloud.probes import watching

pytestmark = [
    pytest.mark.keys,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(6 * BUILD_SECONDS),
]
BOOT = "cat /proc/sys/kernel/random/boot_id"
IN_USE = "/etc/bob /etc/pki/qemu /etc/docker/certs.d /var/lib/bob/compute/etc"


def cas(cloud):
    stored = [each.value for each in consul(cloud.lab).kv.list(CA_CERTIFICATES)]
    own = [(cloud.lab.folder / f"pki/{name}-ca.pem").read_bytes() for name in ("consul", "nomad")]
    return {each.decode() for each in split(b"".join(stored + own))}


def test_everything_works_with_new_cas_and_nothing_trusts_the_old(cloud, small_vm):
    old, before = cas(cloud), (inside(cloud, "small", BOOT), fencings(cloud))
    cloud.bob("rotate", "ca", "--yes", code=6)
    began = time.monotonic()
    with watching(cloud, small_vm["address"]) as seen:
        cloud.bob("rotate", "ca", "--prepare", "--yes", seconds=BUILD_SECONDS)
        assert len(split(cloud.bob("certificate", "ca").encode())) == 2
        cloud.bob("rotate", "ca", "--yes", seconds=2 * BUILD_SECONDS)
    print(f"rotation: {time.monotonic() - began:.0f} s, {seen}")
    cloud.lab.sound()
    assert (len(cas(cloud)), cas(cloud) & old) == (len(old), set())
    assert consul(cloud.lab).kv.get(HA_NOVA_LOGIN_KEY).json()["ca"] in cas(cloud)
    signatures = " ".join(f"-e {each.splitlines()[-3]}" for each in old)
    for host in day_two.hosts(cloud.lab):
        assert cloud.lab.on(host, f"grep -rlF {signatures} {IN_USE}; [ $? = 1 ]") == ""
    vnc.assert_opens(cloud, "small")
    cloud.bob("vm", "move", "small", "n1" if shown(cloud, "small")["host"] != "n1" else "n2")
    cloud.bob("vm", "disk", "add", "small", "1")
    assert (inside(cloud, "small", BOOT), fencings(cloud)) == before
    monitored.await_complete(cloud)
    console.operator(cloud.lab)
