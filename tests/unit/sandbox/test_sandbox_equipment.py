"""Layers and shared folders of hosts: what is refused, recorded, and told to mainboards."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from bob import logs
from bob.errors import DeadlinePassed, UsageError
from bob.sandbox import cluster_file, disks, installation, lifecycle
from bob.sandbox.cgroups import Hierarchies
from bob.sandbox.container import Host
from bob.sandbox.equipment import Equipment
from bob.sandbox.layout import Layout
from bob.sandbox.record import Sandbox


@pytest.fixture
def sandbox(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Sandbox:
    monkeypatch.setenv("BOB_SANDBOX", str(tmp_path))
    equipment = Equipment(("/one", "/two"), ("/var/lib/shared",))
    made = Sandbox(Layout("demo", 1, 3), Hierarchies(tmp_path, {}), equipment)
    made.save()
    return made


def test_a_sandbox_remembers_its_equipment(sandbox: Sandbox) -> None:
    assert Sandbox.load("demo").equipment == sandbox.equipment


def test_hosts_get_the_layers_over_the_image_and_one_folder_for_all(
    sandbox: Sandbox, tmp_path: Path
) -> None:
    image = sandbox.equipment.over(Path("/image"))
    hosts = [disks.describe(sandbox, node, image) for node in sandbox.nodes]
    assert {host.image for host in hosts} == {"/one:/two:/image"}
    assert {host.binds for host in hosts} == {
        (f"{tmp_path}/demo/shared/var/lib/shared:/var/lib/shared",)
    }
    hosts[0].save(tmp_path / "host.json")
    assert Host.load(tmp_path / "host.json") == hosts[0]


def test_what_hosts_could_not_mount_is_refused(tmp_path: Path) -> None:
    (tmp_path / "a:b").mkdir()
    for layer in ("relative", str(tmp_path / "missing"), str(tmp_path / "a:b")):
        with pytest.raises(UsageError, match="layer"):
            Equipment(layers=(layer,)).check()
    for path in ("relative", "/../up", "/a:b"):
        with pytest.raises(UsageError, match="shared"):
            Equipment(shared=(path,)).check()
    with pytest.raises(UsageError, match="sarge"):
        Equipment(debian="sarge").check()
    Equipment((str(tmp_path),), ("/srv",)).check()


def test_hosts_get_the_logins_and_networks_that_were_asked_for(
    sandbox: Sandbox, tmp_path: Path
) -> None:
    (tmp_path / "image/etc").mkdir(parents=True)
    for name in ("passwd", "group", "shadow", "gshadow"):
        (tmp_path / "image/etc" / name).write_text("root:\n")
    sandbox.layout.ssh_key.parent.mkdir()
    sandbox.layout.ssh_key.with_suffix(".pub").write_text("ssh-ed25519 KEY\n")
    like = replace(sandbox, equipment=Equipment(sudo=True, one_nic=True, firewall=True))
    node = like.node("n1")
    files = installation.files(like, node, f"/elsewhere:{tmp_path}/image")
    assert files["etc/passwd"].text.startswith("root:\nadmin:x:1000:")
    assert files["home/admin/.ssh/authorized_keys"].text == "ssh-ed25519 KEY\n"
    assert not any(name.startswith("root/") for name in files)
    assert node.name not in files["etc/hosts"].text
    assert [nic.name for nic in disks.describe(like, node, "").nics] == ["eth0"]
    document = cluster_file.document(like.layout, like.equipment)
    assert document["ssh"]["user"] == "admin"
    assert list(document["networks"]) == ["mgmt"]
    assert like.ssh_command("n1", ["id", "a b"])[-2:] == ["admin@10.111.0.11", "sudo -- id 'a b'"]


def test_a_sandbox_keeps_what_it_was_made_with(
    sandbox: Sandbox, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bob.sandbox.requirements.check", lambda: None)
    monkeypatch.setattr(lifecycle, "_parts", lambda *_: None)
    with pytest.raises(UsageError, match="other options"):
        lifecycle.up("demo", None, lambda _: None, Equipment(shared=("/srv",)))
    assert Sandbox.load("demo").equipment == sandbox.equipment


def test_what_a_host_said_last_outlives_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BOB_SANDBOX", str(tmp_path))
    monkeypatch.setattr("bob.sandbox.requirements.check", lambda: None)
    monkeypatch.setattr(lifecycle, "_parts", lambda *_: None)

    def boot(sandbox: Sandbox, *_: object) -> None:
        console = sandbox.node("n1").console_log
        console.parent.mkdir(parents=True)
        console.write_text("Kernel panic\n")
        raise DeadlinePassed("n1 is not ready", cure=f"Read {console}.")

    monkeypatch.setattr(lifecycle, "_make", boot)
    monkeypatch.setattr("bob.sandbox.teardown.undo", lambda one, _: shutil.rmtree(one.layout.dir))
    for module_state in ("_file", "_stream"):
        monkeypatch.setattr(logs, module_state, None)  # as it is put back afterwards
    log = logs.start("test", tmp_path / "logs")
    with pytest.raises(DeadlinePassed) as failed:
        lifecycle.up("late", 1, lambda _: None)
    assert str(tmp_path) not in failed.value.cure
    assert "Kernel panic" in log.read_text()
