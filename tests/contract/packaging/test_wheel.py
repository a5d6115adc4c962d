"""What `pip install .` gives: a working `bob` with its data, away from the source tree."""

from __future__ import annotations

import os
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from bob import __version__, version

PROJECT = Path(__file__).parents[3]
BUNDLE = "from bob.toolchain.bundle import archive as a; print(a.ensure(**vars(a.here())).packed)"


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with the installed packages; dependencies come from this environment."""
    target = tmp_path_factory.mktemp("site")
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-build-isolation"]
    subprocess.run([*pip, "--target", str(target), str(PROJECT)], check=True, timeout=120)
    return target


def output(*argv: str | Path, home: Path, **variables: str) -> str:
    clean = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    environment = clean | {"BOB_STATE": str(home / "state")} | variables
    return subprocess.check_output(argv, text=True, cwd=home, env=environment, timeout=600).strip()


@pytest.mark.full
def test_a_wheel_and_a_git_url_give_hosts_the_same_bundle(tmp_path: Path) -> None:
    """The wheel runs with the locked libraries; the other one with pip's choice and an old idna."""
    run = partial(output, home=tmp_path)
    run("git", "clone", "--quiet", PROJECT, "clone")
    pip, alone = ("-m", "pip", "--quiet"), ("--no-deps", "--no-build-isolation")
    run(sys.executable, *pip, "wheel", *alone, "./clone")
    (wheel,) = tmp_path.glob("*.whl")
    run(sys.executable, *pip, "install", *alone, "--target", "site", wheel)
    run(sys.executable, "-m", "venv", "venv")
    run("venv/bin/python", *pip, "install", f"git+file://{tmp_path}/clone", "idna==3.7")

    named = f"{__version__}+g{run('git', '-C', 'clone', 'rev-parse', '--short=8', 'HEAD')}"
    assert (run("venv/bin/bob", "--version"), wheel.name.split("-")[1]) == (named, named)
    assert "nodes:" in run("venv/bin/bob", "inventory", "example")
    first = run(sys.executable, "-c", BUNDLE, PYTHONPATH="site", BOB_CACHE=f"{tmp_path}/first")
    second = run("venv/bin/python", "-c", BUNDLE, BOB_CACHE=f"{tmp_path}/second")
    assert Path(first).parent.name == Path(second).parent.name
    for packed, directory in ((first, "a"), (second, "b")):
        run("dpkg-deb", "--extract", packed, directory)
    assert run("diff", "--recursive", "--exclude=__pycache__", "a", "b") == ""
    assert [each.parents[2].name for each in tmp_path.glob("*/toolchain/bob/download-*")] == [
        "second"
    ]


def test_it_knows_its_commit_without_git(installed: Path, tmp_path: Path) -> None:
    (metadata,) = installed.glob("bob-*.dist-info")
    assert f"bob-{bob(installed, tmp_path, '--version').stdout.strip()}" == metadata.stem
    assert metadata.stem.removesuffix(".dirty") == f"bob-{version.full()}".removesuffix(".dirty")


def bob(installed: Path, folder: Path, *words: str) -> subprocess.CompletedProcess[str]:
    code = "from bob.__main__ import main; main()"
    environment = {**os.environ, "PYTHONPATH": str(installed), "BOB_STATE": str(folder / "state")}
    return subprocess.run(
        [sys.executable, "-P", "-c", code, *words], capture_output=True, text=True, cwd=folder,
        env=environment, timeout=60,
    )  # fmt: skip


def test_it_runs_from_where_it_was_installed(installed: Path, tmp_path: Path) -> None:
    where = subprocess.run(
        [sys.executable, "-P", "-c", "import bob; print(bob.__file__)"], capture_output=True,
        text=True, cwd=tmp_path, env={**os.environ, "PYTHONPATH": str(installed)}, check=True,
    )  # fmt: skip
    assert where.stdout.startswith(str(installed))


def test_the_example_inventory_passes_its_own_check(installed: Path, tmp_path: Path) -> None:
    example = bob(installed, tmp_path, "inventory", "example")
    (tmp_path / "cluster.yaml").write_text(example.stdout)
    check = bob(installed, tmp_path, "inventory", "check", "-f", "cluster.yaml")
    assert check.returncode == 0, check.stderr


def test_the_services_travel_along(installed: Path, tmp_path: Path) -> None:
    result = bob(installed, tmp_path, "deploy", "nonesuch")
    assert result.returncode == 2
    assert "demo" in result.stderr


@pytest.mark.parametrize(
    "data",
    [
        "templates/node/consul.service.j2",
        "templates/node/nomad.service.j2",
        "templates/node/bob-agent.service.j2",
        "templates/node/healthcheck.service.j2",
        "templates/node/computeha.service.j2",
        "healthcheck/node/links.py",
        "bob/toolchain/bundle/requirements.lock",
        "bob/toolchain/modules/consul/go.sum",
        "bob/toolchain/modules/consul-template/go.mod",
        "jobs/demo/job.nomad.hcl.j2",
        "images/base.yaml",
        "bob/images/layer.sh",
    ],
)
def test_data_files_are_there(installed: Path, data: str) -> None:
    assert (installed / data).is_file()
