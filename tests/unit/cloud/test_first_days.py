"""Keys, user data and options as people have and write them."""

import base64
import struct
import subprocess
from email import message_from_bytes

import pytest
import yaml

from bob.cloud import user_data
from bob.errors import UsageError
from bob.machine.programs import Ended
from bob.vms import guest_ssh, machines, values
from bob.vms.ssh_key import own_key
from tests.unit.cloud.speaking import said

TOKEN = b"sk-ssh-ed25519@openssh.com"


@pytest.fixture
def public(tmp_path, monkeypatch):
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    keygen = ["ssh-keygen", "-qt", "ed25519", "-N", "", "-C", "me", "-f", tmp_path / "mine"]
    subprocess.run(keygen, check=True)
    return (tmp_path / "mine.pub").read_text().strip()


@pytest.fixture
def denied(cloud, monkeypatch):
    monkeypatch.setattr(guest_ssh, "attempt", lambda *_, **__: Ended(255, "", "Permission denied"))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    "form",
    [
        "ssh-ed25519 {0}{1} me\r\n",
        "# a comment\n\n  ssh-ed25519\n{0}\n{1} me",
        '---- BEGIN SSH2 PUBLIC KEY ----\r\nComment: "me"\r\n{0}\r\n{1}\r\n---- END SSH2 PUBLIC',
        "PuTTY-User-Key-File-3: ssh-ed25519\nComment: me\nPublic-Lines: 2\n{0}\n{1}\nPrivate-Lines",
    ],
)
def test_a_public_key_is_read_in_any_form(public, tmp_path, form, encoding):
    body, file = public.split()[1], tmp_path / "colleague.txt"
    file.write_bytes(form.format(body[:64], body[64:]).encode(encoding))

    assert own_key(file, tmp_path, print).public == public


def test_a_key_that_is_cut_anywhere_is_refused(public, tmp_path):
    for length in range(16, len(public) - 3):
        (tmp_path / "cut.pub").write_text(public[:length])
        with pytest.raises(UsageError, match="is damaged"):
            own_key(tmp_path / "cut.pub", tmp_path, print)


def test_a_private_key_alone_is_enough(public, tmp_path):
    (tmp_path / "mine.pub").unlink()
    key = own_key(tmp_path / "mine", tmp_path, print)

    assert (key.public, key.obstacle) == (public, "")


def test_with_a_colleagues_key_it_is_enough_that_ssh_answers(denied, public, tmp_path, capsys):
    (tmp_path / "mine").unlink()

    told = said(capsys, "launch", "--key", str(tmp_path / "mine.pub"), errors=True)

    assert "not tested: the private key is not on this machine" in told


def test_an_unknown_login_user_is_reported(cloud, denied, capsys):
    cloud.add("images", name="research-os", status="active", visibility="public")

    assert "login user is unknown" in said(capsys, "launch", "--image", "research-os", errors=True)


def test_a_token_key_that_nova_rejects_goes_into_the_user_data(cloud, denied, tmp_path, capsys):
    blob = b"".join(struct.pack(">I", len(each)) + each for each in (TOKEN, bytes(32), b"ssh:"))
    (file := tmp_path / "token.pub").write_bytes(TOKEN + b" " + base64.b64encode(blob))
    cloud.refuse["os-keypairs"] = 400, {"badRequest": {"message": "Keypair data is invalid"}}

    assert "hardware token" in said(capsys, "launch", "--key", str(file), errors=True)

    (server,) = cloud.there["servers"].values()
    (part,) = message_from_bytes(base64.b64decode(server["user_data"])).get_payload()
    assert yaml.safe_load(part.get_payload(decode=True))["ssh_authorized_keys"] == [
        file.read_text()
    ]


def test_the_web_console_says_how_to_get_a_password(cloud, capsys):
    said(capsys, "launch")

    assert "bob vm password vm1" in said(capsys, "vm", "console", "vm1", "--web", errors=True)


def test_another_projects_image_is_never_booted_by_its_name(cloud, capsys):
    cloud.add("images", name="ubuntu", status="active", visibility="private", owner="other")

    assert "there is no image" in said(capsys, "launch", "--image", "ubuntu", code=2)


def test_a_vms_metadata_cannot_become_an_option_of_ssh(cloud, capsys):
    said(capsys, "launch")
    cloud.there["images"].clear()
    next(iter(cloud.there["servers"].values()))["metadata"][machines.USER] = "-V"

    assert "no valid login user" in said(capsys, "vm", "ssh", "vm1", code=2)


@pytest.mark.parametrize(
    ("name", "user"),
    [
        ("noble-server-cloudimg-amd64.img", "ubuntu"),
        ("plucky-minimal-cloudimg-amd64", "ubuntu"),
        ("Arch-Linux-x86_64-cloudimg", "arch"),
        ("fedora-coreos-41", "core"),
        ("Rocky-9-GenericCloud.aarch64", "rocky"),
        ("appliance-aarch64", ""),
    ],
)
def test_the_login_user_follows_from_the_name(name, user):
    assert machines.user_of_name(name) == user


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("text", ["#cloud-config\nfqdn: é\n", "#!/bin/sh\necho é\n"])
def test_user_data_from_windows_is_accepted(tmp_path, text, encoding):
    (tmp_path / "data").write_text(text, encoding, newline="\r\n")

    assert user_data.read(tmp_path / "data") == text.encode()


@pytest.mark.parametrize(
    ("text", "message"),
    [("packages:\n\t- vim", "data:3:"), ("- vim", "data:2: .* mapping"), ("#" * 50000, "limit")],
    ids=["tab", "list", "size"],
)
def test_wrong_cloud_config_is_refused(tmp_path, text, message):
    (tmp_path / "data").write_text(f"#cloud-config\n{text}")
    with pytest.raises(UsageError, match=message):
        user_data.read(tmp_path / "data")


def test_sizes_and_ports():
    assert [values.parse_disk(each) for each in ("20", "20GB", "20 gib", "1.5T")] == [
        20,
        20,
        20,
        1536,
    ]
    assert [values.parse_memory(each) for each in ("2", "2048MB", "2Gi")] == [2048] * 3
    assert values.parse_ports(["80,443", "8000-8001/tcp, 80"]) == (80, 443, 8000, 8001)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("launch --memory 2048", "Did you mean 2048MB?"),
        ("launch --disk 500MB", "not a size in whole GiB"),
        ("launch --open 53/udp", "not a port"),
        ("launch --open 1-65535", "more than 32 ports"),
        ("launch --secure-boot --firmware bios", "needs UEFI"),
        ("launch --secure-boot", "set up for bios"),
        ("launch --tpm", "bob deploy barbican"),
        ("launch --iso cd.iso", "needs volumes"),
        ("vm resize vm1", "no new size"),
        ("vm cp a b", "exactly one VM"),
        ("vm import vcenter://me:hunter2@127.0.0.1", "and no password"),
        ("env add test --ttl 1y", "not a duration"),
        ("env add test --image a,b --count 1", "--count is the total"),
        ("user add nova", "reserved"),
        ("user add ../x", "not a valid user name"),
        ("project rm Admin", "reserved"),
    ],
)
def test_wrong_options_change_nothing(cloud, capsys, words, message):
    cloud.asked.clear()

    assert message in said(capsys, *words.split(), code=2)
    assert cloud.asked == []
