"""Bob packed for the hosts: what is in it, that it is enough, and when it is another one."""

from __future__ import annotations

import io
import json
import os
import platform
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from inspect import iscode
from pathlib import Path

import pytest

from bob.errors import Permanent
from bob.toolchain.bundle import Bundle, archive, bytecode, content, trimming
from bob.toolchain.bundle.archive import Target, _find, here

# With nothing but the folder and the standard library: names the modules that cannot be imported.
IMPORT_ALL = """
import sys, pkgutil, importlib, json
sys.path.insert(0, sys.argv[1])
failed = {}
for package in map(importlib.import_module, ("bob", "computeha", "healthcheck", "inventory")):
    for module in pkgutil.walk_packages(package.__path__, package.__name__ + "."):
        try:
            importlib.import_module(module.name)
        except Exception as error:
            failed[module.name] = repr(error)
print(json.dumps(failed))
"""
PACK_AGAIN = """
import sys
sys.path.insert(0, sys.argv[1])
from bob.toolchain.bundle import ensure
found = ensure(*sys.argv[2:])
print(found.digest, found.packed)
"""
PLAIN = ["-I", "-S", "-OO", "-W", "ignore", "-c"]


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Bundle]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("BOB_CACHE", str(tmp_path_factory.mktemp("cache")))
        own = list(content.own_files())
        patch.setattr(content, "own_files", lambda: own)  # no edit changes it while tests run
        yield _find(here())


@pytest.fixture(scope="module")
def files(made: Bundle) -> dict[str, bytes]:
    return unpacked(made.packed)


def unpacked(packed: Path) -> dict[str, bytes]:
    tar = subprocess.check_output(["dpkg-deb", "--fsys-tarfile", packed])
    with tarfile.open(fileobj=io.BytesIO(tar)) as members:
        return {one.name: tar[one.offset_data : one.offset_data + one.size] for one in members}


@pytest.fixture(scope="module")
def folder(files: dict[str, bytes], tmp_path_factory: pytest.TempPathFactory) -> Path:
    top = tmp_path_factory.mktemp("unpacked")
    for place, data in files.items():
        (top / place).parent.mkdir(parents=True, exist_ok=True)
        (top / place).write_bytes(data)
    return top


def run_plain(script: str, *words: str | Path, **environment: str) -> str:
    return subprocess.run(
        [sys.executable, *PLAIN, script, *words], capture_output=True, text=True, check=True,
        env={**os.environ, **environment}, timeout=60,
    ).stdout  # fmt: skip


def test_every_module_of_bob_in_it_finds_what_it_needs(folder: Path) -> None:
    assert json.loads(run_plain(IMPORT_ALL, folder)) == {}


def test_openstacksdk_finds_its_plugins_in_it(folder: Path, tmp_path: Path) -> None:
    script = (
        "import sys; sys.path.insert(0, sys.argv[1]); import openstack\n"
        "print(openstack.connect(auth_type='v3token', auth_url='x', token='t').session.auth)"
    )
    assert "v3.token.Token" in run_plain(script, folder, HOME=str(tmp_path))


def test_it_holds_what_a_node_uses_and_nothing_else(files: dict[str, bytes]) -> None:
    assert {"bob-agent", "__main__.py", "bundle.json", "inventory/model.py"} <= files.keys()
    assert "templates/node/consul.service.j2" in files
    assert "jobs/demo/job.nomad.hcl.j2" in files
    for place, data in files.items():
        assert data, place
        assert not place.startswith(("bob/commands/", "bob/sandbox/", "rich/", "/", "..")), place
        assert not place.endswith((".pyi", ".c", "RECORD")), place
        assert not {"test", "tests"} & set(Path(place).parts), place


def test_every_module_has_byte_code_that_is_valid_at_any_time(files: dict[str, bytes]) -> None:
    modules = [place for place in files if bytecode.is_module(place)]
    assert len(modules) > 300
    for place in modules:
        code = files[bytecode.cached(place)]
        assert code[4:8] == bytecode.UNCHECKED


def test_a_program_that_a_service_brings_along_is_left_as_it_is(files: dict[str, bytes]) -> None:
    """It may hold marks of its job's template, which are no Python."""
    place = "sidecars/haproxy/hapsync.py"
    assert place in files
    assert bytecode.cached(place) not in files
    source = b"port = [[ value('port') ]] once {{ key }}\n"
    packed = archive.members([], {"jobs/web/templates/start.py": source}, compiled=True)
    assert source in packed


def test_it_starts_the_daemon_with_the_python_of_the_host(files: dict[str, bytes]) -> None:
    assert files["bob-agent"].startswith(b"#!/bin/sh\n")
    assert b'\nexec "$python" -I -S -OO ' in files["bob-agent"]
    assert b"bob.agent" in files["__main__.py"]
    assert bytecode.OPTIMIZE == 2  # what -OO looks for


def test_it_tells_that_the_python_for_which_it_was_made_is_gone(tmp_path: Path) -> None:
    (tmp_path / "bundle.json").write_text('{"python": "9.9"}')
    start = tmp_path / "bob-agent"
    start.write_bytes(archive.START)
    said = subprocess.run(["sh", start], capture_output=True, text=True, check=False, timeout=60)
    assert "python9.9 is gone" in said.stderr
    assert "bob init -f cluster.yaml" in said.stderr


def test_equal_code_is_packed_once(made: Bundle) -> None:
    written = made.packed.stat().st_mtime_ns
    assert _find(here()) == made
    assert made.packed.stat().st_mtime_ns == written


def test_other_code_has_another_digest_but_the_same_libraries(
    made: Bundle, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cache = made.packed.parents[1]
    (libraries,) = cache.glob("libraries-*.tar")
    written = libraries.stat().st_mtime_ns
    changed = tmp_path / "changed.py"
    changed.write_text("CHANGED = 1\n")
    own = [*content.own_files(), content.Entry("bob/changed.py", changed, "0" * 64)]
    monkeypatch.setattr(content, "own_files", lambda: own)
    other = _find(here())
    assert other.digest != made.digest
    assert [libraries] == list(cache.glob("libraries-*.tar"))
    assert libraries.stat().st_mtime_ns == written


def test_a_node_packs_the_folder_it_runs_from(
    made: Bundle, folder: Path, files: dict[str, bytes], tmp_path: Path
) -> None:
    target = here()
    said = run_plain(
        PACK_AGAIN, folder, target.python, target.machine, BOB_CACHE=str(tmp_path / "cache")
    )
    digest, packed = said.split()
    assert digest == made.digest
    assert unpacked(Path(packed)) == files


def test_a_node_cannot_pack_for_another_python(folder: Path, tmp_path: Path) -> None:
    with pytest.raises(subprocess.CalledProcessError) as caught:
        run_plain(PACK_AGAIN, folder, "3.99", platform.machine(), BOB_CACHE=str(tmp_path))
    assert "this node cannot package Bob for Python 3.99" in caught.value.stderr


def test_the_lock_has_the_sums_of_every_library() -> None:
    names = list(content.libraries())
    assert {"pydantic", "pydantic-core", "requests", "cryptography", "paramiko"} <= set(names)
    assert not {"rich", "typer", "pytest", "mypy"} & set(names)
    for name, pin in zip(names, content.pins(names), strict=True):
        assert pin.startswith(f"{name}==")
        assert "--hash=sha256:" in pin


def test_a_library_that_the_lock_does_not_name_is_refused() -> None:
    with pytest.raises(Permanent, match="does not list nonesuch"):
        content.pins(["nonesuch"])


def test_what_pip_cannot_fetch_is_told_with_a_way_out(tmp_path: Path) -> None:
    with pytest.raises(Permanent, match=r"Bob's libraries for Python 3.11 on x86_64") as caught:
        content.download(tmp_path, ["requests==0 --hash=sha256:00"], "3.11", "x86_64")
    assert caught.value.cure == content.CURE


def test_targets_differ_in_python_and_processor() -> None:
    digests = {
        content.digest_of(["1", repr(target)])
        for target in (Target("3.11", "x86_64"), Target("3.13", "x86_64"), Target("3.11", "arm"))
    }
    assert len(digests) == 3


def test_an_extension_without_debug_information_is_loaded(folder: Path) -> None:
    (extension,) = folder.glob("zstandard/backend_c.*.so")
    assert extension.stat().st_size < 3_000_000
    script = "import sys; sys.path.insert(0, sys.argv[1]); import zstandard as z; print(z.backend)"
    assert run_plain(script, folder).strip() == "cext"


def test_only_elf_files_are_shortened() -> None:
    assert trimming.loaded(b"#!/bin/sh\n") == b"#!/bin/sh\n"
    assert trimming.loaded(b"") == b""


def test_the_libraries_follow_the_lock_and_not_what_is_installed(tmp_path, monkeypatch) -> None:
    assert content.libraries().keys() == content.locked().keys()
    assert {"pytest", "flask", "rich"}.isdisjoint(content.locked())
    more = "newcomer==1.0 \\\n    --hash=sha256:00\n    # via\n    #   pytest\n    #   requests\n"
    (tmp_path / "lock").write_text(
        content.LOCK.read_text().replace("\nidna==", "\nidna==0.") + more
    )
    monkeypatch.setattr(content, "LOCK", tmp_path / "lock")
    assert content.locked().keys() - content.libraries().keys() == {"idna", "newcomer"}


def test_it_speaks_redfish_and_acme(folder: Path) -> None:
    code = "import computeha.bmc.redfish, bob.acme.client"
    subprocess.run([sys.executable, "-S", "-c", code], cwd=folder, check=True)


def test_trimming_a_library_changes_none_of_its_code(files: dict[str, bytes]) -> None:
    def code(source):
        return instructions(compile(source, "", "exec", optimize=bytecode.OPTIMIZE))

    def instructions(it):
        return (it.co_code, it.co_names, [*map(instructions, it.co_consts)]) if iscode(it) else it

    for library in content.libraries().values():
        for each in content.library_files(library):
            if (
                each.place.endswith(".py")
                and (source := each.source.read_bytes()) != files[each.place]
            ):
                assert code(source) == code(files[each.place]), each.place


def test_trimming_keeps_line_numbers_licenses_and_what_only_looks_like_a_comment() -> None:
    source = b'def f():\n    # why\n    return """\n    # text\n    """\n'
    assert trimming.trimmed("lib/a.py", source) == source.replace(b"    # why", b"")
    assert trimming.trimmed("bob/a.py", source) == source
    licensed = source.replace(b"why", b"Copyright")
    assert trimming.trimmed("lib/a.py", licensed) == licensed
