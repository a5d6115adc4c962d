"""The systemd units, networking and libvirt configuration of a compute host."""
