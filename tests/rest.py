"""A real REST server for restic, with TLS and a password: rclone's."""

import os
import subprocess
from contextlib import contextmanager

from tests.disks import sh
from tests.sftp import await_port

PORT, USER, PASSWORD = 8443, "bob", "p@ss/w:rd %41"


@contextmanager
def serving(address, directory, *flags):
    """Yield its URL and its certificate. The repository is in `directory`/rest/prod."""
    (directory / "rest").mkdir(exist_ok=True)
    if not (ca := directory / f"{address}.pem").exists():
        sh(
            directory,
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=rest "
            f"-addext subjectAltName=IP:{address} -keyout {address}.key -out {ca.name} 2>/dev/null",
        )
    argv = (
        "rclone", "--config=", "-q", "serve", "restic", f"--addr={address}:{PORT}", f"--cert={ca}",
        f"--key={ca.with_suffix('.key')}", "--cache-objects=false", *flags, directory / "rest",
    )  # fmt: skip
    login = {"RCLONE_USER": USER, "RCLONE_PASS": PASSWORD}
    with subprocess.Popen(argv, env=os.environ | login, stderr=subprocess.DEVNULL) as server:
        try:
            await_port(address, PORT)
            yield f"rest://{USER}@{address}:{PORT}/prod", ca
        finally:
            server.terminate()
