"""Each project's account at the gateway: its usage, its quota and its removal.

The leader uses `radosgw-admin`, so the gateway needs no admin API.
"""

from __future__ import annotations

import json
from collections import defaultdict
from dataclasses import asdict, dataclass, field
from typing import Any

from bob import units
from bob.clients.consul import Consul
from bob.errors import DeadlinePassed, Temporary
from bob.keys import S3_QUOTAS, S3_USAGE
from bob.machine.programs import attempt
from bob.project_services.s3.buckets import Bucket
from bob.services.catalogue import own_catalogue
from bob.services.configuration.store import newest
from bob.state.cluster_records import ClusterRecords
from bob.storage.optional import GATEWAY
from healthcheck.findings import Finding, Level

SECONDS, FULL = 120.0, 0.95


@dataclass(frozen=True)
class Account:
    """A project's buckets, and the `quota` that the gateway enforces, in bytes; -1 is none."""

    quota: int
    buckets: list[Bucket] = field(default_factory=list)

    @property
    def is_full(self) -> bool:
        return 0 <= FULL * self.quota < sum(each.size for each in self.buckets)

    def finding(self, project: str) -> Finding:
        """Describe that it is full."""
        what = f"its buckets fill its quota of {units.binary(self.quota)}"
        cure = "Delete objects, or raise it: bob storage quota s3 SIZE --project NAME"
        return Finding(Level.WARNING, f"S3 of {project!r}", what, cure)


def _admin(*words: str) -> Any:
    try:
        ended = attempt("radosgw-admin", "--log-to-stderr=false", *words, seconds=SECONDS)
    except DeadlinePassed as error:
        raise Temporary(error.message) from error
    if ended.code:
        raise Temporary(f"radosgw-admin {words[0]}: {ended.errors.strip()[-200:]}")
    return json.loads(ended.output or "null")


def _user(project: str) -> str:
    return f"{project}${project}"


def read(consul: Consul, project: str = "") -> dict[str, Account]:
    """Return one or all accounts by project, as of the last `sync`."""
    found = {e.key.removeprefix(S3_USAGE): e.json() for e in consul.kv.list(S3_USAGE + project)}
    return {k: Account(e["quota"], [Bucket(**b) for b in e["buckets"]]) for k, e in found.items()}


def quota(consul: Consul, project: str) -> int:
    """Return a project's quota in GiB; -1 is none."""
    if own := consul.kv.get(S3_QUOTAS + project):
        return int(own.value)
    default = own_catalogue().service(GATEWAY).parameters["quota"].default
    return int(newest(consul, GATEWAY).values.get("quota", str(default)))


def sync(consul: Consul, store: ClusterRecords) -> dict[str, Account]:
    """Apply the quotas and publish the usage. Raises `BobError`."""
    old, buckets, found = read(consul), defaultdict[str, list[Bucket]](list), {}
    for each in _admin("bucket", "stats"):
        if each["owner"] == _user(project := each["tenant"]):
            usage = each["usage"].get("rgw.main", {})
            size = usage.get("size_actual", 0)
            buckets[project].append(Bucket(each["bucket"], usage.get("num_objects", 0), size))
    for project, own in buckets.items():
        limit = max(quota(consul, project) * units.GIB, -1)
        if project not in old or old[project].quota != limit:
            _admin(
                "quota",
                "enable",
                "--quota-scope=user",
                f"--uid={_user(project)}",
                f"--max-size={limit}",
            )
        found[project] = Account(limit, sorted(own, key=lambda each: each.name))
        store.put(S3_USAGE + project, json.dumps(asdict(found[project]), ensure_ascii=False))
    for project in old.keys() - found.keys():
        store.put(S3_USAGE + project, None)
    return found


def remove(store: ClusterRecords, project: str) -> None:
    """Delete a project's buckets with their objects. After `Temporary`, a retry resumes."""
    if _user(project) in _admin("user", "list"):
        _admin("user", "rm", "--purge-data", f"--uid={_user(project)}")
    for prefix in (S3_USAGE, S3_QUOTAS):
        store.put(prefix + project, None)
