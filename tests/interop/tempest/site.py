"""Prepares a sandbox cloud for Tempest, and describes it in Tempest's settings."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from openstack.exceptions import ConflictException

from bob.cloud import defaults, guest
from tests.interop.tempest import login_guest
from tests.interop.tempest.runner import Settings
from tests.lab import tiny_guest
from tests.lab.clouds import Cloud

SLOW = 600  # seconds that a resource may take on emulated hosts


@contextmanager
def prepared(cloud: Cloud) -> Iterator[Callable[[bool, bool], Settings]]:
    """Yields the settings for tests with, or without, a guest login and a router."""
    # Tempest creates about a thousand users.
    cloud.bob("config", "set", "keystone", "hash_rounds=4", "--yes")
    remove_leftovers(cloud.openstack())
    with served(cloud.lab.sandbox.layout.machine_address, tiny_guest.disk("qcow2")) as url:
        yield lambda login, routed: settings(cloud, url, login=login, routed=routed)


def remove_leftovers(api: Any) -> None:
    """What an interrupted run left, as far as it would take CPU or confuse the next one."""

    def left(found: Iterable[Any]) -> list[Any]:
        return [each for each in found if (each.name or "").startswith("tempest-")]

    servers = left(api.compute.servers(all_projects=True))
    for server in servers:
        api.compute.delete_server(server)
    for server in servers:
        api.compute.wait_for_delete(server, wait=SLOW)
    for aggregate in left(api.compute.aggregates()):
        for host in aggregate.hosts:
            api.compute.remove_host_from_aggregate(aggregate, host)
        api.compute.delete_aggregate(aggregate)
    for network in left(api.network.networks()):
        with suppress(ConflictException):  # a router or a port still uses it
            api.network.delete_network(network)


@contextmanager
def served(address: str, content: bytes) -> Iterator[str]:
    """A URL inside the sandbox. Glance downloads from ports 80 and 443 only."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, *_: Any) -> None:
            pass

    with ThreadingHTTPServer((address, 80), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{address}/tiny.qcow2"
        finally:
            server.shutdown()


def settings(cloud: Cloud, image_url: str, *, login: bool, routed: bool) -> Settings:
    api, given = cloud.openstack(), cloud.environment()
    lan = defaults.find_network(api)
    if login:
        images, memory, disk = [login_guest.image(api)] * 2, 512, 4
    else:
        images, memory, disk = [tiny_guest.image(api, name) for name in ("tiny", "tiny2")], 128, 1
    flavors = [defaults.ensure_size(api, defaults.Size(1, memory + more, disk)) for more in (0, 64)]
    extensions = sorted(each.alias for each in api.network.extensions())
    volume_version = ".".join(map(str, api.block_storage.get_endpoint_data().max_microversion))
    return {
        "auth": {
            "admin_username": given["OS_USERNAME"],
            "admin_password": given["OS_PASSWORD"].replace("$", "$$"),
            "admin_project_name": given["OS_PROJECT_NAME"],
            "create_isolated_networks": routed,
        },
        "identity": {
            "uri_v3": given["OS_AUTH_URL"],
            "ca_certificates_file": given["OS_CACERT"],
            "region": given["OS_REGION_NAME"],
        },
        "service-clients": {"http_timeout": 180},
        "service_available": {"swift": False},
        "enforce_scope": dict.fromkeys(
            ("nova", "neutron", "glance", "keystone", "placement"), True
        ),
        "dashboard": {"dashboard_url": f"https://{cloud.shared}/horizon/"},
        "image": {
            "http_image": image_url,
            "http_qcow2_image": image_url,
            "disk_formats": "raw,qcow2,ami,ari,aki,vhd,vmdk,vdi,iso,vhdx",
        },
        "image-feature-enabled": {"image_conversion": True},
        "compute": {
            "image_ref": images[0].id,
            "image_ref_alt": images[1].id,
            "flavor_ref": flavors[0].id,
            "flavor_ref_alt": flavors[1].id,
            "fixed_network_name": lan.name,
            "min_compute_nodes": len(cloud.lab.sandbox.nodes),
            "max_microversion": ".".join(
                map(str, api.compute.get_endpoint_data().max_microversion)
            ),
            "build_interval": 3,
            "build_timeout": SLOW,
        },
        "compute-feature-enabled": {
            "resize": True,
            "shelve_migrate": True,
            "vnc_console": True,
            "stable_rescue": True,
            "hostname_fqdn_sanitization": True,
            "volume_backed_live_migration": True,
            "live_migrate_back_and_forth": True,
            "attach_encrypted_volume": False,
        },
        "placement": {"max_microversion": "latest"},
        "network": {
            "public_network_id": lan.id,
            "floating_network_name": lan.name,
            "project_network_cidr": "192.168.128.0/17",
            "default_network": "172.30.0.0/16,172.31.0.0/16",
            "build_interval": 2,
        },
        "network-feature-enabled": {
            "api_extensions": ",".join(extensions),
            "ipv6_subnet_attributes": True,
            "port_security": True,
        },
        "volume": {
            "catalog_type": "volumev3",
            "storage_protocol": "ceph",
            "max_microversion": volume_version,
            "build_interval": 2,
        },
        "volume-feature-enabled": {"backup": False, "extend_attached_volume": True},
        "validation": {
            "run_validation": login,
            "image_ssh_user": guest.USER,
            "image_alt_ssh_user": guest.USER,
            "ping_timeout": SLOW,
            "ssh_timeout": SLOW,
        },
    }
