"""The workstation's part of a disaster recovery: its files, its inventory, and its progress."""

from __future__ import annotations

import json
import shutil
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from pathlib import Path

import yaml
from pydantic import BaseModel

from bob import paths
from bob.backups import decide, offsite, records
from bob.backups.append_only import refuses_deletes
from bob.backups.catalog import CLOUD, Backup, Catalog
from bob.backups.cloud_state import CLUSTER, DATABASE
from bob.backups.restic import Damaged
from bob.backups.store import Store
from bob.backups.target import Target
from bob.clients.consul import Consul
from bob.clients.ssh import Host, make_fleet
from bob.durations import parse_at, timestamp
from bob.errors import GuardRefused, UsageError
from bob.keys import (
    ACTIVE,
    BACKUP_INDEX,
    BACKUP_TARGETS,
    BACKUPS,
    HA_ASKED,
    HA_EVACUATIONS,
    HA_HOSTS,
    OPERATIONS,
    ROUTINES,
    STORAGE,
    STORAGE_REPORT_KEY,
    TASKS,
)
from bob.provision.host_report import CLAIM_FILE
from bob.services.specs import read_specs
from bob.state import bmc_accounts
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from bob.state.view import RECOVERY
from bob.storage import record as storage
from bob.storage import shards
from bob.storage.disks import DB_PREFIX
from bob.storage.placement import COPIES
from bob.upkeep.backup import content, sealing
from bob.waiting import wait_for
from inventory import Cluster

PROGRESS = "progress.json"
HARDWARE = ("disks", "vm_nic", "vm_nic_vlan", "bmc")


class Recovery(BaseModel):
    """The state of a disaster recovery.

    `target` is the cluster's name for the backup target. `until` is 0 for the newest data. `disks`
    maps each subject to its name and the time of the backup to restore (0 if there is none).
    """

    backup: Backup
    target: str
    until: float
    done: list[str] = []
    disks: dict[str, tuple[str, float]] = {}

    def subjects(self, names: Sequence[str]) -> list[str]:
        """Resolve names or ids to subject ids, keeping their order. Raises `UsageError`."""
        found = []
        for name in names:
            if not (ids := [each for each, disk in self.disks.items() if name in (each, disk[0])]):
                raise UsageError(
                    f"the backup has no VM, volume or image {name!r}",
                    cure="Run the command without --skip and --first to see the list.",
                )
            found += ids
        return found

    @property
    def directory(self) -> Path:
        """The working directory, which holds the downloaded parts of the backup."""
        return _directory(self.backup)

    def once(self, phase: str, work: Callable[[], object]) -> None:
        """Run `work` and record the phase as done, unless an earlier run completed it."""
        if phase not in self.done:
            work()
            self.done.append(phase)
            paths.write_private(self.directory / PROGRESS, self.model_dump_json().encode())

    def former(self, key: str) -> Cluster:
        """Return the inventory stored in the backup."""
        with (self.directory / CLUSTER).open("rb") as sealed, content.private_temporary() as plain:
            sealing.unseal(sealed, plain, CLUSTER, key.encode())
            return content.inventory(plain, CLUSTER)

    def close(self) -> None:
        """Delete the working directory, which contains the unencrypted database backup."""
        shutil.rmtree(self.directory)


def _directory(backup: Backup) -> Path:
    return paths.state_dir() / f"recovery-{backup.name}"


def download(target: Target, at: str) -> tuple[Target, Recovery]:
    """Download the cloud's state, or resume the recovery in progress."""
    with offsite.opened(target) as whole:
        catalog = Catalog()
        catalog.history.update((each[0].subject, each) for each in whole.index.histories())
        found = _begin(whole.first, catalog, at)
        return whole.first.repository.pinned(), found


def _begin(store: Store, catalog: Catalog, at: str) -> Recovery:
    """Start or resume a recovery. `store` is the first repository; `catalog` covers them all."""
    clouds = [each for each in catalog.backups if each.kind == CLOUD]
    if not clouds:
        raise UsageError("the target has no backup of a whole cloud", cure="Check its URL.")
    zone = ""
    with suppress(Damaged):
        zone = store.description(clouds[-1]).get("zone", "")
    backup = decide.choose(clouds, clouds[0].subject, at, time.time(), zone)
    if noted := paths.read_private(_directory(backup) / PROGRESS):
        begun = Recovery.model_validate_json(noted)
        if begun.backup.id != backup.id:
            raise UsageError(
                f"a recovery to {timestamp(begun.backup.time)} is unfinished",
                cure=f"Continue it with --at {begun.backup.id}, or reinstall the hosts and "
                f"delete {begun.directory}.",
            )
        return _with_disks(store, catalog, begun)
    for part in (each for each in backup.parts if each.source in (CLUSTER, DATABASE)):
        with (paths.private_folder(_directory(backup)) / part.source).open("wb") as sink:
            store.fetch(part, sink)
    until = limit(catalog, backup, at, time.time(), zone)
    return _with_disks(store, catalog, Recovery(backup=backup, target="", until=until))


def limit(catalog: Catalog, cloud: Backup, at: str, now: float, zone: str = "") -> float:
    """Return the cutoff time for disks, or 0 for none. A backup id means the end of its run."""
    if at != cloud.id:
        return parse_at(at, now, zone) if at else 0.0
    taken = (b for known in catalog.history.values() for b in decide.in_run(known, cloud))
    return max(each.time for each in (cloud, *taken))


def _with_disks(store: Store, catalog: Catalog, state: Recovery) -> Recovery:
    described, history, disks = store.description(state.backup), catalog.history, {}
    for subject, name in described["subjects"].items():
        known = decide.for_recovery(history.get(subject, ()), state.backup, state.until)
        disks[subject] = name, known[0].time if known else 0.0
    return state.model_copy(update={"target": described["target"], "disks": disks})


def refuse_living(cluster: Cluster) -> None:
    """Refuse if any host still belongs to a cluster: a recovery would roll a live cloud back."""

    def claim(host: Host) -> None:
        if host.run(f"cat {CLAIM_FILE} 2>/dev/null || true", timeout=60.0).stdout.strip():
            claimed.append(host.name)

    claimed: list[str] = []
    with tempfile.TemporaryDirectory() as pins, closing(make_fleet(cluster, Path(pins))) as fleet:
        fleet.each(claim)
    if claimed:
        raise GuardRefused(
            f"{', '.join(sorted(claimed))} still belong to a cluster",
            cure="A recovery needs freshly installed hosts. For one VM: bob vm restore",
        )


def inventory_text(former: Cluster, key: Path | None) -> str:
    """Render the old inventory for new hardware.

    Uses any empty disks instead of device paths, and drops BMCs and the old workstation's settings.
    """
    found = former.model_dump(mode="json", by_alias=True, exclude_defaults=True)
    found.pop("toolchain", None)
    found["ssh"] = {"user": former.ssh.user, "port": former.ssh.port}
    found["ssh"] |= {"key": str(key.absolute())} if key else {}
    for node in found["nodes"]:
        node.pop("bmc", None)
        if disks := node.get("disks"):
            node["disks"] = [e for e in disks if not e.startswith(("/", DB_PREFIX))] or ["empty"]
    return yaml.safe_dump(found, sort_keys=False)


def check_inventory(new: Cluster, former: Cluster, file: Path) -> None:
    """Refuse an inventory whose cluster name, hosts or addresses differ from the backup.

    Certificates, Consul, Nova and Neutron all identify hosts by name and address.
    """

    def identity(cluster: Cluster) -> object:
        return cluster.name, {node.name: dict(node.addresses) for node in cluster.nodes}

    if identity(new) != identity(former):
        raise UsageError(
            f"{file} differs from the backup in the cluster's name, its hosts or their addresses",
            cure="Give a new file name with -f, and Bob writes the backup's inventory there. For "
            "other hosts, build a new cloud and use bob backups import.",
        )


def adapt(consul: Consul, name: str, target: Target) -> None:
    """Clear the restored Consul of state that died with the old hosts, such as fencing.

    Ceph keeps its fsid and keys, because Glance, Cinder and Nova have stored them.
    """
    cluster = ClusterRecords(consul)
    _run_only(consul)
    if entry := consul.kv.get(storage.RECORD):
        old = storage.Storage.model_validate(entry.json() | {"osds": {}})
        few = {"copies": 1, "min_copies": 1} if old.copies < COPIES else {}
        kept = {key: getattr(old, key) for key in ("pools", "services", "window", "window_zone")}
        empty = storage.Storage(fsid=old.fsid, classes=old.classes, **kept).model_copy(update=few)
        cluster.put(storage.RECORD, empty.model_dump_json())
        cluster.delete_tree(STORAGE + shards.DIRECTORY)
    for prefix in (OPERATIONS, ACTIVE, TASKS, BACKUPS, HA_HOSTS, HA_EVACUATIONS, HA_ASKED):
        cluster.delete_tree(prefix)
    cluster.put(STORAGE_REPORT_KEY, None)
    cluster.put(BACKUP_TARGETS + name, target.model_dump_json())
    for other, status in records.read_all(consul).items():
        if status.url == target.url and other != name:  # a copy takes the place of its source
            cluster.delete_tree(f"{BACKUP_INDEX}{other}/")
            cluster.put(BACKUP_TARGETS + other, None)
            cluster.put(ROUTINES + records.scope(other), None)
    records.update(cluster, name, url=target.url, append_only=refuses_deletes(target))


def replace_hardware(consul: Consul, new: Cluster) -> None:
    """Record the new hosts' disks, NICs and BMCs in place of those in the backup."""

    def replaced(old: Cluster) -> Cluster:
        nodes = tuple(
            node.model_copy(update={key: getattr(new.node(node.name), key) for key in HARDWARE})
            for node in old.nodes
        )
        return old.model_copy(update={"nodes": nodes})

    cluster = ClusterRecords(consul)
    cluster.change_cluster(replaced)
    accounts = bmc_accounts.wanted(new.nodes, bmc_accounts.known(consul)) if new.compute_ha else {}
    bmc_accounts.replace(cluster, accounts)


def _run_only(consul: Consul, *services: str) -> None:
    stopped = sorted(read_specs(consul).keys() - {*services})
    consul.kv.put(ROUTINES + RECOVERY, json.dumps({"stopped": stopped}))


def stop_services(context: Context) -> None:
    """Stop the Nomad jobs of all services.

    Without their images and data they would crash-loop for hours and slow down the restore.
    """
    for name in read_specs(context.consul()):
        if context.nomad().jobs.get(name):
            context.nomad().jobs.deregister(name)


def start_services(context: Context, *services: str) -> None:
    """Let only `services` run, and wait until the robot has registered those that exist."""
    _run_only(context.management(), *services)
    wanted, jobs = read_specs(context.consul()).keys() & {*services}, context.nomad().jobs
    wait_for(
        lambda: all(job and not job["Stop"] for job in map(jobs.get, wanted)),
        what=f"the start of {', '.join(wanted)}",
        deadline=600.0,
        interval=2.0,
    )
