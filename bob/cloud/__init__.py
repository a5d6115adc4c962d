"""Deploys and upgrades OpenStack, and manages its networks, default image and capacity."""

from bob.moved import redirect

redirect(
    __name__,
    "bob.vms",
    (
        "apart",
        "first_use",
        "guest_ssh",
        "launch",
        "machines",
        "nics",
        "public_keys",
        "sizes",
        "ssh_key",
    ),
)
