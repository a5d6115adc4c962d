"""A real MariaDB image on data of a later release."""

import pytest

from tests.contract.galera_bootstrap.site import Site

pytestmark = pytest.mark.full


def test_an_older_server_exits_without_touching_the_data(tmp_path):
    with Site(tmp_path) as site:
        node = site.nodes["n1"]
        (node.data / "mysql").mkdir()
        (node.data / "mariadb_upgrade_info").write_text("99.1.2-MariaDB")
        site.power_on("n1")
        process, node.process = node.process, None
        try:
            assert process.wait(120) == 1
        finally:
            process.kill()
        assert {path.name for path in node.data.iterdir()} == {"mysql", "mariadb_upgrade_info"}
    assert "deploy an image with 99.1 or later" in (tmp_path / "n1.log").read_text()
