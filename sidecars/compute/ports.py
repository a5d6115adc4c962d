"""Gives a starting VM its network after a missed Neutron event or a failed move.

Nova keeps a new guest paused until Neutron reports that its ports have become active. If that event
comes before Nova waits for it, or is lost, the start fails after five minutes. A failed evacuation
also leaves the ports bound to its target, so the VM would restart on its own host without network.
An interrupted live migration leaves an inactive binding, which blocks every move to that host.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

PLUGGED = "network-vif-plugged"
POLL_SECONDS = 10.0  # most guests start sooner, and cause no request
LOG = logging.getLogger(__name__)


def deliver_missed_events(manager: Any, admin: Any, instance: Any, new_event: Any) -> None:
    """End Nova's wait for each of a VM's ports that is already active on this host."""
    for port in manager.network_api.list_ports(admin, device_id=instance.uuid)["ports"]:
        if (port["status"], port["binding:host_id"]) == ("ACTIVE", manager.host):
            event = new_event(name=PLUGGED, tag=port["id"], status="completed")
            if waiter := manager.instance_events.pop_instance_event(instance, event):
                LOG.warning("Port %s is active, but its event has not arrived", port["id"])
                waiter.send(event)


def poll_during_start(
    driver: Any, spawn: Callable[[Callable[[], None]], object], poll: Callable[[Any, Any], None]
) -> None:
    """Patch the class `LibvirtDriver` to call `poll(manager, instance)` until a guest runs."""
    create = driver._create_guest_with_network

    def creating(self: Any, context: Any, xml: str, instance: Any, *rest: Any, **more: Any) -> Any:
        starting = True

        def polling() -> None:
            time.sleep(POLL_SECONDS)
            while starting:
                with suppress(Exception):  # Neutron may be failing over; Nova has the deadline
                    poll(self.virtapi._compute, instance)
                time.sleep(POLL_SECONDS)

        spawn(polling)
        try:
            return create(self, context, xml, instance, *rest, **more)
        finally:
            starting = False

    driver._create_guest_with_network = creating


def rebind_before_start(manager: Any, admin_context: Callable[[], Any]) -> None:
    """Patch the class `ComputeManager` to bind a VM's ports to this host at a start or reboot."""

    def rebinding(start: Callable[..., Any]) -> Callable[..., Any]:
        def starting(self: Any, context: Any, instance: Any, *rest: Any) -> Any:
            if self._require_nw_info_update(admin := admin_context(), instance):
                # The request may have waited in this host's queue while the VM was evacuated.
                current = instance.get_by_uuid(admin, instance.uuid, expected_attrs=[])
                if (current.host, current.task_state) == (self.host, instance.task_state):
                    self.network_api.setup_instance_network_on_host(admin, instance, self.host)
            return start(self, context, instance, *rest)

        return starting

    manager._power_on = rebinding(manager._power_on)
    manager._reboot_instance = rebinding(manager._reboot_instance)


def delete_inactive_bindings(neutron: Any, instance: Any, host: str) -> None:
    """Delete a host's inactive bindings of a VM's ports. An error does not stop the move."""
    for vif in instance.get_network_info():
        try:  # `list_port_bindings` looks for the wrong key in the response
            bindings = neutron.get(f"/ports/{vif['id']}/bindings")["bindings"]
            states = {each["host"]: each["status"] for each in bindings}
            if states.get(host) == "INACTIVE" and "ACTIVE" in states.values():
                neutron.delete_port_binding(vif["id"], host)
        except Exception as error:
            LOG.warning("Cannot clean up the bindings of port %s: %s", vif["id"], error)


def clean_before_binding(manager: Any, network: Any, clean: Callable[[Any], None]) -> None:
    """Patch `ComputeManager` and Neutron's `API` to call `clean(instance)` before a VM arrives."""

    def cleaning(bind: Callable[..., Any]) -> Callable[..., Any]:
        def binding(*args: Any, **named: Any) -> Any:
            clean(named["instance"] if "instance" in named else args[2])  # RPC passes it by name
            return bind(*args, **named)

        return binding

    check = manager.check_can_live_migrate_destination
    manager.check_can_live_migrate_destination = cleaning(check)
    network.setup_instance_network_on_host = cleaning(network.setup_instance_network_on_host)


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova import objects, utils
    from nova.compute.manager import ComputeManager
    from nova.conf import CONF
    from nova.context import get_admin_context
    from nova.network import neutron
    from nova.virt.libvirt.driver import LibvirtDriver

    def poll(manager: Any, instance: Any) -> None:
        deliver_missed_events(manager, get_admin_context(), instance, objects.InstanceExternalEvent)

    def clean(instance: Any) -> None:
        delete_inactive_bindings(neutron.get_client(get_admin_context()), instance, CONF.host)

    clean_before_binding(ComputeManager, neutron.API, clean)
    poll_during_start(LibvirtDriver, utils.spawn, poll)
    rebind_before_start(ComputeManager, get_admin_context)
