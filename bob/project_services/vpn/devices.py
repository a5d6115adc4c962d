"""A user's WireGuard devices. Each is a Keystone credential, which ends with its user.

The user stores a public key in it. The robot adds an address and the gateway's key, or an error.
"""

from __future__ import annotations

import base64
import json
from contextlib import ExitStack, suppress
from dataclasses import asdict, dataclass

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from bob.clients.openstack import IDENTITY, Client, Json
from bob.errors import Permanent, UsageError
from bob.identity.accounts import WIREGUARD
from bob.project_services import features
from bob.project_services.tenant import Tenant, check_name, ipv4, named
from bob.waiting import wait_for
from sidecars.netns.wireguard import KEY, OVERHEAD, PORT

GATEWAY, FLOATING = "bob:wireguard", "The WireGuard gateway of bob vpn"
STORED = "name", "key", "address", "gateway", "error"
READY_SECONDS = 120.0


@dataclass(frozen=True)
class Device:
    """A device. `key` is its public key, and `gateway` that of its project's gateway."""

    id: str
    user: str
    project: str
    name: str
    key: str
    address: str = ""
    gateway: str = ""
    error: str = ""

    @property
    def blob(self) -> str:
        return json.dumps({each: getattr(self, each) for each in STORED})


def file_name(device: str) -> str:
    """Name a device's configuration. WireGuard names its interface after that, in 15 characters."""
    return f"{device[:15]}.conf"


def new_key() -> str:
    """Generate a private key."""
    return base64.b64encode(X25519PrivateKey.generate().private_bytes_raw()).decode()


def public_key(private: str) -> str:
    """Derive the public key."""
    key = X25519PrivateKey.from_private_bytes(base64.b64decode(private))
    return base64.b64encode(key.public_key().public_bytes_raw()).decode()


def parse(credential: Json) -> Device | None:
    """Read a credential, or return None: its user can store anything in it."""
    with suppress(ValueError, AttributeError, RecursionError):
        blob = json.loads(credential["blob"])
        texts = {each: str(blob.get(each, ""))[:255] for each in STORED}
        if KEY.fullmatch(texts["key"]) and credential["project_id"]:
            return Device(
                credential["id"], credential["user_id"], credential["project_id"], **texts
            )
    return None


def listed(api: Client, project: str = "", user: str = "") -> list[Device]:
    """List the devices. A member must name itself as `user`."""
    query = {"type": WIREGUARD} | ({"user_id": user} if user else {})
    found = map(parse, api.listed(IDENTITY, "/credentials", "credentials", **query))
    return sorted(
        (e for e in found if e and project in ("", e.project)), key=lambda e: (e.name, e.id)
    )


def add(tenant: Tenant, user: str, name: str, router: str = "") -> str:
    """Register a device, and return its configuration. Its private key is stored nowhere else."""
    check_name(name)
    tenant.require(features.VPN)
    if any(each.name == name for each in listed(tenant.api, tenant.project, user)):
        raise UsageError(f"the device {name} already exists", cure=f"bob vpn revoke {name}")
    private = new_key()
    blob = json.dumps({"name": name, "key": public_key(private)})
    body = {"type": WIREGUARD, "user_id": user, "project_id": tenant.project, "blob": blob}
    with ExitStack() as undo:
        ident = tenant.send(IDENTITY, "POST", "credentials", {"credential": body})["credential"][
            "id"
        ]
        undo.callback(tenant.api.delete, IDENTITY, f"/credentials/{ident}")
        port, endpoint = _gateway(tenant, router)
        subnet = tenant.get("subnets", ipv4(port)["subnet_id"])["cidr"]
        mtu = tenant.get("networks", port["network_id"])["mtu"]

        def answered() -> Device | None:
            found = parse(tenant.send(IDENTITY, "GET", f"credentials/{ident}")["credential"])
            return found if found and (found.address or found.error) else None

        tenant.say("waiting for the gateway")
        made = wait_for(
            answered, what="the gateway", deadline=READY_SECONDS, interval=1, cure="bob doctor"
        )
        if made.error:
            raise Permanent(made.error)
        undo.pop_all()
    return (
        f"[Interface]\nPrivateKey = {private}\nAddress = {made.address}/32\n"
        f"MTU = {min(mtu, 1450) - OVERHEAD}\n\n[Peer]\nPublicKey = {made.gateway}\n"
        f"Endpoint = {endpoint}:{PORT}\nAllowedIPs = {subnet}\nPersistentKeepalive = 25\n"
    )


def _gateway(tenant: Tenant, router: str) -> tuple[Json, str]:
    """Find or create the port of the gateway's VIP, and return it with its floating IP."""
    known = [each for each in tenant.ports if each["device_owner"] == GATEWAY]
    near = known or tenant.interfaces(tenant.router(router)["id"])
    if not near or not (uplink := tenant.uplink(subnet := ipv4(near[0])["subnet_id"])):
        raise UsageError("the router needs a subnet and an external network")
    place = {"network_id": near[0]["network_id"], "fixed_ips": [{"subnet_id": subnet}]}
    port = (
        known[0]
        if known
        else tenant.create(
            "ports",
            name="wireguard",
            device_owner=GATEWAY,
            admin_state_up=False,
            security_groups=[],
            **place,
        )
    )
    floating = tenant.own("floatingips", port_id=port["id"]) or [
        tenant.floating_ip(uplink, FLOATING, port_id=port["id"])
    ]
    return port, floating[0]["floating_ip_address"]


def revoke(tenant: Tenant, user: str, name: str) -> None:
    """Remove a device by its name or id; with the user "", anyone's."""
    found = named(map(asdict, listed(tenant.api, tenant.project, user)), name, "device")
    tenant.send(IDENTITY, "DELETE", f"credentials/{found['id']}")
