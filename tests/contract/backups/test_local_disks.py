"""Local disks through real qemu-nbd and libnbd, as diffs and back."""

import os
import subprocess
from contextlib import contextmanager

import pytest

from bob.backups import nbd_diffs
from bob.backups.diffs import END, HEADER, record
from tests.contract.backups.disks import trimmed, written
from tests.debian_python import PYTHON
from tests.disks import sh
from tests.sftp import await_port

pytestmark = pytest.mark.day_two
ADDRESS, MB, KEY = "127.44.0.6", 2**20, f"{nbd_diffs.USER}:{'5a' * 32}\n"


@contextmanager
def served(file):
    (file.parent / "keys.psk").write_text(KEY)
    argv = (
        "qemu-nbd", f"--object=tls-creds-psk,id=tls,endpoint=server,dir={file.parent}", "-t",
        "--tls-creds=tls", f"--bind={ADDRESS}", f"--port={nbd_diffs.PORT}", "-fqcow2", file,
    )  # fmt: skip
    with subprocess.Popen(argv, stderr=subprocess.DEVNULL) as server:
        try:
            await_port(ADDRESS, nbd_diffs.PORT)
            yield
        finally:
            server.terminate()


def transfer(action, data=b"", key=KEY):
    argv = PYTHON, "-m", nbd_diffs.__name__, action, ADDRESS
    environment = os.environ | {nbd_diffs.KEY: key}
    return subprocess.run(argv, input=data, env=environment, capture_output=True, timeout=120)


def test_a_thin_disk_with_a_backing_file_comes_back_whole(tmp_path):
    sh(
        tmp_path,
        """head -c 5M /dev/urandom >base; qemu-img create -q -fqcow2 -b base -Fraw disk 3073M
        qemu-io -c 'write -P7 1023M 2M' -c 'write -P9 3072M 1M' -c 'write -z 1M 1M' disk
        qemu-img create -q -fqcow2 new 3073M""",
    )
    with served(tmp_path / "disk"):
        assert transfer("export", key=KEY.replace("5a", "00")).returncode
        diff = transfer("export").stdout
    with served(tmp_path / "new"):
        assert transfer("import", diff[:-1]).returncode
        assert not transfer("import", diff).returncode

    assert len(diff) < 18 * MB
    assert "identical" in sh(tmp_path, "qemu-img compare disk new")


def test_a_chain_from_ceph_that_shrinks_and_grows_again(tmp_path):
    chain = (
        (record(b"s", 8 * MB), data := written(0, 8 * MB)),
        (record(b"s", 2 * MB), trimmed(0, MB)),
        (record(b"s", 4 * MB),),
    )
    sh(tmp_path, "qemu-img create -q -fqcow2 new 4M")
    with served(tmp_path / "new"):
        for records in chain:
            assert not transfer("import", b"".join((HEADER, *records, END))).returncode

    sh(tmp_path, "qemu-img convert new raw")
    assert (tmp_path / "raw").read_bytes() == bytes(MB) + data[-7 * MB : -6 * MB] + bytes(2 * MB)
