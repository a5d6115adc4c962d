"""Starts Neutron's Open vSwitch agent, with DHCP for VMs on the site's own networks (ADR 30).

This replaces the agent's extension `dhcp`, which would also intercept the requests for dnsmasq
and for the site's server.

    switch.py /usr/bin/neutron-openvswitch-agent OPTION...
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from importlib import import_module
from ipaddress import IPv4Address, IPv4Interface
from typing import Any

from sidecars.compute import leases

TABLE, PRIORITY = 60, 101  # just before the security groups
REQUESTS = {"eth_type": 0x0800, "ip_proto": 17, "udp_src": 68, "udp_dst": 67}
SERVER_MAC = "fa:b0:b0:00:00:00"
BOOTP_OPTIONS = 64  # bytes; some clients drop shorter replies


class Responder:
    """An L2 agent extension that serves DHCP. `_ports` maps OpenFlow ports to Neutron ids."""

    def consume_api(self, agent_api: Any) -> None:
        self._api = agent_api
        self._resource = agent_api.plugin_rpc.remote_resource_cache.get_resource_by_id
        self._ports: dict[int, str] = {}

    def initialize(self, connection: Any, driver_type: str) -> None:
        from neutron.agent.l2.extensions.dhcp.base import DHCPResponderBase
        from os_ken.base.app_manager import AppManager

        self._bridge = self._api.request_int_br()
        app = type("BobDhcp", (DHCPResponderBase,), {"_packet_in_handler": self._receive})
        self._app = AppManager.get_instance().instantiate(app, self._api, None)
        self._app.start()

    def handle_port(self, context: Any, port: Mapping[str, Any]) -> None:
        self.delete_port(context, port)
        on_site = port.get("physical_network") and port["device_owner"].startswith("compute:")
        if on_site and self._lease(port["port_id"]):
            number = port["vif_port"].ofport
            _, protocol, parser = self._bridge._get_dp()
            self._ports[number] = port["port_id"]
            self._bridge.install_apply_actions(
                [parser.OFPActionOutput(protocol.OFPP_CONTROLLER, protocol.OFPCML_NO_BUFFER)],
                table_id=TABLE,
                priority=PRIORITY,
                in_port=number,
                **REQUESTS,
            )

    def delete_port(self, context: Any, port: Mapping[str, Any]) -> None:
        for number in [n for n, ident in self._ports.items() if ident == port["port_id"]]:
            del self._ports[number]
            self._bridge.uninstall_flows(table_id=TABLE, in_port=number, **REQUESTS)

    def _lease(self, ident: str) -> leases.Lease | None:
        port = self._resource("Port", ident)
        for fixed in port.fixed_ips if port else ():
            subnet = self._resource("Subnet", fixed.subnet_id)
            if subnet and subnet.ip_version == 4 and not subnet.enable_dhcp:
                names = [str(each.address) for each in subnet.dns_nameservers]
                return leases.Lease(
                    IPv4Interface(f"{fixed.ip_address}/{subnet.cidr.prefixlen}"),
                    IPv4Address(str(subnet.gateway_ip)) if subnet.gateway_ip else None,
                    tuple(IPv4Address(each) for each in names if ":" not in each),
                    self._resource("Network", port.network_id).mtu,
                )
        return None

    def _receive(self, event: Any) -> None:
        from os_ken.lib.packet import dhcp, ethernet, ipv4, packet, udp

        number = event.msg.match["in_port"]
        lease = self._lease(self._ports[number]) if number in self._ports else None
        request = packet.Packet(event.msg.data).get_protocol(dhcp.dhcp)
        if lease is None or request is None or request.options is None:
            return
        asked = {o.tag: o.value for o in request.options.option_list if isinstance(o, dhcp.option)}
        if not (options := leases.answer(lease, asked, IPv4Address(request.ciaddr))):
            return
        given = IPv4Address(0) if options[leases.TYPE] == leases.NAK else lease.address.ip
        listed = dhcp.options([dhcp.option(code, value) for code, value in options.items()])
        reply = (
            ethernet.ethernet(src=SERVER_MAC)
            / ipv4.ipv4(src=str(lease.server), dst="255.255.255.255", proto=17)
            / udp.udp(src_port=67, dst_port=68)
            / dhcp.dhcp(
                dhcp.DHCP_BOOT_REPLY,
                request.chaddr,
                listed,
                xid=request.xid,
                flags=request.flags,
                yiaddr=str(given),
            )
            / bytes(BOOTP_OPTIONS)
        )
        self._app.packet_out(event.msg.datapath, number, reply)


def main() -> None:
    """Patch and run the agent. The first import applies eventlet's monkey patches."""
    sys.argv = sys.argv[1:]
    from neutron.cmd.eventlet.plugins import ovs_neutron_agent  # isort: skip

    # os-ken starts its OpenFlow service only for the module that first imports its API.
    import_module("neutron.plugins.ml2.drivers.openvswitch.agent.openflow.native.ovs_oskenapp")
    from neutron.agent.l2.extensions.dhcp import extension
    from neutron.plugins.ml2.drivers.openvswitch.agent.openflow.native import br_int

    extension.DHCPAgentExtension = Responder
    br_int.OVSIntegrationBridge.init_dhcp = lambda *_, **__: None
    sys.exit(ovs_neutron_agent.main())


if __name__ == "__main__":
    main()
