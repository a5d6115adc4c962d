import pytest

from tests.lab.kernel.server import new_server
from tests.scripts import install


@pytest.fixture(scope="package")
def server(tmp_path_factory):
    with new_server(tmp_path_factory.mktemp("server")) as made:
        made.start()
        made.send(install("sidecars.compute.wire", made.directory / "wire.py"), "/root/wire.py")
        made.install_bob()
        yield made
