"""A VM keeps its volume wherever a move stops. `tests/lab/reduced/test_vm_volumes.py` has Nova."""

import itertools
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from sidecars.compute import attachments

# Each attachment's state, after an interruption. Nova uses the attachment "used".
STATES = {
    "nothing has changed": {"used": "attached"},
    "the old one was not deleted": {"used": "attached", "new": "reserved"},
    "the new one was not saved": {"new": "reserved"},
    "it was not connected": {"used": "reserved"},
    "it was not completed": {"used": "attaching"},
    "Nova deleted it after an error": {},
    "a live migration was connecting": {"used": "attached", "target": "attaching"},
    "a live migration was copying": {"source": "attached", "used": "attached"},
}


class Refused(Exception):
    pass


class Cinder:
    """One volume. The request `failing` gets no response."""

    def __init__(self, states, failing=None, *, taken=False):
        self.states, self.failing, self.taken = dict(states), failing, taken
        self.ids, self.was_available = map(str, itertools.count()), False

    def _request(self, name):
        if name == self.failing:
            raise TimeoutError

    def listed(self, *_):
        self._request("list")
        return [SimpleNamespace(id=i, status=s, volume_id="data") for i, s in self.states.items()]

    def attachment_create(self, *_):
        self._request("create")
        if self.taken or "attaching" in self.states.values():
            raise Refused
        self.states[ident := next(self.ids)] = "reserved"
        return {"id": ident}

    def attachment_delete(self, _, ident):
        self._request("delete")
        self.states.pop(ident, None)
        self.was_available |= not self.states

    def attachment_update(self, _, ident, *__):
        self._request("update")
        if len(self.states) > 1 and {*self.states.values()} != {"reserved"}:
            raise Refused("duplicate connectors")
        self.states[ident] = "attaching"

    def attachment_complete(self, _, ident):
        self._request("complete")
        self.states[ident] = "attached"


class Host:
    """A compute manager with one VM, which has a root disk and the volume."""

    def __init__(self, cinder, source="n1", host="n1", task="rebooting_hard"):
        class Manager:
            host, volume_api, driver = "n1", cinder, Mock()

            def _rebuild_default_impl(self, bdms, attach_block_devices, **_):
                new = cinder.attachment_create()["id"]
                cinder.attachment_delete(None, bdms[-1].attachment_id)
                bdms[-1].attachment_id = new
                attach_block_devices(new)

            def _delete_dangling_bdms(self, _, __, bdms):
                bdms[:] = [each for each in bdms if each.attachment_id in (None, *cinder.states)]

        moves = [Mock(id=10, source_compute=source), Mock(id=9, source_compute="n1")]
        nova = attachments.Nova(cinder.listed, lambda *_: moves, Mock(), (Refused,))
        attachments.clean_in_evacuation(Manager, nova)
        attachments.reattach_in_reboot(Manager, nova)
        self.cinder, self.manager, self.vm = cinder, Manager(), Mock()
        self.vm.get_by_uuid.return_value = SimpleNamespace(host=host, task_state=task)
        self.volume = Mock(volume_id="data", attachment_id="used")
        self.disks = [Mock(volume_id=None, attachment_id=None), self.volume]

    def evacuate(self):
        def attach(ident):
            self.cinder.attachment_update(None, ident)
            self.cinder.attachment_complete(None, ident)

        self.manager._rebuild_default_impl(
            context=None, instance=self.vm, bdms=self.disks, evacuate=True,
            attach_block_devices=attach,
        )  # fmt: skip

    def reboot(self):
        self.manager._delete_dangling_bdms(None, self.vm, self.disks)

    def has_its_volume(self):
        attached = {self.volume.attachment_id: "attached"}
        return self.volume in self.disks and self.cinder.states == attached


@pytest.mark.parametrize("start", [Host.evacuate, Host.reboot])
@pytest.mark.parametrize("states", STATES.values(), ids=STATES)
@pytest.mark.parametrize("failing", [None, "list", "create", "delete", "update", "complete"])
def test_the_volume_is_attached_once_cinder_responds(start, states, failing):
    host = Host(cinder := Cinder(states, failing))
    try:
        start(host)
    except (TimeoutError, Refused):
        assert failing
    assert host.has_its_volume() or failing
    cinder.failing = None
    start(host)
    assert host.has_its_volume()
    assert not cinder.was_available


def test_a_vm_does_not_start_on_a_volume_that_another_could_take():
    with pytest.raises(TimeoutError):
        Host(Cinder({}, "create")).reboot()


@pytest.mark.parametrize("failing", ["list", "delete", "update", "complete"])
def test_a_vm_starts_on_its_reserved_volume_while_cinder_fails(failing):
    (host := Host(Cinder({"used": "reserved", "new": "reserved"}, failing))).reboot()
    assert host.volume in host.disks


@pytest.mark.parametrize(("taken", "source"), [(True, "n1"), (False, "n2")])
def test_nova_drops_a_volume_that_is_taken_or_was_detached_on_purpose(taken, source):
    (host := Host(cinder := Cinder({}, taken=taken), source)).reboot()
    assert (host.volume in host.disks, cinder.states) == (False, {})


@pytest.mark.parametrize("current", [{"host": "n2"}, {"task": "rebuilding"}, {"task": None}])
def test_a_reboot_that_waited_through_an_evacuation_changes_nothing(current):
    (host := Host(cinder := Cinder({"new": "reserved"}), **current)).reboot()
    assert (host.volume in host.disks, cinder.states) == (True, {"new": "reserved"})


def test_another_volumes_attachment_is_no_leftover():
    found = [SimpleNamespace(id=name, volume_id=name[0]) for name in ("a1", "a2", "b1")]
    assert attachments.leftovers(found, [Mock(volume_id="a", attachment_id="a1")]) == ["a2"]


@pytest.mark.parametrize(
    ("hosts", "kept"),
    [
        ({"old": "n1", "used": "n2"}, "old"),
        ({"old": "n1", "used": "n1"}, "used"),
        ({"old": "n3", "used": "n2"}, ""),
    ],
)
def test_a_vm_on_n1_keeps_an_attachment_to_n1(hosts, kept):
    assert attachments.attachment_to_keep(hosts, "used", "n1") == kept
