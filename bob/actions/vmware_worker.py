"""The worker's calls to a vCenter. As a program, it is the confined service of an import."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from bob.actions import confined
from bob.clients.openstack import Client
from bob.vmware import control, creating
from bob.vmware.importing import Import
from bob.vmware.records import Registration
from bob.vmware.report import Choices


def act(source: Registration, verb: str, fields: Mapping[str, Any]) -> None:
    """Create a VM, or call the method `verb` of one. Raises `BobError`."""
    with source.connect() as server:
        if verb == "create":
            creating.create(server, creating.NewVm(**fields))
            return
        options = dict(fields)
        machine = control.Machine(server, options.pop("id"), options.pop("name"))
        getattr(machine, verb.replace("-", "_"))(**options)


def main() -> None:
    """Run the import that is described on stdin."""
    with confined.serving() as (session, work, given):
        source, choices = Registration(**given["source"]), Choices(**given["choices"])
        job = Import(session, Client(given["api"]), source, choices, tuple(given["ports"]), work)
        job.run(given["vms"])


if __name__ == "__main__":
    main()
