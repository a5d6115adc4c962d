"""The support bundle: the cluster's state and logs in a tar archive, without secrets."""

from __future__ import annotations

import io
import json
import tarfile
import time
from collections.abc import Iterator
from pathlib import Path

from bob import keys, version
from bob.clients.ssh import Fleet
from bob.errors import BobError
from bob.state.operator_context import SECRETS_FILE, Context
from bob.support.journals import Journals
from bob.support.redaction import Redactor
from bob.upkeep.diagnosis import diagnose
from healthcheck.doctor.sense import sense
from sidecars.runtime.files import replacing

LOG_LINES = 20_000
# Configurations and catalogues are excluded: custom templates may contain secrets.
RECORDS = (
    keys.CLUSTER_KEY,
    keys.NODES,
    keys.SERVICES,
    keys.RELEASE_KEY,
    keys.OPERATIONS,
    keys.HISTORY,
    keys.STORAGE,
    keys.BACKUPS,
    keys.GALERA,
    keys.HEALTH,
    keys.HA_KEYS,
    keys.ALERT_MESSAGES,
    keys.MONITORING_PROGRESS,
    keys.INCIDENTS,
)
COMMANDS = (
    "uname -a",
    "cat /etc/debian_version",
    "uptime",
    "free -m",
    "df -hl -x tmpfs -x overlay",
    "ip -brief address",
    "ip route",
    "systemctl --failed --no-pager",
    "ps -eo pid,pcpu,rss,etime,comm --sort=-pcpu",
    "dpkg-query -W",
)


def write(context: Context, fleet: Fleet, path: Path, since: float) -> list[str]:
    """Write the archive with mode 0600, and return what could not be collected."""
    missing: list[str] = []
    with replacing(path, 0o600) as file, tarfile.open(fileobj=file, mode="w:gz") as archive:
        redact = Redactor(_secrets(context, missing))
        for name, text in _files(context, fleet, since, missing):
            content = redact(text).encode(errors="replace")
            member = tarfile.TarInfo(f"report/{name}")
            member.size, member.mtime = len(content), int(time.time())
            archive.addfile(member, io.BytesIO(content))
    return missing


def _secrets(context: Context, missing: list[str]) -> Iterator[str]:
    yield (context.folder / SECRETS_FILE).read_text()
    try:
        for entry in context.management().kv.list(keys.SECRETS):
            if not entry.key.startswith(keys.PAYLOADS):
                yield entry.value.decode(errors="replace")
        nomad = context.nomad()
        for each in nomad.http.request("GET", "/v1/vars").json():
            if variable := nomad.variables.get(each["Path"]):
                yield from variable.items.values()
    except BobError as error:
        missing.append(f"the services' secrets were redacted by pattern only: {error}")


def _files(
    context: Context, fleet: Fleet, since: float, missing: list[str]
) -> Iterator[tuple[str, str]]:
    seen, consul = sense(context), context.consul()
    yield "status.json", json.dumps(seen.status.as_json(), indent=2)
    yield "doctor.json", json.dumps(diagnose(seen, consul).as_json(), indent=2)
    try:
        records = {e.key: _record(e.value) for prefix in RECORDS for e in consul.kv.list(prefix)}
        yield "consul.json", json.dumps(records, indent=2)
    except BobError as error:
        missing.append(f"Consul: {error}")
    script = "".join(f"echo '$ {each}'; timeout 5 {each} </dev/null 2>&1\n" for each in COMMANDS)
    systems, errors = fleet.attempt(lambda host: host.run(script, check=False).stdout)
    for node, text in systems.items():
        entries, failed = Journals(fleet, [node], since=since).read(LOG_LINES)
        errors |= failed
        yield f"{node}/system.txt", text
        yield f"{node}/journal.log", "".join(f"{entry}\n" for entry in entries)
    missing += map(str, errors.values())
    yield "about.txt", "\n".join((f"Bob {version.full()}", *missing, ""))


def _record(value: bytes) -> object:
    """Decode a KV value, dropping operation parameters, which may contain custom templates."""
    try:
        record = json.loads(value)
    except ValueError:
        return None
    return (
        {k: v for k, v in record.items() if k != "params"} if isinstance(record, dict) else record
    )
