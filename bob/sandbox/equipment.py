"""What hosts of a sandbox are like: how they were installed, and what they have beyond that."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from bob.errors import UsageError
from bob.sandbox import drives, recipe
from bob.sandbox.node_layout import NETWORKS, SPARE
from bob.sandbox.recipe import Recipe

ADMIN = "admin"


@dataclass(frozen=True)
class Equipment:
    """Chosen when a sandbox is made; its hosts keep it, also when they are reinstalled.

    `layers` are folders of the machine that lie over the image, the first one on top; hosts read
    them and never write to them. Each path in `shared` is one folder for all hosts, as if a file
    server had it: empty at first, and gone with the sandbox.

    `bare` hosts have what a hoster delivers, the others also all that Bob needs. `debian` is the
    release. Hosts with a `firewall` let only SSH and ping in. `resolved` hosts ask the site's DNS
    server by systemd-resolved. `sudo` hosts have a user `admin` instead of root, and do not know
    their own name. `one_nic` hosts have mgmt alone. Hosts have one empty drive, and a second one
    when they are `bare` or have a `spare_drive`.

    With `preload`, hosts of the standard image start with a cloud's packages and image layers. The
    inventory of a `reduced` sandbox has one server, and what a cloud needs.
    """

    layers: tuple[str, ...] = ()
    shared: tuple[str, ...] = ()
    bare: bool = False
    debian: str = recipe.RELEASES[0]
    firewall: bool = False
    resolved: bool = False
    sudo: bool = False
    one_nic: bool = False
    spare_drive: bool = False
    preload: bool = True
    reduced: bool = False

    def check(self) -> None:
        """Raise `UsageError` for what no host can be."""
        if self.debian not in recipe.RELEASES:
            raise UsageError(
                f"Debian {self.debian!r} is not available for the hosts",
                cure=f"Use one of {', '.join(recipe.RELEASES)}.",
            )
        for layer in self.layers:
            if not Path(layer).is_absolute() or not Path(layer).is_dir() or set(layer) & set(":,"):
                raise UsageError(
                    f"{layer!r} cannot be a layer of the hosts",
                    cure="Give the absolute path of a directory, without colons or commas.",
                )
        for path in self.shared:
            if not Path(path).is_absolute() or ".." in Path(path).parts or ":" in path:
                raise UsageError(
                    f"{path!r} cannot be a shared directory of the hosts",
                    cure="Give an absolute path, as the hosts should see it.",
                )

    @property
    def recipe(self) -> Recipe:
        """The recipe of the image below."""
        return recipe.of(self.debian, bare=self.bare, resolved=self.resolved)

    @property
    def is_preloaded(self) -> bool:
        """Whether `preload` applies. Other `layers` may have a package database of their own."""
        return self.preload and not self.layers and self.recipe == Recipe()

    @property
    def networks(self) -> tuple[str, ...]:
        """The networks on which hosts have an address."""
        return NETWORKS[:1] if self.one_nic else NETWORKS

    @property
    def nics(self) -> tuple[str, ...]:
        """The networks into which hosts are plugged."""
        return (*self.networks, *([SPARE] if self.bare and not self.one_nic else []))

    @property
    def drives(self) -> tuple[str, ...]:
        """The names of a host's block devices; none on a machine without loop devices."""
        if not drives.CONTROL.exists():
            return ()
        return ("vdb", "vdc") if self.bare or self.spare_drive else ("vdb",)

    @property
    def has_nameserver(self) -> bool:
        """Whether hosts know the DNS server of the site."""
        return self.bare or self.resolved

    def over(self, image: Path, preloaded: Sequence[Path] = ()) -> str:
        """The lower folders of a host's overlay, the highest first, with colons between."""
        return ":".join([*self.layers, *map(str, preloaded), str(image)])
