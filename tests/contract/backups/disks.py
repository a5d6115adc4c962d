"""RBD images on a small Ceph, and a restic repository that opens quickly."""

import hashlib
import json
import os
import random
import shutil
import struct
import tempfile
from base64 import b64encode
from contextlib import contextmanager
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

from bob.backups import restic
from bob.backups.processes import Runner
from bob.backups.rbd import Rbd
from bob.backups.target import Target
from tests.contract.computeha.small_ceph import SmallCeph


@contextmanager
def running_ceph(directory, address):
    made = SmallCeph(directory, address)
    try:
        made.start()
        made.ask("osd pool create", pool="volumes", pg_num=4)
        yield made
    finally:
        made.stop()


def rbd_of(ceph, runner=None):
    return Rbd(runner or Runner(), ceph.environment | {"CEPH_CONF": str(ceph.config)})


def master_key(repository):
    return repository.runner.run(repository._command("--no-lock", "cat", "masterkey"), 60)


def sealed(key, data):
    """Encrypt as restic does. `key` is its AES key, and the two halves of its MAC key."""
    nonce = os.urandom(16)
    secret = Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(data)
    pad = Cipher(algorithms.AES(key[32:48]), modes.CTR(nonce)).encryptor().update(bytes(16))
    return nonce + secret + Poly1305.generate_tag(key[48:] + pad, secret)


def cheapen_key(repository):
    """Rewrite a local repository's key with the weakest scrypt. restic's takes half a second."""
    salt = os.urandom(64)
    key = hashlib.scrypt(repository.target.key.encode(), salt=salt, dklen=64, n=2, r=1, p=1)
    data = sealed(key, master_key(repository))
    (old,) = Path(repository.target.url, "keys").iterdir()
    fields = {"N": 2, "r": 1, "p": 1, "salt": b64encode(salt).decode()}
    content = json.dumps(json.loads(old.read_text()) | fields | {"data": b64encode(data).decode()})
    old.with_name(hashlib.sha256(content.encode()).hexdigest()).write_text(content)
    old.unlink()


def empty_repository(directory):
    with restic.opened(Target(url=str(directory), key="key"), Runner()) as repository:
        repository.ensure()
        cheapen_key(repository)
    for each in (directory / "data").iterdir():  # restic creates them when it needs them
        each.rmdir()
    return directory


@contextmanager
def created_from(empty):
    """New repositories are copies of `empty`: `restic init` spends seconds on its key."""

    def ensure(repository):
        try:
            repository.probe()
        except restic.NoRepository:
            shutil.copytree(empty, repository.target.url, dirs_exist_ok=True)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(restic.Repository, "ensure", ensure)
        yield


def written(offset, size):
    return struct.pack("<cQQ", b"w", offset, size) + random.Random(offset).randbytes(size)


def trimmed(offset, size):
    return struct.pack("<cQQ", b"z", offset, size)


def change(rbd, image, *records):
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(b"".join((b"rbd diff v1\n", *records, b"e")))
        rbd.do("import-diff", file.name, image)


def digest(rbd, image):
    return hashlib.sha256(rbd.runner.run(rbd.command("export", image, "-"), 60)).hexdigest()
