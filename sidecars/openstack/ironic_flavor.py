"""Creates the flavor `metal`: one whole bare-metal node of the resource class `metal`."""

from __future__ import annotations

from sidecars.openstack.login import configuration, connect

NAME = "metal"
WHOLE_NODE = {
    "resources:CUSTOM_METAL": "1",
    "resources:VCPU": "0",
    "resources:MEMORY_MB": "0",
    "resources:DISK_GB": "0",
}


def main() -> None:
    """Create the flavor unless it exists, since operators may have changed it."""
    nova = connect(configuration("ironic")["nova"]).compute
    if nova.find_flavor(NAME) is None:
        flavor = nova.create_flavor(name=NAME, vcpus=1, ram=1024, disk=10)
        nova.create_flavor_extra_specs(flavor, WHOLE_NODE)


if __name__ == "__main__":
    main()
