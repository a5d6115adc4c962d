"""Keeps a VM's volumes through an interrupted evacuation or live migration.

A move replaces each volume's attachment in several requests to Cinder. An interruption can leave:

- a second attachment, or one that is `attaching`. Cinder then refuses every evacuation;
- no attachment. Nova's next reboot then drops the volume from the VM, even a boot volume;
- one that is only `reserved`. The volume then cannot be detached or snapshotted.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from sidecars.compute import lookups

RESERVED, ATTACHING = "reserved", "attaching"
LOG = logging.getLogger(__name__)


@dataclass(frozen=True)
class Nova:
    """The parts of Nova that its compute manager does not expose.

    `attachments` and `migrations` take a context and a VM's id. `refusals` are the errors for a
    volume that is deleted, or that another VM uses.
    """

    attachments: Callable[[Any, str], Sequence[Any]]
    migrations: Callable[[Any, str], Iterable[Any]]
    driver_volume: Callable[[Any], Any]
    refusals: tuple[type[Exception], ...]


def leftovers(attachments: Iterable[Any], volumes: Sequence[Any]) -> list[str]:
    """Return the ids of these volumes' attachments that Nova does not use. Pure."""
    used = {each.volume_id: each.attachment_id for each in volumes}
    return [each.id for each in attachments if used.get(each.volume_id, each.id) != each.id]


def attachment_to_keep(hosts: Mapping[str, str], used: str, host: str) -> str:
    """Choose the attachment to `host`, given each one's host by id; "" if there is none. Pure."""
    own = [each for each, there in hosts.items() if there == host]
    return used if used in own else next(iter(own), "")


@dataclass(frozen=True)
class Repair:
    """Repairs one VM's attachments. `volumes` are its block device mappings that have one."""

    nova: Nova
    manager: Any
    context: Any
    instance: Any
    volumes: Sequence[Any]

    def settle(self) -> Sequence[Any] | None:
        """List the attachments, and complete those that are `attaching`. None if Cinder fails."""
        try:
            found = self.nova.attachments(self.context, self.instance.uuid)
            ours = {each.volume_id for each in self.volumes}
            for each in found:
                if each.status == ATTACHING and each.volume_id in ours:
                    self.manager.volume_api.attachment_complete(self.context, each.id)
        except Exception as error:
            LOG.warning("Cannot check the volumes of %s: %s", self.instance.uuid, error)
            return None
        return found

    def delete(self, ids: Iterable[str]) -> None:
        """Delete leftover attachments."""
        _delete(self.manager, self.context, self.instance, ids)

    def reattach(self, found: Sequence[Any]) -> None:
        """Attach the volumes to this host.

        An error before all are reserved fails the reboot, because another VM could take the volume.
        After that the VM starts with its previous connection, and the next reboot tries again.
        """
        states = {each.id: each.status for each in found}
        lost = [each for each in self.volumes if each.attachment_id not in states]
        reserved = [each for each in self.volumes if states.get(each.attachment_id) == RESERVED]
        reserved += filter(self._reserve, lost)
        try:
            self.delete(leftovers(found, self.volumes))
            for each in reserved:
                self._connect(each)
        except Exception as error:
            LOG.warning("Cannot reattach the volumes of %s: %s", self.instance.uuid, error)

    def _reserve(self, volume: Any) -> bool:
        cinder, vm = self.manager.volume_api, self.instance.uuid
        try:
            made = cinder.attachment_create(self.context, volume.volume_id, vm)
        except self.nova.refusals as error:
            LOG.warning("%s cannot get its volume %s back: %s", vm, volume.volume_id, error)
            return False
        volume.attachment_id = made["id"]
        volume.save()
        return True

    def _connect(self, volume: Any) -> None:
        """Connect a reserved volume. Nova's own `attach` deletes the attachment after an error."""
        cinder, driver, context = self.manager.volume_api, self.manager.driver, self.context
        connector = driver.get_volume_connector(self.instance)
        cinder.attachment_update(context, volume.attachment_id, connector, volume.device_name)
        mapping = self.nova.driver_volume(volume)
        mapping.refresh_connection_info(context, self.instance, cinder, driver)
        cinder.attachment_complete(context, volume.attachment_id)


def _delete(manager: Any, context: Any, instance: Any, ids: Iterable[str]) -> None:
    for each in ids:
        LOG.warning("Deleting the leftover attachment %s of %s", each, instance.uuid)
        manager.volume_api.attachment_delete(context, each)


def _volumes(mappings: Iterable[Any]) -> list[Any]:
    return [each for each in mappings if each.volume_id and each.attachment_id]


def clean_in_evacuation(manager: Any, nova: Nova) -> None:
    """Patch the class `ComputeManager` to delete leftover attachments in an evacuation.

    That happens once Nova has reserved the volumes again, so they are never available to other VMs.
    """
    rebuild = manager._rebuild_default_impl

    def rebuilding(self: Any, **named: Any) -> Any:
        if not (named["evacuate"] and (volumes := _volumes(named["bdms"]))):
            return rebuild(self, **named)
        repair = Repair(nova, self, named["context"], named["instance"], volumes)
        unused = leftovers(repair.settle() or (), volumes)

        def attaching(*args: Any) -> Any:
            repair.delete(unused)
            return named["attach_block_devices"](*args)

        return rebuild(self, **named | {"attach_block_devices": attaching})

    manager._rebuild_default_impl = rebuilding


def reattach_in_reboot(manager: Any, nova: Nova) -> None:
    """Patch `ComputeManager` to reattach the volumes of a VM whose last move has failed."""
    drop_detached = manager._delete_dangling_bdms

    def checking(self: Any, context: Any, instance: Any, mappings: Any) -> None:
        volumes = _volumes(mappings)
        moves = nova.migrations(context, instance.uuid) if volumes else ()
        last = max(moves, key=lambda each: int(each.id), default=None)
        if last is not None and last.source_compute == self.host:
            # The request may have waited in this host's queue while the VM was evacuated.
            current = instance.get_by_uuid(context, instance.uuid, expected_attrs=[])
            if current.host != self.host or "reboot" not in (current.task_state or ""):
                return
            repair = Repair(nova, self, context, instance, volumes)
            if (found := repair.settle()) is None:
                return
            repair.reattach(found)
        drop_detached(self, context, instance, mappings)

    manager._delete_dangling_bdms = checking


def keep_those_of_its_host(manager: Any, context: Any, instance: Any) -> None:
    """Leave each of a VM's volumes attached to the VM's host alone, after a live migration.

    Call this on the target. Nova switches to the target's attachments before the memory is copied.
    """
    from nova.virt.block_device import convert_volume
    from nova.volume.cinder import cinderclient

    cinder = manager.volume_api
    for volume in _volumes(instance.get_bdms()):
        listed = cinderclient(context).volumes.get(volume.volume_id).attachments
        hosts = {
            e["attachment_id"]: e["host_name"] for e in listed if e["server_id"] == instance.uuid
        }
        if not (kept := attachment_to_keep(hosts, volume.attachment_id, instance.host)):
            continue
        if kept != volume.attachment_id:
            manager.remove_volume_connection(context, volume.volume_id, instance)
            volume.attachment_id = kept
            volume.save()
            mapping = convert_volume(volume)
            mapping.refresh_connection_info(context, instance, cinder, manager.driver)
        _delete(manager, context, instance, hosts.keys() - {kept})


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova import exception
    from nova.compute.manager import ComputeManager
    from nova.virt.block_device import convert_volume
    from nova.volume.cinder import cinderclient

    def attachments(context: Any, vm: str) -> Sequence[Any]:
        # Nova's own listing sees only the caller's project, and compute HA calls as admin.
        client = cinderclient(context, "3.44", skip_version_check=True)
        found = client.attachments.list(search_opts={"all_tenants": 1, "instance_id": vm})
        return [each for each in found if each.instance == vm]

    refusals = exception.InvalidInput, exception.VolumeNotFound
    nova = Nova(attachments, lookups.migrations, convert_volume, refusals)
    clean_in_evacuation(ComputeManager, nova)
    if hasattr(ComputeManager, "_delete_dangling_bdms"):  # Zed's reboot drops no volume
        reattach_in_reboot(ComputeManager, nova)
