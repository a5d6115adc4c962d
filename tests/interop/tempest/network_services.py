"""The tests of Octavia's and Neutron's plugins for Bob's network services, and their settings."""

from __future__ import annotations

import re
import subprocess
import tempfile
from pathlib import Path

from bob.cloud import defaults
from bob.toolchain import cache, golang
from bob.toolchain.children import Children
from bob.toolchain.model import Run
from bob.toolchain.progress import Silent
from bob.toolchain.sources.build import build_environment
from tests.interop.tempest.runner import Settings
from tests.lab import ssh_guest
from tests.lab.clouds import Cloud

TESTS = re.compile(
    r"octavia_tempest_plugin\.tests\.(api|scenario|barbican_scenario)\."
    r"|neutron_tempest_plugin\.(fwaas|vpnaas|\w+\.test_port_forwarding"
    r"|api\.test_qos\w*\.Qos(TestJSON|NegativeTestJSON|BandwidthLimitRule))"
)
IMAGE = "small-linux-for-tempest"
# The tests expect CirrOS, with a hostname, a login prompt, sudo, screen, nc for UDP, and /dev/shm.
PROGRAMS = "/usr/bin/scp /usr/bin/dash /usr/bin/perl"
LIKE_CIRROS = r"""
printf '#!/bin/sh\n[ $1 != sh ] || { shift; exec dash "$@"; }\nexec "$@"' >ram/bin/sudo
cat >ram/usr/bin/nc <<'END'
#!/usr/bin/perl
($port, $text) = "@ARGV" =~ /-u -p (\d+) -lk -e echo (.*)/ or exec "/bin/nc", @ARGV;
close STDOUT; close STDERR; socket S, 2, 2, 0; bind S, pack "Snx12", 2, $port;
send S, "$text\n", 0, $peer while $peer = recv S, $_, 99, 0;
END
cat >ram/name <<'END'
hostname $(grep -o '"hostname": "[^".]*' /cd/openstack/latest/meta_data.json | cut -d'"' -f4)
echo login:
END
chmod +x ram/usr/bin/nc; sed -i 's|^umount /cd|sh /name; &|' ram/init
printf '#!/bin/sh\nshift 2; setsid "$@" </dev/null >/dev/null 2>&1 &' >ram/bin/screen
chmod +x ram/bin/sudo ram/bin/screen; mkdir ram/tmp
sed -i 's|^/usr/sbin/sshd|mkdir /dev/shm; &|' ram/init; sed -i /Kex/d ram/etc/ssh/sshd_config
"""


def _image(api):
    if found := defaults.find_image(api, IMAGE):
        return found
    with tempfile.TemporaryDirectory() as work:
        disk = ssh_guest.disk(Path(work), PROGRAMS, LIKE_CIRROS)
        return api.image.create_image(
            IMAGE, filename=str(disk), disk_format="raw", container_format="bare",
            visibility="public", wait=True, img_config_drive="mandatory",
        )  # fmt: skip


def _test_server(venv: Path) -> Path:
    """The members' web server, built from the plugin's source."""
    if not (binary := venv / "test_server.bin").exists():
        (source,) = venv.glob("lib/*/site-packages/octavia_*/contrib/test_server/test_server.go")
        go = golang.find((1, 19, 0), Run(Silent(), Children()), "tempest").program
        with cache.workspace("tempest") as work:
            build = [go, "build", "-ldflags=-s -w", "-o", binary, source]
            subprocess.run(build, cwd=work, env=build_environment(work), check=True, timeout=1800)
    return binary


def settings(cloud: Cloud, venv: Path, base: Settings) -> Settings:
    api = cloud.openstack()
    flavor = defaults.ensure_size(api, defaults.Size(1, 256, 1))
    own: Settings = {
        "auth": {"tempest_roles": "member"},
        "identity": {"v2_admin_endpoint_type": "public"},
        "service_available": {"load_balancer": True, "barbican": True},
        "neutron_vpnaas_plugin_options": {"skip_4in6_6in4_tests": True, "skip_6in6_tests": True},
        "enforce_scope": {"octavia": True},
        "compute": {"image_ref": _image(api).id, "flavor_ref": flavor.id},
        "validation": {
            "run_validation": True,
            "image_ssh_user": "root",
            "ping_timeout": 120,
            "ssh_timeout": 180,
        },
        "load_balancer": {
            "provider": "bob",
            "enabled_provider_drivers": "bob:HAProxy with VRRP in network namespaces",
            "RBAC_test_type": "keystone_default_roles",
            "member_role": "member",
            "admin_role": "admin",
            "octavia_svc_username": "octavia",
            "enforce_new_defaults": True,
            "enable_security_groups": True,
            "log_user_roles": False,
            "test_with_ipv6": False,
            "test_server_path": _test_server(venv),
            **dict.fromkeys(("build_interval", "check_interval", "lb_build_interval"), 1),
            **dict.fromkeys(("build_timeout", "lb_build_timeout"), 180),
            "check_timeout": 60,
        },
        "loadbalancer-feature-enabled": {
            "not_implemented_is_error": False,
            "prometheus_listener_enabled": False,
        },
    }
    return {name: {**base.get(name, {}), **own.get(name, {})} for name in {*base, *own}}
