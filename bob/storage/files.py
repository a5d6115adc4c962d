"""Generate a host's Ceph files, except the daemons' own data. Pure functions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from bob.clients.ceph import ADMIN
from bob.provision.agents import UNIT_DIR
from bob.provision.rendering import NodeFile
from bob.provision.wiping import blockdev_script
from bob.storage.placement import COPIES, HOST, RACK
from bob.storage.record import Storage
from computeha import ceph as compute_ha
from inventory import Cluster, NetworkName, Node

CONFIG, SETTINGS = "/etc/ceph/ceph.conf", "/etc/default/ceph"
KEYRINGS = {ADMIN: "/etc/ceph/ceph.client.admin.keyring", compute_ha.USER: compute_ha.KEYRING}
"""The keyrings on servers: one for operators, one for blocklisting failed hosts."""
USER = "ceph"
DAEMONS = ("mon", "mgr", "osd")
DROP_IN = "ceph"
"""The name of Bob's drop-ins for the packaged systemd units."""

LEAST_CACHE, MOST_CACHE = 64 * 2**20, 3 * 2**30
PART_FOR_STORAGE = 0.25  # of a host's memory
BESIDE_CACHE = 2**30  # approximate memory that an OSD needs on top of its cache

RBD = "profile rbd"


def rbd_mon_caps(*pools: str) -> str:
    """Return the monitor caps of a user who writes to these pools.

    The OSD caps already allow snapshots there. But a request that a monitor forwards again after an
    election carries only these caps, and would fail with EPERM.
    """
    snapshots = "allow command 'osd pool op unmanaged-snap' with poolname="
    return ", ".join((RBD, *(snapshots + each for each in pools)))


def nova_caps(*tiers: str) -> Mapping[str, str]:
    """Return the caps of Nova's user, given the pools of the tiers."""
    pools = "vms", "volumes", "images", *tiers
    osd = ", ".join(f"{RBD} pool={each}" for each in pools)
    return {"mon": rbd_mon_caps(*pools), "osd": osd, "mgr": f"{RBD} pool=vms"}


CAPS: Mapping[str, Mapping[str, str]] = {
    "mon.": {"mon": "allow *"},
    ADMIN: {"mon": "allow *", "osd": "allow *", "mds": "allow *", "mgr": "allow *"},
    "client.glance": {
        "mon": rbd_mon_caps("images"),
        "osd": f"{RBD} pool=images",
        "mgr": f"{RBD} pool=images",
    },
    "client.cinder": {
        "mon": RBD,
        "osd": f"{RBD} pool=volumes, {RBD} pool=vms, profile rbd-read-only pool=images",
        "mgr": f"{RBD} pool=volumes, {RBD} pool=vms",
    },
    "client.nova": nova_caps(),
    compute_ha.USER: compute_ha.CAPS,
}
"""The CephX capabilities of each entity. Service users are limited to the pools they need."""
CLIENTS = {"glance": "client.glance", "cinder": "client.nova", "compute": "client.nova"}
"""The Ceph user of each service.

Cinder shares Nova's user: VMs attach volumes as Cinder's user, and compute hosts have only one key.
"""
CLIENT_ITEM = "ceph"
"""The name of the item through which a service receives its `client_config`."""
MANAGER_CAPS = {"mon": "allow profile mgr", "osd": "allow *", "mds": "allow *"}
OSD_CAPS = {"mon": "allow profile osd", "mgr": "allow profile osd", "osd": "allow *"}

TUNED = {
    "global": {
        "osd_heartbeat_grace": 5,
        "mon_warn_on_slow_ping_time": 2000,
        # Otherwise a client of a dead host's monitor stalls for 30 s.
        "mon_client_ping_interval": 1,
        "mon_client_ping_timeout": 4,
    },
    # The parent of such a clone can be deleted: see trash.py.
    "client": {"rbd_default_clone_format": 2},
    "osd": {
        "osd_heartbeat_interval": 1,
        "osd_mon_report_interval": 1,  # how often OSDs report failed peers to the monitors
        # After a power cut, an RBD image stays locked until its former client's watch expires.
        "osd_client_watch_timeout": 15,
    },
    "mon": {
        "mon_osd_adjust_heartbeat_grace": False,
        # A lone failure report about a busy OSD counts as a slow op until it is this old.
        "osd_heartbeat_stale": 60,
        "mon_lease": 2,
        "mon_election_timeout": 2,
    },
}
"""Settings that detect a dead host in seconds instead of half a minute.

I/O to the host's OSDs blocks for that long. The monitors store these settings, so they can be
changed at runtime.
"""

ENCRYPTED = ("ms_cluster_mode", "ms_service_mode", "ms_client_mode")

UNUSED_MODULES = (
    "alerts", "diskprediction_local", "influx", "insights", "iostat", "localpool", "mirroring",
    "nfs", "osd_perf_query", "osd_support", "restful", "selftest", "snap_schedule", "stats",
    "telegraf", "test_orchestrator", "zabbix",
)  # fmt: skip

# Debian's OSD is not built against tcmalloc, and needs twice the memory with glibc's allocator.
# Daemons use their PID as the nonce by default, so a restarted daemon with the same PID would still
# be blocklisted.
_ENVIRONMENT = """\
# Written by Bob; changes are lost.
LD_PRELOAD=libtcmalloc.so.4
CEPH_USE_RANDOM_NONCE=1
"""
# A preloaded tcmalloc keeps what a daemon frees, so its memory rises with every new peak of load.
# Releasing it halves an OSD, but large writes then take more CPU: only small hosts do it.
_RELEASE_MEMORY = """\
TCMALLOC_AGGRESSIVE_DECOMMIT=true
TCMALLOC_MAX_TOTAL_THREAD_CACHE_BYTES=8388608
"""
_UNIT = """\
# Written by Bob; changes are lost.
[Unit]
# A daemon that finds no others yet is tried again for ever.
StartLimitIntervalSec=0
[Service]
RestartSec=2
"""
_PYTHON = "/etc/ceph"  # readable by the managers, which do not run as root
_OWN_PYTHON = f"Environment=PYTHONPATH={_PYTHON}\n"
# A manager loads each module in its own subinterpreter, and all modules import bcrypt, which only
# the dashboard's passwords need. Debian 13's bcrypt refuses to load there, so without this shim no
# module would run.
_BCRYPT = f"""\
# Written by Bob; changes are lost. Ceph's managers can do without the real one.
import sys
from importlib import machinery, util

own = sys.modules[__name__]
found = machinery.PathFinder.find_spec(__name__, [p for p in sys.path if p != {_PYTHON!r}])
if found:
    sys.modules[__name__] = util.module_from_spec(found)
    try:
        found.loader.exec_module(sys.modules[__name__])
    except ImportError:
        sys.modules[__name__] = own
"""
BLOCKDEV = "/etc/ceph/bob-blockdev.py"
# Device names may change at each boot. `bob.storage.restarts` handles restarts beyond the limit.
_OSD_UNIT = f"""\
# Written by Bob; changes are lost.
[Unit]
StartLimitIntervalSec=30min
StartLimitBurst=5
[Service]
RestartSec=2
ExecStartPre=/usr/bin/python3 -I {BLOCKDEV} link /var/lib/ceph/osd/ceph-%i
"""


def storage_network(cluster: Cluster) -> NetworkName:
    """Return the network that Ceph uses: storage if the cluster has it, otherwise mgmt."""
    network = NetworkName.STORAGE
    return network if network in cluster.networks else NetworkName.MGMT


def address(cluster: Cluster, node: str) -> str:
    """Return the address on which a host's Ceph daemons listen."""
    return str(cluster.node(node).addresses[storage_network(cluster)])


def files_of(
    storage: Storage, cluster: Cluster, node: str, keys: Mapping[str, str]
) -> tuple[NodeFile, ...]:
    """Return a host's Ceph files. `keys` holds the keys for `KEYRINGS`, on servers only."""
    units = (
        NodeFile(
            f"{UNIT_DIR}/ceph-{kind}@.service.d/{DROP_IN}.conf",
            {"osd": _OSD_UNIT, "mgr": _UNIT + _OWN_PYTHON}.get(kind, _UNIT).encode(),
        )
        for kind in DAEMONS
    )
    own = (
        NodeFile(KEYRINGS[user], keyring({user: key}).encode(), 0o600) for user, key in keys.items()
    )
    environment = _ENVIRONMENT + (_RELEASE_MEMORY if _is_small(storage, node) else "")
    return (
        NodeFile(CONFIG, config(storage, cluster, cluster.node(node)).encode()),
        NodeFile(SETTINGS, environment.encode()),
        NodeFile(f"{_PYTHON}/bcrypt.py", _BCRYPT.encode()),
        NodeFile(BLOCKDEV, blockdev_script().encode()),
        *units,
        *own,
    )


def config(storage: Storage, cluster: Cluster, node: Node) -> str:
    """Render a host's ceph.conf."""
    host = storage.hosts.get(node.name)
    emulated = host is not None and host.emulated
    everywhere: dict[str, Any] = {
        "fsid": storage.fsid,
        "mon_host": storage.mon_host,
        "public_network": cluster.networks[storage_network(cluster)].cidr,
        "public_addr": address(cluster, node.name),
        "auth_allow_insecure_global_id_reclaim": "false",
        "osd_pool_default_size": COPIES,
        "osd_pool_default_min_size": COPIES - 1,
        # For the default CRUSH rule, which the managers' own pool uses.
        **({"osd_crush_chooseleaf_type": 0} if storage.copies < COPIES else {}),
        "osd_pool_default_pg_autoscale_mode": "off",
        "mon_max_pg_per_osd": 500,
        "log_to_file": "false",
        "log_to_stderr": "true",
        "mon_cluster_log_to_file": "false",
        "debug_ms": "0/0",
        # A connection is encrypted if either end requires it.
        **(dict.fromkeys(ENCRYPTED, "secure") if host and host.aes else {}),
    }
    mon: dict[str, Any] = {
        "mon_memory_target": 268435456,
        **({"mon_data_avail_warn": 10} if emulated else {}),
    }
    mgr: dict[str, Any] = {
        "mgr_initial_modules": "",
        "mgr_disabled_modules": ",".join(UNUSED_MODULES),
    }
    osd: dict[str, Any] = {
        "crush_location": f"root=default {RACK}={rack(node.zone)} {HOST}={node.name}",
        "bluestore_cache_autotune": "false",  # requires a build with tcmalloc
        "bluestore_cache_size": _osd_cache(storage, node.name),
    }
    if _is_small(storage, node.name):
        # Autotuning never gives a monitor less than 128 MiB of cache, which fills over hours.
        mon |= {
            "mon_memory_autotune": "false",
            "rocksdb_cache_size": 16777216,
            "mon_rocksdb_options": "write_buffer_size=8388608,compression=kNoCompression,"
            "level_compaction_dynamic_level_bytes=true",
        }
        osd |= {
            "bluestore_rocksdb_options_annex": "write_buffer_size=16777216,"
            f"max_total_wal_size={(16 if emulated else 64) * 2**20}",  # bounds the memtables
            "osd_min_pg_log_entries": 100,
            "osd_max_pg_log_entries": 500,
        }
    parts = {"global": everywhere, "mon": mon, "mgr": mgr, "osd": osd}
    return "# Written by Bob; changes are lost.\n" + ini(parts)


def _osd_cache(storage: Storage, node: str) -> int:
    host = storage.hosts.get(node)
    if host is None or host.emulated:
        return LEAST_CACHE
    return cache_bytes(host.memory, len(storage.disks_of(node)))


def _is_small(storage: Storage, node: str) -> bool:
    return _osd_cache(storage, node) == LEAST_CACHE


def client_config(storage: Storage, key: str) -> str:
    """Render a service's minimal ceph.conf, with its key. The monitors supply the rest."""
    return ini({"global": {"fsid": storage.fsid, "mon_host": storage.mon_host, "key": key}})


def rack(zone: str) -> str:
    """Return a zone's CRUSH bucket name, which cannot collide with a host name."""
    return f"{zone}.zone"


def cache_bytes(memory: int, disks: int) -> int:
    """Return the cache size per OSD for a host with `memory` bytes and `disks` OSDs."""
    share = int(memory * PART_FOR_STORAGE / max(disks, 1)) - BESIDE_CACHE
    return min(max(share, LEAST_CACHE), MOST_CACHE)


def ini(parts: Mapping[str, Mapping[str, Any]]) -> str:
    """Render settings in Ceph's INI format."""

    def word(value: Any) -> str:
        return str(value).lower() if isinstance(value, bool) else str(value)

    return "".join(
        f"[{part}]\n" + "".join(f"{name} = {word(value)}\n" for name, value in settings.items())
        for part, settings in parts.items()
    )


def users(mgrs: Iterable[str]) -> tuple[str, ...]:
    """Return the Ceph entities that get a key at bootstrap."""
    return (*CAPS, *(f"mgr.{name}" for name in mgrs))


def keyring(keys: Mapping[str, str], rights: bool = False) -> str:
    """Render a Ceph keyring. `rights` adds each entity's capabilities, for the monitors."""
    lines: list[str] = []
    for entity, key in keys.items():
        lines += [f"[{entity}]", f"key = {key}"]
        daemon = OSD_CAPS if entity.startswith("osd.") else MANAGER_CAPS
        caps = CAPS.get(entity, daemon) if rights else {}
        lines += [f'caps {service} = "{words}"' for service, words in caps.items()]
    return "\n".join((*lines, ""))
