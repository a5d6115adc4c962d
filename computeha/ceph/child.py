"""Changes Ceph's blocklist and verifies that every placement group enforces it.

Runs under the host's Python and imports nothing from Bob. Reads one JSON object: `config`,
`keyring`, `user`, `namespace`, the addresses to `block` for `seconds`, those to `free`, those whose
OSDs to mark `down`, and how long to `wait` for a response. Writes one: the `addresses` on the
blocklist, those that Ceph agreed to block (`told`), and whether they are `refused` everywhere.

Placement groups learn of a new OSD map one by one, and none responds to a client whose map is newer
than its own. So we stat an object in each of them: once all have responded, a client blocklisted
before that can no longer write to any.
"""

from __future__ import annotations

import json
import os
import sys
import time
from typing import Any

MASK = 0xFFFFFFFF
GOLDEN = 0x9E3779B9
WHOLE = ":0/0"  # suffix of an entry that covers all clients at an address
SHIFTS = ((13, 8, 13), (12, 16, 5), (3, 10, 15))


def main() -> None:
    """Execute the request on stdin. Exit with code 3 if Ceph does not respond."""
    import rados  # from the host's packages

    asked = json.load(sys.stdin)
    seconds = str(asked["wait"])
    settings = {
        "keyring": asked["keyring"],
        "rados_mon_op_timeout": seconds,
        "rados_osd_op_timeout": seconds,
        "log_to_stderr": "false",
        "log_to_file": "false",
    }
    try:
        cluster = rados.Rados(conffile=asked["config"], name=asked["user"], conf=settings)
        cluster.connect(timeout=asked["wait"])
        answer = carry_out(cluster, asked)
    except (rados.Error, OSError) as error:
        sys.stderr.write(f"{error}\n")
        sys.stderr.flush()
        os._exit(3)
    json.dump(answer, sys.stdout)
    sys.stdout.flush()
    os._exit(0)  # librados takes longer to shut down than all the rest


def carry_out(cluster: Any, asked: dict[str, Any]) -> dict[str, Any]:
    """Change the blocklist, read it back, and verify that it is enforced."""
    told = []
    if asked["down"]:
        mark_down(cluster, asked["down"])
    for address in asked["block"]:
        words = {"blocklistop": "add", "addr": spelled(address), "expire": asked["seconds"]}
        code, _, said = command(cluster, "osd blocklist", **words)
        if code == 0:
            told.append(address)
        else:
            sys.stderr.write(f"{said}\n")
    for address in asked["free"]:
        command(cluster, "osd blocklist", blocklistop="rm", addr=spelled(address))
    code, text, said = command(cluster, "osd dump", format="json")
    if code:
        raise OSError(-code, said)
    known = json.loads(text)
    found = [entry.removesuffix(WHOLE) for entry in known["blocklist"] if entry.endswith(WHOLE)]
    refused = bool(told) and everybody_knows(cluster, known["pools"], asked)
    return {"addresses": [each.strip("[]") for each in found], "told": told, "refused": refused}


def mark_down(cluster: Any, addresses: list[str]) -> None:
    """Mark the OSDs at these addresses down, without waiting for their heartbeat grace.

    A live OSD marks itself up again. If Ceph refuses, the grace period applies.
    """
    code, text, _ = command(cluster, "osd dump", format="json")
    if not code and (ids := osds_at(json.loads(text)["osds"], addresses)):
        command(cluster, "osd down", ids=ids)


def osds_at(osds: list[dict[str, Any]], addresses: list[str]) -> list[str]:
    """Return the ids of the OSDs that are up at one of the addresses."""
    return [
        str(each["osd"])
        for each in osds
        if each["up"] and each["public_addr"].rpartition(":")[0].strip("[]") in addresses
    ]


def command(cluster: Any, prefix: str, **words: Any) -> tuple[int, bytes, str]:
    """Run a monitor command and return its error code, output and status message."""
    found: tuple[int, bytes, str] = cluster.mon_command(
        json.dumps({"prefix": prefix, **words}), b""
    )
    return found


def spelled(address: str) -> str:
    """Return the blocklist entry that covers all clients at an address."""
    return (f"[{address}]" if ":" in address else address) + WHOLE


def everybody_knows(cluster: Any, pools: list[dict[str, Any]], asked: dict[str, Any]) -> bool:
    """Return whether every placement group responds to a client with the latest OSD map."""
    cluster.wait_for_latest_osdmap()
    ends, answers = time.monotonic() + asked["wait"], []
    for pool in pools:
        objects = cluster.open_ioctx2(pool["pool"])
        objects.set_namespace(asked["namespace"])
        for name in names(asked["namespace"], pool["pg_num"]):
            answers.append(objects.aio_stat(name, lambda *_: None))
    while time.monotonic() < ends:
        if all(answer.is_complete() for answer in answers):
            return all(answer.get_return_value() in (0, -2) for answer in answers)  # -2: ENOENT
        time.sleep(0.01)
    return False


def names(namespace: str, count: int) -> list[str]:
    """Return one object name for each of a pool's `count` placement groups."""
    mask, found, number = (1 << (count - 1).bit_length()) - 1, dict[int, str](), 0
    while len(found) < count:
        place = hashed(f"{namespace}\x1f{number}".encode())
        group = place & mask if place & mask < count else place & (mask >> 1)
        found.setdefault(group, str(number))
        number += 1
    return list(found.values())


def hashed(text: bytes) -> int:
    """Compute Robert Jenkins' 1997 hash, which Ceph uses to place objects."""
    a, b, c = GOLDEN, GOLDEN, 0
    whole = len(text) // 12 * 12
    for start in range(0, whole, 12):
        a, b, c = mixed(*(x + y for x, y in zip((a, b, c), parts(text[start:]), strict=True)))
    x, y, z = parts(text[whole:].ljust(11, b"\0")[:11])
    return mixed(a + x, b + y, c + len(text) + (z << 8))[2]


def parts(text: bytes) -> tuple[int, int, int]:
    """Decode the first 12 bytes as three little-endian 32-bit words."""
    x, y, z = (int.from_bytes(text[start : start + 4], "little") for start in (0, 4, 8))
    return x, y, z


def mixed(a: int, b: int, c: int) -> tuple[int, int, int]:
    """Apply the mixing step of the Jenkins hash to three 32-bit words."""
    a, b, c = a & MASK, b & MASK, c & MASK
    for first, second, third in SHIFTS:
        a = (a - b - c & MASK) ^ c >> first
        b = (b - c - a & MASK) ^ a << second & MASK
        c = (c - a - b & MASK) ^ b >> third
    return a, b, c


if __name__ == "__main__":
    main()
