"""Reads and writes a VM's UEFI variables and TPM state, which libvirt keeps on its host.

Each file travels compressed, in base64. The TPM's state is encrypted with a key in Barbican.
"""

from __future__ import annotations

import base64
import zlib
from collections.abc import Mapping
from pathlib import Path

from bob.agent.guests import Guest
from bob.errors import Permanent
from sidecars.compute.units import TPM_STATE
from sidecars.runtime.files import replacing

NVRAM = Path("/var/lib/libvirt/qemu/nvram")
MOST_BYTES = 300_000  # a Consul value holds 512 kB


def _files(guest: Guest, domain: str) -> dict[str, Path]:
    files = {
        "uefi": NVRAM / f"{Path(domain).name}_VARS.fd",
        "tpm2": TPM_STATE / guest.id / "tpm2/tpm2-00.permall",
        "tpm1.2": TPM_STATE / guest.id / "tpm1.2/tpm-00.permall",
    }
    return {kind: guest.machine.path(file) for kind, file in files.items()}


def read(guest: Guest, domain: str) -> dict[str, str]:
    """Return the files that the VM has, by kind."""
    found = {
        kind: base64.b64encode(zlib.compress(file.read_bytes())).decode()
        for kind, file in _files(guest, domain).items()
        if file.exists()
    }
    if sum(map(len, found.values())) > MOST_BYTES:
        raise Permanent(f"its UEFI variables and TPM state exceed {MOST_BYTES} bytes")
    return found


def write(guest: Guest, domain: str, firmware: Mapping[str, str]) -> None:
    """Replace the files of a stopped VM. libvirt sets their owners when it starts."""
    for kind, file in _files(guest, domain).items():
        if kind in firmware:
            file.parent.mkdir(parents=True, exist_ok=True)
            with replacing(file, 0o600) as sink:
                sink.write(zlib.decompress(base64.b64decode(firmware[kind])))
