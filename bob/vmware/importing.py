"""Imports many VMs, one after another. It never changes a source.

Each new VM has its origin in its metadata, so a rerun continues where an import stopped.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address

from keystoneauth1.exceptions import ClientException
from openstack.exceptions import SDKException
from pyVmomi import vim

from bob.clients.openstack import Client
from bob.cloud.room import explain
from bob.diskimages import hardware
from bob.diskimages.files import Workspace
from bob.diskimages.vcenter import STATE, Entry, read
from bob.errors import BobError, Permanent
from bob.vms import importing, launch, machines, snapshots
from bob.vms.session import Session
from bob.vmware import items, planning, report, sense
from bob.vmware.records import Registration
from bob.vmware.report import Choices, Verdict


@dataclass(frozen=True)
class Import:
    """An import into the project of `session`. `ports` are opened on every VM."""

    session: Session
    api: Client
    source: Registration
    choices: Choices
    ports: tuple[int, ...]
    work: Workspace

    def run(self, ids: Sequence[str]) -> None:
        """Import these VMs. Failures do not stop the others, and raise `Permanent` at the end."""
        self._finish_interrupted()
        cloud = planning.destination(self.api, self.session.cloud.current_project_id)
        with self.source.connect() as server:
            known = sense.inventory(server)
            vms = {each.id: each for each in known if each.kind == items.VM}
            chosen = [vms[each] for each in ids if each in vms]
            verdicts = planning.verdicts(server, known, chosen, self.choices, cloud)
        failed = [f"{each}: vCenter has no such VM" for each in ids if each not in vms]
        for number, each in enumerate(verdicts, start=1):
            self.session.say(f"{each.name} ({number} of {len(verdicts)}) is {each.state}")
            try:
                if each.obstacles:
                    raise Permanent(each.obstacles[0])
                if each.state == report.READY:
                    self._import(each, vms[each.id].address)
            except (BobError, ClientException, SDKException) as error:
                reason = error if isinstance(error, BobError) else explain(error)
                failed.append(f"{each.name}: {reason}")
                self.session.say(failed[-1])
        if failed:
            raise Permanent(
                f"{len(failed)} of {len(ids)} VMs are not imported: {'; '.join(failed)}"
            )

    def _finish_interrupted(self) -> None:
        """Wait for a VM that an earlier run left building, and delete that run's images."""
        session, cloud = self.session, self.session.cloud
        for server in cloud.compute.servers():
            unfinished = server.status in ("BUILD", "ERROR") and not server.launched_at
            if unfinished and report.ORIGIN in server.metadata:
                with suppress(Permanent):  # it has been deleted, and is imported again
                    launch.await_built(cloud, server, session.say)
        for hidden in (False, True):
            for image in cloud.image.images(owner=cloud.current_project_id, is_hidden=hidden):
                if report.ORIGIN in machines.properties(image) and importing.is_temporary(image):
                    snapshots.discard_image(session, image)

    def _import(self, verdict: Verdict, address: str) -> None:
        with self.work.part() as work:
            with self.source.connect() as server:  # a session would expire during an upload
                vm = server.managed(vim.VirtualMachine, verdict.id)
                entry = Entry(items.VM, verdict.path, read(vm, STATE), None, None, vm)
                guest = server.export(entry, self.choices.snapshot, work)
                origin = sense.origin(server, verdict.id)
            settings = importing.Settings(
                hardware.Choices(),
                name=verdict.name,
                networks=verdict.networks,
                address=self._kept(address, verdict),
                ports=self.ports,
                new_macs=self.choices.new_macs,
                metadata={report.ORIGIN: origin},
            )
            made, _ = importing.create(self.session, guest, settings, work)
        self.session.say(f"{made.name} is running at {made.address or 'a DHCP address'}")

    def _kept(self, address: str, verdict: Verdict) -> IPv4Address | None:
        """Return the source's IPv4 address, if the VM's first network can assign it."""
        (network, *_), _ = self.session.networks(verdict.networks)
        if network.subnet and not (network.site_dhcp or self.choices.new_macs):
            with suppress(ValueError):
                return found if (found := IPv4Address(address)) in network.subnet else None
        return None
