"""Which volumes a run backs up."""

import pytest

from bob.backups import subjects


class Lists:
    """Nova, Cinder and Glance with one VM and its volume."""

    def __init__(self, of_vm, of_volume):
        self.server = {
            "id": "vm", "name": "vm", "tenant_id": "p", "status": "ACTIVE", "image": {"id": "i"},
            "OS-SRV-USG:launched_at": "then", subjects.ATTACHED: [{"id": "v"}],
            "metadata": {"backup": of_vm} if of_vm else {},
        }  # fmt: skip
        self.volume = {
            "id": "v", "name": "v", "os-vol-tenant-attr:tenant_id": "p", "status": "in-use",
            "metadata": {"backup": of_volume} if of_volume else {},
        }  # fmt: skip

    def service_types(self):
        return {"volumev3"}

    def listed(self, service, path, key, **query):
        return {"servers": [self.server], "volumes": [self.volume], "images": []}[key]


@pytest.mark.parametrize(
    ("of_vm", "of_volume", "covered", "excluded"),
    [("", "", "vm", ""), ("", "off", "vm", "v"), ("off", "", "", "vm v"), ("off", "on", "v", "vm")],
)
def test_a_volumes_property_wins(of_vm, of_volume, covered, excluded):
    found = subjects.survey(Lists(of_vm, of_volume))

    assert [each.id for each in found.covered] == covered.split()
    assert [each.id for each in found.excluded] == excluded.split()
    assert found.existing == {"vm", "v"}


def test_an_excluded_volume_is_not_read_unless_the_vm_boots_from_it():
    api = Lists("", "off")
    description = {"server": api.server, "volumes": [api.volume]}

    assert subjects.disks_of(description, ["vms/vm_disk"]) == ["vms/vm_disk"]
    api.server["image"] = ""
    assert subjects.disks_of(description, []) == ["volumes/volume-v"]
