"""Creates the network and image that a cloud needs for its first VM, and runs a test VM.

This runs on the workstation, which has the OpenStack client and may have the image. `bob launch`
creates whatever is missing, so interrupting a deployment here is harmless.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event, Thread
from typing import TYPE_CHECKING

from bob import logs
from bob.cloud import access, defaults, guest, networks, room
from bob.cloud.connection import connected
from bob.cloud.defaults import Cloud, Size
from bob.errors import BobError, PreflightRefused, Temporary
from bob.machine.caching import Say
from bob.services.tls.endpoint import shared_address
from bob.state.cluster_records import ClusterRecords
from bob.vms import guest_ssh, launch, machines
from bob.vms.nics import Nic
from bob.vms.ssh_key import own_key
from bob.waiting import Deadline, wait_for

if TYPE_CHECKING:
    from bob.clients.ssh import Host
    from bob.state.operator_context import Context

Login = Callable[[], Mapping[str, str]]
TRIAL = "bob-trial"
PREPARE_PAUSE = 3.0  # poll interval while the cloud starts
REGISTER_SECONDS, REGISTER_PAUSE = 900.0, 3.0
STRAGGLER_SECONDS = 300.0  # after that, hosts that have not registered are not waited for
# Long enough for a running build to finish: a second build would delete its incomplete image.
IMAGE_SECONDS = defaults.HOST_SECONDS + defaults.UPLOAD_SECONDS


def prepare(context: Context, cloud: Cloud, say: Say) -> bool:
    """Wait until the cloud can run a VM; return whether guests need software checksums."""
    _await_hypervisors(cloud, context.consul().catalog.passing_nodes("compute"), say)
    _, software_checksums = ready(context, cloud, say)
    image_by_host(context, cloud, say)
    defaults.lift_quota(cloud, volumes=access.has(cloud, access.VOLUMES))
    return software_checksums


def try_one(context: Context, login: Login, say: Say) -> float:
    """Start a small VM, log in and delete it; return the elapsed seconds."""
    began = time.monotonic()
    with TemporaryDirectory() as home, connected(login()) as cloud:
        key = own_key(None, Path(home), say, agent=False)
        software_checksums = prepare(context, cloud, say)
        left = [each for each in cloud.compute.servers() if each.name == TRIAL]
        machines.remove(cloud, left)  # left by an interrupted trial
        size = Size(1, 512, 4)
        image = launch.wanted_image(cloud, "", size, say)
        network = networks.choose(cloud, ClusterRecords(context.consul()).cluster(), "")
        request = launch.LaunchRequest(
            (TRIAL,), size, (Nic(network),), key, software_checksums=software_checksums
        )
        (server,) = launch.start(cloud, request, image, launch.check(cloud, request, say))
        try:
            machine = launch.await_running(cloud, server, request, say)
            guest_ssh.await_login(launch.with_address(cloud, machine, network, say), key, say)
        finally:
            machines.remove(cloud, [server])
    return time.monotonic() - began


def _await_hypervisors(cloud: Cloud, expected: frozenset[str], say: Say) -> None:
    """Wait for a usable hypervisor, and for a limited time for all `expected` ones.

    nova-compute registers some time after it starts. One usable host is not enough: it may be an
    old one that is about to restart.
    """
    patience = Deadline(STRAGGLER_SECONDS)

    def registered() -> bool:
        rooms = [each for each in room.look(cloud) if each.largest.cores]
        missing = expected - {each.host.partition(".")[0] for each in rooms}
        return any(not each.closed for each in rooms) and (not missing or patience.passed())

    say("waiting for the hosts to register with Nova")
    what = "a host registered with Nova"
    wait_for(registered, what=what, deadline=REGISTER_SECONDS, interval=REGISTER_PAUSE)


@contextmanager
def preparing(context: Context, login: Login) -> Iterator[None]:
    """Create the image and the network in the background, as soon as their services are up.

    A failure is only logged here; `try_one` retries and reports it.
    """
    over = Event()
    work = Thread(target=_prepare, args=(context, login, over), daemon=True)
    work.start()
    try:
        yield
    finally:
        over.set()
    work.join(IMAGE_SECONDS)


def _prepare(context: Context, login: Login, over: Event) -> None:
    def say(text: str) -> None:
        logs.get().info("preparing", doing=text)

    def image(cloud: Cloud) -> None:
        image_by_host(context, cloud, say)
        defaults.ensure_image(cloud, say)

    def network(cloud: Cloud) -> None:
        ready(context, cloud, say)

    fault = logs.Fault("preparing")
    try:
        guest.ensure(say)
    except (BobError, OSError) as error:
        fault.failed(error)
    for make, needs in ((image, ("keystone", "glance")), (network, ("compute",))):
        while not over.wait(PREPARE_PAUSE):
            try:
                if all(map(context.consul().catalog.passing_nodes, needs)):
                    with connected(login()) as cloud:
                        make(cloud)
                    break
            except (BobError, OSError) as error:
                fault.failed(error)


def ready(context: Context, cloud: Cloud, say: Say) -> tuple[list[networks.Network], bool]:
    """Ensure that a VM network exists, with the address range from the inventory.

    Returns all networks, and whether guests must disable checksum offload, which the userspace
    datapath does not support.
    """
    consul = context.consul()
    hosts, cluster = networks.compute_hosts(consul), ClusterRecords(consul).cluster()
    known, vip = networks.listed(cloud), shared_address(consul)
    flat = any(each.vlan is None for each in known)
    site = None
    if (flat and cluster.free_addresses) or not (flat or cluster.vm_network):
        site = defaults.site_of(cluster, networks.router(hosts), networks.resolvers(hosts), vip)
    default = networks.default(known, cluster)
    if default is None or default.subnet is None:
        say("creating the network for VMs")
        defaults.ensure(cloud)
        if cluster.vm_network:
            networks.add(cloud, cluster.vm_network, cluster, hosts, vip)
    if site:
        defaults.ensure_network(cloud, site)
    return networks.listed(cloud), any(host["datapath"] == "netdev" for host in hosts)


def image_by_host(context: Context, cloud: Cloud, say: Say, name: str = "") -> None:
    """Build Bob's image on a host, if the cloud lacks it and this machine cannot build it."""
    name = defaults.own_image(cloud, name)
    if guest.cached(defaults.version_of(name)) or defaults.find_image(cloud, name):
        return
    try:
        guest.check()
    except PreflightRefused:
        _on_a_host(context, lambda host: defaults.ensure_image_by(cloud, host, say, name))


def _on_a_host(context: Context, work: Callable[[Host], object]) -> None:
    """Run `work` on the first reachable host. Raises `Temporary` if there is none."""
    from bob.clients.ssh import make_fleet

    inventory = context.inventory()
    fleet = make_fleet(inventory, context.folder)
    lost: list[Temporary] = []
    try:
        for host in fleet:
            try:
                host.run(":")
            except Temporary as error:
                lost.append(error)
            else:
                work(host)
                return
    finally:
        fleet.close()
    raise lost[0]
