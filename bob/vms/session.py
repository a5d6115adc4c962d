"""A login to the cloud: the operator's, or a project member's."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from keystoneauth1.exceptions import ClientException

from bob.clients.openstack import Json, Query
from bob.cloud import networks, room
from bob.cloud.connection import in_project, token_of, warm_up
from bob.cloud.defaults import Cloud, Size
from bob.cloud.networks import Network
from bob.machine.caching import Say
from bob.state.cluster_records import ClusterRecords
from bob.vms import first_use, launch, listing, machines
from bob.vms.machines import Machine

if TYPE_CHECKING:
    from bob.state.operator_context import Context


@dataclass(frozen=True)
class Session:
    """A cloud login. A member has no `context`, and cannot tell if the cloud is `on_ceph`."""

    cloud: Cloud
    context: Context | None
    say: Say
    warn: Say
    on_ceph: bool = False

    def networks(self, names: Sequence[str]) -> tuple[list[Network], bool]:
        """Return the named or default networks, and whether guests need software checksums."""
        warm_up(self.cloud)
        if self.context is None:
            known, checksums = networks.of_project(self.cloud)
            return [networks.named(known, name) for name in names or [""]], checksums
        known, checksums = first_use.ready(self.context, self.cloud, self.say)
        default = networks.default(known, ClusterRecords(self.context.consul()).cluster())
        known.sort(key=lambda each: each != default)
        return [networks.named(known, name) for name in names or [""]], checksums

    def image(self, name: str, size: Size) -> Any:
        """Find an image as `launch.wanted_image` does. Bob's own is built at its first use."""
        if self.context and launch.is_own_image(name):
            first_use.image_by_host(self.context, self.cloud, self.say, name)
        return launch.wanted_image(self.cloud, name, size, self.say)

    def free_names(self, name: str, count: int = 1) -> tuple[str, ...]:
        """Return `count` unused VM names; see `launch.free_names`."""
        taken = {each.name for each in machines.servers(self.cloud, details=False)}
        return launch.free_names(name, count, taken)

    @contextmanager
    def as_owner(self, server: Any) -> Iterator[Session]:
        """Yield a session in the VM's project, which must own what an admin creates for it."""
        with in_project(self.cloud, server.project_id) as cloud:
            yield replace(self, cloud=cloud)

    def create(self, request: launch.LaunchRequest, image: Any, flavor: Any) -> list[Machine]:
        """Launch VMs from temporary images and wait until they run; delete all on failure."""
        started: list[Any] = []
        try:
            started.extend(launch.start(self.cloud, request, image, flavor))
            made = [launch.await_running(self.cloud, each, request, self.say) for each in started]
        except BaseException:
            machines.remove(self.cloud, started)
            raise
        return [launch.await_floating_ip(self.cloud, each, request) for each in made]


def reader(cloud: Cloud) -> listing.Reader:
    """Return a reader of VMs whose requests are retried like those of the client."""

    def get(url: str, query: Query) -> Json:
        try:
            return dict(cloud.session.get(url, params=query, headers={**listing.HEADERS}).json())
        except ClientException as error:
            raise room.explain(error) from error

    return listing.Reader(token_of(cloud), get)
