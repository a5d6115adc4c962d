import random

import pytest

from bob.diskimages.files import Workspace


@pytest.fixture
def work(tmp_path_factory):
    return Workspace(tmp_path_factory.mktemp("work"), 2**30, lambda text: None)


@pytest.fixture
def raw(tmp_path):
    """The content of disk.raw: a boot signature, data, a hole, and data."""
    data = random.Random(1).randbytes(2**21)
    content = data[:510] + b"\x55\xaa" + data[512:] + bytes(2**22) + data[: 2**20].hex().encode()
    (tmp_path / "disk.raw").write_bytes(content)
    return content
