"""A user's first days with a cloud deployed from this code. The steps build on each other."""

from contextlib import ExitStack
from pathlib import Path
from tempfile import mkdtemp

import pytest
import yaml

from bob.sandbox.equipment import Equipment
from tests import directories
from tests.lab import console, day_two, revocation, ssh_guest
from tests.lab.clouds import BUILD_SECONDS, given_or_reduced, new_key, of_bare_hosts
from tests.lab.company import Company, code
from tests.lab.everyday import inside, kill_qemu, run, shown
from tests.lab.harness import LONG, await_true
from tests.lab.monitored import await_message, receiving
from tests.lab.sandboxes import sandboxes
from tests.lab.workstation import Workstation, workstation
from tests.web import CSS, browsing

pytestmark = [pytest.mark.journey, pytest.mark.alone, pytest.mark.timeout(3 * BUILD_SECONDS)]
VM = "journey"
HOST = "n3"  # in the reduced cloud, n1 has the only server and the only RabbitMQ
READ = "head -qn1 note /dev/vdb"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


@pytest.fixture(scope="module", params=["reduced", pytest.param("bare", marks=pytest.mark.full)])
def cloud(request, without_orphans):
    """Bare Debian 13 hosts get redundant services, and install and build everything themselves."""
    if request.param == "reduced":
        with given_or_reduced("journey") as made:
            yield made
        return
    bare = Equipment(bare=True, debian="trixie")
    with sandboxes() as bring_up, workstation(bring_up("bare", 3, bare)) as lab:
        lab.copy_toolchain()
        yield of_bare_hosts(lab, lab.home, "--without=horizon")


@pytest.fixture(scope="module")
def home(cloud, tmp_path_factory):
    """A directory that the operator can use."""
    return cloud.lab.home if isinstance(cloud.lab, Workstation) else tmp_path_factory.mktemp("home")


@pytest.fixture
def tmp_path(home):
    return Path(mkdtemp(dir=home))


@pytest.fixture(scope="module")
def member(cloud, home):
    """The clouds.yaml of a project's member."""
    file = Path(mkdtemp(dir=home), "clouds.yaml")
    cloud.bob("user", "add", "traveller", "--project", "journey", "--file", str(file))
    return file


def write(cloud, word):
    inside(cloud, VM, f"echo {word} | tee note | dd of=/dev/vdb conv=fsync")


def move_to(cloud, host):
    if shown(cloud, VM)["host"] != host:
        cloud.bob("vm", "move", VM, host)


def test_a_vm_answers_by_ssh(cloud, tmp_path):
    ssh_guest.add(cloud, tmp_path)
    assert "is reachable at" in cloud.bob("launch", VM, "--key", new_key(tmp_path), *ssh_guest.SIZE)
    assert inside(cloud, VM, "uname") == ["Linux"]


def test_it_gets_a_volume(cloud):
    cloud.bob("vm", "disk", "add", VM, "1")
    size = "until [ -b /dev/vdb ]; do sleep 1; done; cat /sys/block/vdb/size"
    assert inside(cloud, VM, size) == [str(2**30 // 512)]


def test_a_member_sees_only_the_own_project_in_the_console(cloud, member, tmp_path):
    own = "--cluster", str(member)
    cloud.lab.bob("launch", "private", "--key", new_key(tmp_path), *ssh_guest.SIZE, *own)
    (login,) = yaml.safe_load(member.read_text())["clouds"].values()
    web = console.find(cloud.lab)
    with browsing(tmp_path / "profile", web["urls"]) as browser:
        browser.open(web["link"].partition("#")[0])
        browser.fill(CSS, "[name=user]", login["auth"]["username"])
        browser.fill(CSS, "[name=password]", login["auth"]["password"] + "\n")
        browser.shows("private", "running")
        assert shown(cloud, VM)["id"] not in browser.driver.page_source
        browser.press("private")
        browser.press("Delete")
        browser.submit("bob vm rm private")
    assert "There are no VMs" in cloud.lab.bob("vm", "ls", *own).stdout


def test_a_directory_user_needs_a_code_and_an_approval(cloud, member, tmp_path):
    with ExitStack() as undo:
        company = Company(cloud, undo)
        ldap = undo.enter_context(
            directories.openldap(tmp_path / "ldap", company.address, {"staff": ["dev1"]})
        )
        undo.enter_context(company.connected("corp", ldap, ldap.url, "--map=staff=member:journey"))
        company.admin.act("require-totp", user="corp/dev1")
        company.admin.act("set-approval", kind="launch", by="admin", project="journey")
        secret = company.refusal("dev1")["totp"]["secret"]
        user = company.script("dev1", totp=code(secret), totp_secret=secret)
        request = user.act("launch", image=ssh_guest.NAME)["request"]
        company.admin.act("refuse", request=request, comment="not now")
        user.until(f"/requests/{request}", lambda data, _: data["request"]["state"] == "refused")
        company.admin.act("remove-approval", kind="launch", project="journey")


def test_revoked_access_ends_within_a_minute(cloud):
    revocation.assert_bound(cloud)


def test_a_restore_brings_back_both_disks(cloud, tmp_path):
    with day_two.backup_target(cloud, tmp_path):
        write(cloud, "saved")  # only the freeze brings the file to its disk
        cloud.bob("vm", "backup", VM)
        write(cloud, "overwritten")
        cloud.bob("vm", "restore", VM, "--yes")
    assert inside(cloud, VM, READ) == ["saved"] * 2


@pytest.mark.full
def test_a_guest_with_a_slow_freeze_hook_is_reported_and_thawed(cloud, tmp_path):
    inside(cloud, VM, "echo 120 >freeze-seconds")
    with day_two.backup_target(cloud, tmp_path):
        cloud.bob("vm", "backup", VM)
        await_true(
            lambda: "may still be frozen" in run(cloud, "doctor", "-o", "json").stdout,
            what="the finding",
            deadline=LONG,
            interval=5,
        )
    host = shown(cloud, VM)["host"]
    await_true(
        lambda: not cloud.lab.on(host, "ls /run/bob/frozen"),
        what="the thaw",
        deadline=LONG,
        interval=3,
    )
    assert inside(cloud, VM, "rm freeze-seconds && sync && echo written") == ["written"]


def test_a_killed_qemu_is_restarted_and_reported(cloud):
    boot, vm = inside(cloud, VM, f"sync; {BOOT_ID}"), shown(cloud, VM)
    with receiving(cloud) as (hook, _):
        cloud.lab.on(vm["host"], kill_qemu(vm["id"]))
        message = await_message(hook, f"{VM} crashed on {vm['host']}")
    assert "runs again after about" in message.body["title"]
    assert inside(cloud, VM, BOOT_ID) != boot


def test_a_drain_migrates_it_live(cloud):
    boot = inside(cloud, VM, BOOT_ID)
    move_to(cloud, HOST)
    cloud.lab.sound()
    cloud.bob("maintain", HOST, "--yes")
    assert shown(cloud, VM)["host"] != HOST
    assert inside(cloud, VM, BOOT_ID) == boot
    cloud.bob("maintain", HOST, "--off", "--yes")
    cloud.lab.sound()


def test_a_power_loss_evacuates_it_and_alerts_and_the_host_returns(cloud):
    move_to(cloud, HOST)
    write(cloud, "survives")
    boot = inside(cloud, VM, f"sync; {BOOT_ID}")
    with receiving(cloud) as (hook, _):
        with cloud.without(HOST):
            assert VM in await_message(hook, f"CRITICAL: {HOST} is down").body["message"]
            assert inside(cloud, VM, READ) == ["survives"] * 2
            assert inside(cloud, VM, BOOT_ID) != boot
            new = shown(cloud, VM)["host"]
        resolved = await_message(hook, f"RESOLVED: {HOST}", 2 * LONG)
    assert f"{VM}: running on {new}" in resolved.body["message"]
    assert cloud.lab.on(HOST, "virsh list --uuid").split() == []
    cloud.bob("vm", "move", VM, HOST)
    assert inside(cloud, VM, READ) == ["survives"] * 2


def test_everything_can_be_removed(cloud, member):
    cloud.bob("vm", "rm", VM, "--yes")
    cloud.bob("project", "rm", "journey", "--yes")
    cloud.bob("user", "rm", "traveller", "--yes")
    assert VM not in {each["name"] for each in cloud.asked("vm", "ls")["machines"]}
    cloud.lab.sound()
