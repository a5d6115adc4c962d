"""Nova's notifications and API documents of one VM. Times are hours after `START`."""

import json
import time
from datetime import UTC, datetime

START = int(time.time()) // 86400 * 86400 - 2 * 86400


def moment(hours):
    return datetime.fromtimestamp(START + hours * 3600, UTC).replace(tzinfo=None).isoformat()


def notification(kind, at, launched=None, cores=2):
    return {
        "message_id": f"{kind}-{at}", "event_type": f"compute.instance.{kind}.end",
        "publisher_id": "compute.n1", "timestamp": moment(at), "_context_auth_token": "s3cr3t",
        "payload": {
            "instance_id": "vm1", "display_name": 'web "1"', "tenant_id": "p1", "vcpus": cores,
            "memory_mb": 512, "root_gb": 10, "ephemeral_gb": 0, "metadata": {"key": "s3cr3t"},
            "created_at": f"{moment(0)}+00:00",
            "launched_at": moment(at if launched is None else launched),
            "terminated_at": moment(at) if kind == "delete" else "",
        },
    }  # fmt: skip


def body(*arguments, **options):
    inner = json.dumps(notification(*arguments, **options))
    return json.dumps({"oslo.version": "2.0", "oslo.message": inner}).encode()


def server(kind, at, launched=None, cores=2):
    return {
        "id": "vm1", "name": 'web "1"', "tenant_id": "p1", "created": f"{moment(0)}Z",
        "status": {"delete": "DELETED", "shelve_offload": "SHELVED_OFFLOADED"}.get(kind, "ACTIVE"),
        "updated": f"{moment(at)}Z",
        "flavor": {"vcpus": cores, "ram": 512, "disk": 10, "ephemeral": 0},
        "OS-SRV-USG:launched_at": moment(at if launched is None else launched),
        "OS-SRV-USG:terminated_at": moment(at) if kind == "delete" else None,
    }  # fmt: skip
