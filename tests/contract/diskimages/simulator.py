"""vcsim. It exports snapshots but no VMs, and serves a disk's file as it is."""

import hashlib
import os
import ssl
import subprocess
from contextlib import contextmanager
from pathlib import Path

from pyVim.task import WaitForTask

from bob.diskimages import vcenter
from bob.toolchain import golang
from bob.toolchain.children import Children
from bob.toolchain.model import Run
from bob.toolchain.progress import SILENT
from tests.disks import sh

SOURCE = Path(__file__).with_name("vcsim")
VM, PASSWORD = "DC0_H0_VM0", "secret"


@contextmanager
def vcsim(directory: Path, disk: Path):
    """Its URL and thumbprint. `VM` has the raw disk, and a snapshot named trial."""
    go = golang.find(golang.required_by(SOURCE / "go.mod"), Run(SILENT, Children()), "vcsim")
    program, environment = directory / "vcsim", os.environ | {"GOTOOLCHAIN": "local"}
    build = [go.program, "build", "-buildvcs=false", "-o", program]
    subprocess.run(build, cwd=SOURCE, env=environment, check=True)
    with subprocess.Popen(
        program, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={"TMPDIR": directory}, text=True
    ) as process:
        url = f"vcenter://ops@vsphere.local@{process.stdout.readline().strip()}"
        place = vcenter.Address.parse(f"{url}/{VM}")
        certificate = ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((place.host, place.port)))
        thumbprint = hashlib.sha256(certificate).hexdigest()
        with vcenter.connected(place, PASSWORD, thumbprint) as server:
            WaitForTask(server.entries()[0].managed.CreateSnapshot("trial", "", False, False))
        (file,) = directory.glob(f"**/{VM}/disk1.vmdk")
        sh(directory, f"qemu-img convert -O vmdk -o subformat=streamOptimized {disk} {file}")
        yield url, thumbprint
