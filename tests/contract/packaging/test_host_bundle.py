"""Bob's bundle on Debian's Python, as on the hosts, whichever Python has packed it."""

from __future__ import annotations

import json
import platform
import shutil
import subprocess
from pathlib import Path

import pytest

from bob.toolchain import bundle
from computeha.bmc.session import program
from tests import debian_python
from tests.unit.toolchain.test_bundle import IMPORT_ALL, PLAIN


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    top = tmp_path_factory.mktemp("bundle")
    packed = bundle.ensure(debian_python.version(), platform.machine()).packed
    subprocess.run(["dpkg-deb", "--extract", packed, top], check=True, timeout=120)
    return top


def headers(top: Path) -> dict[Path, bytes]:
    """The Python version, the flags and the source's hash of each bytecode file."""
    return {file.relative_to(top): file.read_bytes()[:16] for file in top.rglob("*.pyc")}


def test_every_module_imports_without_compiling_anything(folder: Path) -> None:
    before = headers(folder)
    argv = debian_python.PYTHON, *PLAIN, IMPORT_ALL, folder
    assert json.loads(subprocess.check_output(argv, timeout=120)) == {}
    assert len(before) > 300
    assert headers(folder) == before


def test_its_size_is_limited(folder: Path) -> None:
    assert sum(file.stat().st_size for file in folder.rglob("*") if file.is_file()) < 83_000_000


def test_it_starts_the_child_that_asks_a_bmc(folder: Path) -> None:
    """It ends at once when there is nobody to ask for."""
    assert (folder / program(folder)[0]).exists()
    subprocess.run(["sh", *program(folder)], stdin=subprocess.DEVNULL, check=True, timeout=60)


def test_a_host_compiles_what_the_workstation_could_not(folder: Path, tmp_path: Path) -> None:
    sources = tmp_path / "sources"
    shutil.copytree(folder, sources, ignore=shutil.ignore_patterns("__pycache__"))
    script = bundle.compile_script(debian_python.version())
    subprocess.run(["sh", "-c", script], cwd=sources, check=True, timeout=300)
    assert headers(sources) == headers(folder)
