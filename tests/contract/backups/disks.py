"""RBD images on a small Ceph, and a restic repository that opens quickly."""

import hashlib
import json
import os
import random
import struct
import tempfile
from base64 import b64encode
from contextlib import contextmanager
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

from bob.backups.processes import Runner
from bob.backups.rbd import Rbd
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


def cheapen_key(repository):
    """Rewrite a local repository's key with the weakest scrypt. restic's takes half a second."""
    master = repository.runner.run(repository._command("cat", "masterkey"), 60)
    salt, nonce, cost = os.urandom(64), os.urandom(16), {"n": 2, "r": 1, "p": 1}
    key = hashlib.scrypt(repository.target.key.encode(), salt=salt, dklen=64, **cost)
    sealed = Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(master)
    pad = Cipher(algorithms.AES(key[32:48]), modes.CTR(nonce)).encryptor().update(bytes(16))
    data = nonce + sealed + Poly1305.generate_tag(key[48:] + pad, sealed)
    (old,) = Path(repository.target.url, "keys").iterdir()
    fields = {"N": 2, "r": 1, "p": 1, "salt": b64encode(salt).decode()}
    content = json.dumps(json.loads(old.read_text()) | fields | {"data": b64encode(data).decode()})
    old.with_name(hashlib.sha256(content.encode()).hexdigest()).write_text(content)
    old.unlink()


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
