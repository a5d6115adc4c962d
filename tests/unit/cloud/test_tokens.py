"""Commands reuse a token, and list VMs with few requests."""

import subprocess
import sys
from dataclasses import replace

import pytest
import yaml

from bob.clients.openstack import COMPUTE, IMAGE, Client
from bob.cloud import connection, tokens
from bob.commands.shellenv import no_proxy
from bob.errors import BobError
from bob.projects import clouds_file
from bob.services.openstack import clouds_yaml
from tests.receivers import webhook
from tests.unit.cloud.speaking import said

LOGIN = "POST /keystone/v3/auth/tokens"


@pytest.fixture
def file(cloud, capsys, tmp_path, monkeypatch):
    """The token file of a member, who has listed one VM."""
    said(capsys, "launch")
    login = tmp_path / "clouds.yaml"
    login.write_text(yaml.safe_dump(clouds_yaml("c1", cloud.login)))
    monkeypatch.setenv("BOB_CLUSTER", str(login))
    for name in ("https_proxy", "http_proxy", "all_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)
    said(capsys, "vm", "ls")
    cloud.requests.clear()
    return tokens.file_of(clouds_file.read(login, ""))


def test_a_list_takes_two_requests_and_no_large_library(cloud, file):
    argv = sys.executable, "-X", "importtime", "-m", "bob", "vm", "ls"
    done = subprocess.run(argv, capture_output=True, text=True)
    assert "Debian 13" in done.stdout, done.stderr[-1000:]
    assert cloud.requests == ["GET /nova/v2.1/servers/detail", "GET /glance/v2/images"]
    assert not {"openstack", "pydantic", "requests"} & set(done.stderr.split())
    assert file.stat().st_mode & 0o077 == 0


def test_other_commands_only_validate_the_token(cloud, file, capsys):
    said(capsys, "vm", "rm", "vm1", "--yes")
    assert [e for e in cloud.requests if "auth" in e] == ["GET /keystone/v3/auth/tokens"]


@pytest.mark.parametrize("fault", ["revoked", "damaged", "exposed", "old"])
def test_an_unusable_token_is_replaced_by_one_login(cloud, file, capsys, fault):
    token = tokens.load(file)
    cloud.revoked = fault == "revoked"
    if fault == "damaged":
        file.write_text("[")
    elif fault == "exposed":
        file.chmod(0o644)
    elif fault == "old":
        old = token.document | {"issued_at": "1900-01-01T00:00:00Z"}
        tokens.store(file, replace(token, document=old))
    for _ in range(2):
        assert "vm1 running" in said(capsys, "vm", "ls")
    assert cloud.requests.count(LOGIN) == 1


def test_a_vm_is_shown_without_glance(cloud, file, capsys, monkeypatch):
    answer = cloud.answer
    monkeypatch.setattr(cloud, "answer", lambda *a: (503, {}) if "glance" in a[1] else answer(*a))
    assert "vm1: Debian 13" in said(capsys, "vm", "show", "vm1")


def test_a_daemon_logs_in_once_for_all_services(cloud):
    login = {
        name: cloud.login[f"OS_{name.upper()}"] for name in ("auth_url", "username", "password")
    }
    api = Client(login | {"project": "admin", "interface": "public"})
    for revoked in (False, True):
        cloud.revoked = revoked
        cloud.requests.clear()
        api.ask(COMPUTE, "GET", "/servers")
        api.ask(IMAGE, "GET", "/images")
        assert cloud.requests.count(LOGIN) == 1


def test_an_operator_bypasses_the_proxy_and_a_member_does_not(cloud, monkeypatch):
    monkeypatch.setattr(connection, "TRIES", 0)
    with webhook() as proxy:
        proxy.status = 403
        for name in ("http_proxy", "https_proxy"):
            monkeypatch.setenv(name, proxy.url)
        for name in ("no_proxy", "NO_PROXY"):
            monkeypatch.delenv(name, raising=False)
        with connection.connected(cloud.login) as direct:
            assert list(direct.compute.servers()) == []
        with pytest.raises(BobError), connection.connected(cloud.login, proxied=True):
            pass


def test_shellenv_exempts_the_cluster_from_a_proxy():
    exported, nodes = ["https://cloud.example.net/keystone/v3", "admin"], ["10.0.0.11"]
    assert no_proxy({}, exported, nodes) == {}
    found = no_proxy({"HTTPS_PROXY": "http://proxy:3128", "NO_PROXY": ".lan"}, exported, nodes)
    assert found["no_proxy"] == found["NO_PROXY"] == ".lan,cloud.example.net,10.0.0.11"
