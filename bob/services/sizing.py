"""Parameter defaults scaled to the smallest host, since a service may run on any host."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import asdict, dataclass
from typing import Any

from bob.clients.nomad import Nomad
from bob.services.catalogue import Service
from inventory import Cluster

GIB = 1024
# Hosts report a little less than is installed.
SMALL_CPUS, SMALL_MEMORY = 4, 30 * GIB
MAX_WORKERS = 8
CPUS_PER_WORKER, MEMORY_PER_WORKER = 4, 30 * GIB
WORKER_MEMORY = 1536  # MiB for one more worker of every service
BASE_MEMORY = 4608  # MiB for the system and one worker of every service
CONNECTIONS_PER_WORKER = 500


@dataclass(frozen=True)
class HostSize:
    """A host's CPU count and memory in MiB. Zeros stand for a cluster declared as small."""

    cpus: int = 0
    memory: int = 0

    @classmethod
    def of(cls, params: Mapping[str, Any]) -> HostSize | None:
        """Read the size from an operation's parameters, if present."""
        return cls(**params["size"]) if params.get("size") else None

    def params(self) -> dict[str, int]:
        """Serialize the size for an operation's parameters."""
        return asdict(self)

    def __str__(self) -> str:
        if not self.cpus:
            return "a small cluster (`size: small` in the inventory)"
        return f"the smallest host ({self.cpus} CPUs, {self.memory / GIB:.0f} GiB)"


def smallest(sizes: Iterable[tuple[int, int]]) -> HostSize:
    """Return the minimum CPU count and minimum memory of these hosts."""
    known = [each for each in sizes if all(each)]
    return HostSize(*map(min, zip(*known, strict=True))) if known else HostSize()


def host_size(
    cluster: Callable[[], Cluster], nomad: Nomad, services: Iterable[Service]
) -> HostSize | None:
    """Return the size to derive defaults from, or None if no service has sized parameters."""
    if not any(each.sized for service in services for each in service.parameters.values()):
        return None
    return HostSize() if cluster().size == "small" else smallest(nomad.state.capacities())


def derived(size: HostSize) -> dict[str, int]:
    """Compute the values that a parameter's `sized` can refer to; empty for small hosts."""
    if size.cpus < SMALL_CPUS or size.memory < SMALL_MEMORY:
        return {}
    fit = min(size.cpus // CPUS_PER_WORKER, size.memory // MEMORY_PER_WORKER)
    workers = min(max(fit, 2), MAX_WORKERS)
    gib = round(size.memory / GIB / 8) * 8
    pool, queue = min(gib * 16, 8 * GIB), min(gib * 16, 4 * GIB)
    return {
        "workers": workers,
        "connections": CONNECTIONS_PER_WORKER * (workers + 1),
        "buffer_pool": pool,
        "write_cache": GIB,
        "queue_memory": queue,
        "reserved_memory": BASE_MEMORY + WORKER_MEMORY * (workers - 1) + pool + queue,
    }


def defaults_for(service: Service, size: HostSize) -> dict[str, int]:
    """Return the service's parameter defaults that are raised on hosts of this size."""
    values, found = derived(size), {}
    for name, parameter in service.parameters.items():
        if parameter.sized in values and isinstance(parameter.default, int):
            value = values[parameter.sized or ""]
            value = min(value, int(parameter.maximum or value))
            if value > parameter.default:
                found[name] = value
    return found
