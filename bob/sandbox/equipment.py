"""Installation and hardware options for a sandbox's hosts."""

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
    """Host options, chosen when a sandbox is created and kept across reinstalls.

    - `layers`: read-only directories overlaid on the image, top layer first.
    - `shared`: directories shared by all hosts, as if on a file server. They start empty and are
      deleted with the sandbox.
    - `bare`: only what a hosting provider installs, without Bob's prerequisites.
    - `debian`: the Debian release.
    - `firewall`: allow only SSH and ping inbound.
    - `resolved`: query the site's DNS server through systemd-resolved.
    - `sudo`: log in as `admin` instead of root. These hosts cannot resolve their own name.
    - `one_nic`: only the mgmt network.
    - `spare_drive`: two empty drives instead of one, as `bare` hosts have.
    - `preload`: standard and reduced hosts start with a cloud's packages and image layers.
    - `reduced`: the inventory has a single server, plus the settings that a cloud needs.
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
        """Raise `UsageError` if an option is invalid."""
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
        """The recipe of the base image."""
        return recipe.of(self.debian, bare=self.bare, resolved=self.resolved)

    @property
    def is_preloaded(self) -> bool:
        """Whether `preload` applies. Other `layers` may have a package database of their own."""
        is_plain = self.recipe == Recipe() or (self.reduced and not (self.bare or self.resolved))
        return self.preload and not self.layers and is_plain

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
        """Whether hosts are configured with the site's DNS server."""
        return self.bare or self.resolved

    def over(self, image: Path, preloaded: Sequence[Path] = ()) -> str:
        """Return the overlay's lowerdir: colon-separated directories, top layer first."""
        return ":".join([*self.layers, *map(str, preloaded), str(image)])
