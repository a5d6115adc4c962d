"""pyvmomi against govmomi's simulator."""

from collections import Counter
from dataclasses import replace

import pytest

from bob.diskimages.vcenter import Address, connected
from bob.errors import UsageError
from bob.vmware.control import finish
from tests.contract.diskimages.content import content
from tests.contract.diskimages.simulator import PASSWORD, VM, vcsim

pytestmark = pytest.mark.full  # compiling the simulator takes minutes


def test_the_inventory_is_listed_and_a_vm_is_exported(tmp_path, raw, work):
    with vcsim(tmp_path, tmp_path / "disk.raw") as (url, thumbprint):
        for password, trusted, message in (
            (PASSWORD, "", "not trusted"), (PASSWORD, "0" * 64, "not trusted"),
            ("wrong", thumbprint, "rejected the login"),
        ):  # fmt: skip
            with (
                pytest.raises(UsageError, match=message),
                connected(Address.parse(url), password, trusted),
            ):
                pass
        with connected(Address.parse(url), PASSWORD, thumbprint) as server:
            entries = server.entries()
            entry = Address.parse(f"{url}/{VM}").vm_among(entries)
            with pytest.raises(UsageError, match="not powered off"):
                server.export(entry, "", work)
            vm = server.export(entry, "trial", work)
            finish(entry.managed.PowerOffVM_Task())
            with work.part() as other:
                off = server.export(replace(entry, state="poweredOff"), "", other)
                assert content(off.root) == raw

    assert Counter(e.kind for e in entries) == {"data center": 1, "cluster": 1, "host": 4, "VM": 4}
    assert entry.path == f"DC0/vm/{VM}"
    assert (vm.name, vm.cores, vm.memory, vm.firmware, len(vm.macs[0])) == (VM, 1, 32, "bios", 17)
    assert content(vm.root) == raw
