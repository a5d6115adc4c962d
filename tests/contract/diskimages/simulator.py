"""vcsim. An export serves a disk's file as it is."""

import hashlib
import os
import ssl
import subprocess
from contextlib import contextmanager
from pathlib import Path

from bob.diskimages import vcenter
from bob.toolchain import golang
from bob.toolchain.children import Children
from bob.toolchain.model import Run
from bob.toolchain.progress import SILENT
from bob.vmware.control import finish
from tests.disks import sh

SOURCE = Path(__file__).with_name("vcsim")
VM, PASSWORD = "DC0_H0_VM0", "secret"


@contextmanager
def vcsim(directory: Path, disk: Path, vms=4, address="127.0.0.1", prepared=(VM,)):
    """Its URL and thumbprint. The `prepared` VMs have the raw disk, and a snapshot named trial."""
    go = golang.find(golang.required_by(SOURCE / "go.mod"), Run(SILENT, Children()), "vcsim")
    program, environment = directory / "vcsim", os.environ | {"GOTOOLCHAIN": "local"}
    build = [go.program, "build", "-buildvcs=false", "-o", program]
    subprocess.run(build, cwd=SOURCE, env=environment, check=True)
    with subprocess.Popen(
        [program, f"-vms={vms // 2}", f"-address={address}"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env={"TMPDIR": directory},
        text=True,
    ) as process:
        url = f"vcenter://ops@vsphere.local@{process.stdout.readline().strip()}"
        place = vcenter.Address.parse(url)
        certificate = ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((place.host, place.port)))
        thumbprint = hashlib.sha256(certificate).hexdigest()
        with vcenter.connected(place, PASSWORD, thumbprint) as server:
            for each in server.entries():
                if (name := each.path.rpartition("/")[2]) in prepared:
                    finish(each.managed.CreateSnapshot("trial", "", False, False))
                    (file,) = directory.glob(f"**/{name}/disk1.vmdk")
                    convert = "qemu-img convert -O vmdk -o subformat=streamOptimized"
                    sh(directory, f"{convert} {disk} {file}")
        yield url, thumbprint
