"""Schedules, copies and append-only targets; single disks, firmware, members and exports."""

import subprocess

import pytest
import requests
import yaml

from bob.backups import records, restic
from bob.backups import target as targets
from bob.backups.processes import Runner
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from tests import rest
from tests.lab import console, day_two, ssh_guest, tiny_guest
from tests.lab.everyday import MARKS, TINY, inside, rbd_images, run, shown, tiny
from tests.lab.harness import LONG, await_true
from tests.web import Script

pytestmark = [*MARKS[1:], pytest.mark.day_two]
READ = "head -qn1 note /dev/vdb"


@pytest.fixture(scope="module", autouse=True)
def target(cloud, tmp_path_factory):
    directory = tmp_path_factory.mktemp("target")
    ssh_guest.add(cloud, directory)
    with day_two.backup_target(cloud, directory):
        yield directory
    assert "bob-restore" not in str(rbd_images(cloud))


def backups(cloud, name, where="nas"):
    return cloud.asked("backups", "ls", *filter(None, [name]), "--target", where)["backups"]


def status(cloud, name="nas"):
    return next(e for e in cloud.asked("backups", "target", "ls")["targets"] if e["name"] == name)


def with_two_disks(cloud, key, name):
    cloud.bob("launch", name, "--key", key, *ssh_guest.SIZE)
    cloud.bob("vm", "disk", "add", name, "1")
    inside(cloud, name, "until [ -b /dev/vdb ]; do sleep 1; done")


def write(cloud, name, word):
    inside(cloud, name, f"echo {word} | tee note | dd of=/dev/vdb conv=fsync; sync")


def test_schedules_fill_several_repositories_and_an_append_only_copy(
    cloud, key, target, monkeypatch
):
    monkeypatch.setenv("BOB_STATE", str(cloud.lab.state))
    monkeypatch.setenv("RESTIC_REST_PASSWORD", rest.PASSWORD)
    consul = Context.load(cloud.lab.sandbox.name).management()
    records.update(ClusterRecords(consul), "nas", per_repository=3)
    for name in ("often", "daily", "never"):
        tiny(cloud, key, name)
    cloud.bob("backups", "schedule", "off", "--time-zone", "Asia/Kolkata", "--drills", "off")
    cloud.bob("backups", "schedule", "off", "--vm", "never")
    cloud.bob("backups", "schedule", "hourly", "--vm", "often", "--keep", "3h")
    await_true(lambda: backups(cloud, ""), what="the VM's own run", deadline=LONG, interval=3)
    day_two.await_idle(cloud.lab)
    assert [each["name"] for each in backups(cloud, "")] == ["often"]
    cloud.bob("backups", "schedule", "daily")
    await_true(lambda: status(cloud)["last_complete"], what="a run", deadline=2 * LONG, interval=5)
    day_two.await_idle(cloud.lab)
    cloud.bob("backups", "schedule", "off")
    cloud.bob("backups", "schedule", "off", "--vm", "often")
    assert (status(cloud)["errors"], status(cloud)["excluded"]) == ({}, ["vm never"])
    assert (target / "repository/repo2/config").exists()
    assert "+05:30" in cloud.bob("backups", "ls", "daily")
    records.update(ClusterRecords(consul), "nas", verify_period=30 * 86400, since=1.0)
    await_true(
        lambda: records.read_all(consul)["nas"].verified,
        what="a verification",
        deadline=LONG,
        interval=3,
    )

    address = cloud.lab.sandbox.layout.machine_address
    with rest.serving(address, target, "--append-only") as (url, ca):
        cloud.bob("backups", "target", "add", "vault", url, f"--ca={ca}", "--copy-of", "nas")
        try:
            await_true(
                lambda: status(cloud, "vault")["last_complete"],
                what="the copy",
                deadline=2 * LONG,
                interval=5,
            )
            assert (backups(cloud, "", "vault"), status(cloud, "vault")["append_only"]) == (
                backups(cloud, ""),
                True,
            )
            assert (
                "is append-only"
                in run(cloud, "backups", "rm", "daily", "--target=vault", "--yes").stderr
            )
            attack(targets.read(consul, "vault"), ca, target / "rest/prod")
            cloud.bob("vm", "rm", "daily", "--yes")
            cloud.bob("vm", "restore", "daily", "--target", "vault")
            assert shown(cloud, "daily")["state"] == "runs"
        finally:
            day_two.await_idle(cloud.lab)
            cloud.bob("backups", "target", "rm", "vault", "--yes")


def attack(secrets, ca, directory):
    """With all that the cluster knows of the target, no file there can be deleted or changed."""
    before = {each: each.read_bytes() for each in directory.rglob("*") if each.is_file()}
    with requests.Session() as http:
        http.trust_env, http.verify, http.auth = False, ca, (secrets.user, secrets.secret_key)
        for file in before:
            parts = file.relative_to(directory).parts
            url = secrets.http_url + "/".join(each for each in parts if len(each) != 2)
            answers = http.get(url), http.delete(url), http.post(url, b"overwritten")
            assert [each.status_code for each in answers] == [200, 403, 403], url
    with restic.opened(secrets, Runner()) as repository:
        command = repository._command("forget", repository.snapshots()[0]["id"])
        argv = "timeout", "-sINT", "8", *command.argv
        assert b"403" in subprocess.run(argv, env=command.environment, capture_output=True).stderr
    assert {each: each.read_bytes() for each in before} == before


def test_one_disk_comes_back_and_an_export_is_imported(cloud, key, tmp_path):
    with_two_disks(cloud, key, "pair")
    write(cloud, "pair", "old")
    cloud.bob("vm", "backup", "pair")
    write(cloud, "pair", "new")

    assert "which has vda, vdb" in run(cloud, "vm", "restore", "pair", "--disk=vdx", "--yes").stderr
    cloud.bob("vm", "restore", "pair", "--disk", "vdb", "--yes")
    assert inside(cloud, "pair", READ) == ["new", "old"]
    cloud.bob("vm", "restore", "pair", "--disk", "vdb", "--as", "alone")
    volume = cloud.openstack().get_volume("alone")
    assert cloud.lab.on("n1", f"rbd export volumes/volume-{volume.id} - | head -n1") == "old\n"
    cloud.openstack().delete_volume(volume.id)

    before = rbd_images(cloud)
    cloud.bob("vm", "export", "pair", str(tmp_path / "pair.ova"))
    assert [each.name for each in tmp_path.iterdir()] == ["pair.ova"]
    assert (cloud.asked("vm", "snapshots", "pair")["snapshots"], rbd_images(cloud)) == ([], before)
    cloud.bob("vm", "rm", "pair", "--yes")
    cloud.bob("vm", "import", str(tmp_path / "pair.ova"), "--user=root", "--key", key)
    assert inside(cloud, "pair", READ) == ["new", "old"]


def test_uefi_variables_outlast_a_restart_and_come_back(cloud, key):
    def on_host(name, script):
        vm = shown(cloud, name)
        file = f"/var/lib/libvirt/qemu/nvram/$(virsh domname {vm['id']})_VARS.fd"
        return cloud.lab.on(vm["host"], f"file={file}; {script}")

    read = "tail -c 4 $file"
    mark = "printf {} | dd of=$file bs=1 seek=$(($(stat -c %s $file) - 4)) conv=notrunc"
    tiny_guest.image(cloud.openstack(), "tiny-uefi", hw_firmware_type="uefi", hw_machine_type="q35")
    cloud.bob("launch", "efi", "--key", key, *TINY, "--image", "tiny-uefi")
    on_host("efi", mark.format("kept"))
    cloud.bob("vm", "restart", "efi", "--hard")
    cloud.bob("vm", "backup", "efi")
    cloud.bob("vm", "rm", "efi", "--yes")

    cloud.bob("vm", "restore", "efi")
    assert on_host("efi", read) == "kept"
    cloud.bob("vm", "rm", "efi", "--yes")
    cloud.bob("images", "rm", "tiny-uefi", "--yes")


def test_a_member_downloads_a_file_and_restores_a_deleted_vm(cloud, key, tmp_path):
    day_two.install_kernel(cloud.lab, "n1")
    login = tmp_path / "clouds.yaml"
    cloud.bob("user", "add", "owner", "--project", "own", "--file", str(login))
    try:
        cloud.lab.bob("launch", "mine", "--key", key, *ssh_guest.SIZE, "--cluster", str(login))
        inside(cloud, "mine", "mkdir docs; echo kept >'docs/<b> ü'")
        cloud.bob("vm", "backup", "mine")
        cloud.bob("vm", "rm", "mine", "--yes")
        web, (own,) = console.find(cloud.lab), yaml.safe_load(login.read_text())["clouds"].values()
        place = web["link"].partition("/login")[0], web["ca_file"]
        member = Script(*place, user="owner", password=own["auth"]["password"])

        (row,) = member.until("/backups", lambda data, _: data["backups"])["backups"]
        backup = {"target": "nas", "subject": row["subject"], "backup": row["id"]}
        member.act("open-backup", **backup)
        day_two.await_idle(cloud.lab)
        base, query = f"/backups/{row['subject']}/{row['id']}", "device=/dev/sda1&path=/docs"
        found = member.until(f"{base}/files?{query}", lambda data, _: data["directory"])
        assert [(e["name"], e["size"]) for e in found["directory"]["entries"]] == [("<b> ü", 5)]
        assert "&lt;b&gt; ü" in member.ask("GET", f"{base}/files?{query}").text
        assert member.ask("GET", f"/api/v1{base}/download?{query}/<b> ü").text == "kept\n"
        assert "<b> ü" in cloud.bob("vm", "restore", "mine", "--ls", "/dev/sda1:/docs")
        cloud.bob("vm", "restore", "mine", "--file", "/dev/sda1:/docs", "--to", str(tmp_path))
        assert (tmp_path / "docs/<b> ü").read_text() == "kept\n"
        assert "No such file" in run(cloud, "vm", "restore", "mine", "--ls=/dev/sda1:/no").stderr
        cloud.lab.on("n1", "systemctl stop 'bob-files-*'")

        member.act("restore", **backup)
        day_two.await_idle(cloud.lab)
        assert [each["name"] for each in member.until("/vms", lambda d, _: d["vms"])["vms"]] == [
            "mine"
        ]
        assert inside(cloud, "mine", "cat docs/*", "--key", key) == ["kept"]
    finally:
        cloud.bob("project", "rm", "own", "--yes", "--accept", "data-loss")
        cloud.bob("user", "rm", "owner", "--yes")
