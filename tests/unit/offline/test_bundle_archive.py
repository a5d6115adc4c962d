"""A bundle is used whole or not at all."""

import platform
import shutil

import pytest

from bob import paths
from bob.__main__ import run
from bob.cloud import guest
from bob.errors import UsageError
from bob.offline import archive, debs, loading
from bob.services.catalogue import own_catalogue
from bob.toolchain import cache, resolve
from bob.toolchain.cache import sha256_of
from bob.toolchain.sources import bundled

CONTENT = b"a disk " * 500


@pytest.fixture
def write(tmp_path, monkeypatch):
    monkeypatch.setenv("BOB_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("BOB_STATE", str(tmp_path / "state"))
    (disk := tmp_path / "disk").write_bytes(CONTENT)

    def written(place=guest.bundled_place(), **changes):
        manifest = archive.Manifest(
            created="20260101T000000Z",
            machine=platform.machine(),
            debian=(),
            release="epoxy",
            images=(),
            packages=debs.wanted(own_catalogue()),
            tools={},
            files={},
        ).model_copy(update={"files": {place: sha256_of(disk)}} | changes)
        with (file := tmp_path / "site.bundle").open("wb") as sink:
            archive.write(sink, manifest, {place: disk})
        return file

    return written


def refused(file):
    with pytest.raises(UsageError) as refusal:
        loading.unpack(file)
    assert [each.name for each in paths.cache_dir().rglob("*") if each.is_file()] in ([], [".lock"])
    return refusal.value.message


def test_its_content_is_found_like_the_cache_s(write):
    assert guest.cached() is None
    assert loading.unpack(write()) == loading.unpack(write())
    assert guest.cached().read_bytes() == CONTENT


def test_a_cut_anywhere_is_refused(write):
    whole = (file := write()).read_bytes()
    for end in range(0, whole.index(CONTENT) + len(CONTENT), 256):
        file.write_bytes(whole[:end])
        assert "not an intact bundle" in refused(file)


def test_a_changed_byte_is_refused(write):
    file = write()
    file.write_bytes(file.read_bytes().replace(b"a disk", b"a dish", 1))
    assert "the checksum of disks/debian13.qcow2 is wrong" in refused(file)


def test_a_damaged_copy_of_a_cached_bundle_is_refused(write):
    loading.unpack(file := write())
    file.write_bytes(file.read_bytes().replace(b"a disk", b"a dish", 1))
    with pytest.raises(UsageError, match="checksum"):
        loading.unpack(file)


@pytest.mark.parametrize(
    ("pins", "taken"), [({}, True), ({"nomad": "a"}, True), ({"nomad": "b"}, False)]
)
def test_a_vendor_s_binary_has_to_match_the_pin(write, tmp_path, pins, taken):
    (binary := tmp_path / "nomad").write_text("#!/bin/sh\necho Nomad v1.2.3\n")
    binary.chmod(0o755)
    tool = cache.install("nomad", tmp_path / "installed", binary, "1.2.3", "release", "a")
    directory = loading.unpack(write())
    for place, file in bundled.files([tool], tmp_path):
        (directory / place).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, directory / place)
    assert bool(resolve.status(versions={"nomad": "1.2.3"}, sha256=pins)["nomad"]) is taken


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"place": "disks/../../outside"}, "no manifest"),
        ({"created": "../x"}, "no manifest"),
        ({"files": {}}, "does not belong"),
        ({"machine": "riscv64"}, "is for riscv64"),
        ({"debian": ("13",)}, "lacks the current Python libraries"),
        ({"packages": ()}, "lacks apparmor"),
        ({"images": ("nova",)}, "lacks the current image nova"),
    ],
)
def test_one_that_does_not_fit_is_refused(write, changes, reason):
    assert reason in refused(write(**changes))


def test_an_old_bundle_stays_while_a_cluster_uses_it(write):
    old, new = loading.unpack(write()), loading.unpack(write(created="20270101T000000Z"))
    for cluster, bundle in (("a", old), ("b", old), ("a", new)):
        loading.assign(cluster, bundle)
    assert [loading.assigned(each) for each in "abc"] == [new, old, None]
    loading.assign("b", new)
    assert paths.bundles() == [new]
    new.rename(new.with_name("deleted"))
    with pytest.raises(UsageError, match="cache lacks"):
        loading.assigned("a")


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ((), "already exists"),
        (("--debian", "11"), "is not supported"),
        (("--package", "vim git"), "is not a package name"),
        (("--service", "nonesuch"), "nonesuch"),
        (("--check", "--fresh"), "do not go together"),
    ],
)
def test_bad_input_leaves_the_file_alone(write, capsys, words, said):
    file = str(write())
    assert run(["bundle", file, *words]) == 2
    assert said in " ".join(capsys.readouterr().err.split())
    assert run(["bundle", file, "--check"]) == 0


def test_it_has_the_packages_that_hosts_install_on_first_use():
    later = {"nfs-ganesha", "nfs-ganesha-ceph", "nfs-common", "open-iscsi", "fdisk", "restic"}
    assert later <= {*debs.wanted(own_catalogue())}
