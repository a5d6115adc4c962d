"""The FWaaS and VPNaaS service drivers of Neutron's server, which imports this as `bob_drivers`."""

from __future__ import annotations

from typing import Any

from neutron_fwaas.services.firewall.service_drivers.agents.agents import FirewallAgentDriver
from neutron_lib import exceptions, rpc
from neutron_vpnaas.services.vpn.common import topics
from neutron_vpnaas.services.vpn.service_drivers import base_ipsec, ipsec, ipsec_validator
from oslo_config import cfg

# VPNaaS enforces these quotas, but declares no options for them.
QUOTAS = {
    "vpnservice": 10, "ipsec_site_connection": 10, "ikepolicy": 50, "ipsecpolicy": 50,
    "endpoint_group": 100,
}  # fmt: skip
cfg.CONF.register_opts([cfg.IntOpt(f"quota_{k}", default=v) for k, v in QUOTAS.items()], "QUOTAS")


class Firewall(FirewallAgentDriver):  # type: ignore[misc]  # Neutron is not installed here
    """Filters on routers only. Otherwise every VM's port would join a group that no agent runs."""

    def is_supported_l2_port(self, port: object) -> bool:
        return False


class Validator(ipsec_validator.IpsecVpnValidator):  # type: ignore[misc]
    """Also refuses identities that no peer can have."""

    def validate_ipsec_site_connection(self, context: Any, connection: dict[str, Any]) -> None:
        super().validate_ipsec_site_connection(context, connection)
        for key in ("peer_id", "local_id"):
            if not (connection.get(key) or "").isprintable():
                raise exceptions.InvalidInput(error_message=f"{key} has a control character")


class Ipsec(ipsec.IPsecVPNDriver):  # type: ignore[misc]
    """Answers the agents only in the RPC server. An idle uwsgi worker would take their calls too,
    and leave them unanswered."""

    def create_rpc_conn(self) -> None:
        self.validator = Validator(self)
        self.agent_rpc = base_ipsec.IPsecVpnAgentApi(
            topics.IPSEC_AGENT_TOPIC, ipsec.BASE_IPSEC_VERSION, self
        )

    def start_rpc_listeners(self) -> Any:
        self.conn, callbacks = rpc.Connection(), [base_ipsec.IPsecVpnDriverCallBack(self)]
        self.conn.create_consumer(topics.IPSEC_DRIVER_TOPIC, callbacks, fanout=False)
        return self.conn.consume_in_threads()
