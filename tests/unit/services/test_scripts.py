"""Sidecars reach their tasks as single scripts, whose text changes only with their code."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from pathlib import Path

import pytest

from bob.errors import Permanent
from bob.services.catalogue import Catalogue, render, scripts
from bob.services.jobs import definition

ROOT = Path(__file__).parents[3]
SOURCES = sorted(file for root in scripts.ROOTS for file in (ROOT / root).rglob("*.py"))
STANDARD_LIBRARY_ONLY = (
    "galera_bootstrap.node", "galera_bootstrap.backup.program", "tunnel.node",
    "sidecars.compute.host", "sidecars.compute.hypervisor", "sidecars.compute.wire",
    "sidecars.haproxy.hapsync", "sidecars.haproxy.haptcp", "sidecars.rabbitmq.node",
    "sidecars.redis.start", "sidecars.registry.registry", "sidecars.openstack.keystone_wsgi",
)  # fmt: skip


def isolated(directory: Path, code: str) -> str:
    """Run code with a Python that sees nothing of Bob but the files in `directory`."""
    argv = [sys.executable, "-IS", "-c", f"import sys; sys.path.insert(0, '.'); {code}"]
    return subprocess.check_output(argv, cwd=directory, text=True, timeout=60)


def code_of(source: str) -> str:
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(getattr(node, "body", None), list):
            node.body = [
                each for each in node.body
                if not isinstance(each, ast.Pass)
                and not (isinstance(each, ast.Expr) and isinstance(each.value, ast.Constant))
            ]  # fmt: skip
    return ast.dump(tree)


def test_stripping_changes_no_code() -> None:
    for file in SOURCES:
        assert code_of(scripts.stripped(file.read_text())) == code_of(file.read_text()), file


def test_strings_keep_their_hashes_and_blank_lines() -> None:
    source = '''"""Module."""

TEXT = """a # b

# c
"""  # comment
# comment


class Empty(Exception):
    """Two

    paragraphs."""
'''
    wanted = 'TEXT = """a # b\n\n# c\n"""\nclass Empty(Exception):\n    pass\n'
    assert scripts.stripped(source) == wanted


@pytest.mark.parametrize("module", STANDARD_LIBRARY_ONLY)
def test_a_script_needs_nothing_but_python(module: str, tmp_path: Path) -> None:
    (tmp_path / "shipped.py").write_text(scripts.script(module))
    assert isolated(tmp_path, "import shipped; print(shipped.__name__)") == "shipped\n"


def definitions(monkeypatch: pytest.MonkeyPatch, edit=lambda file, text: text) -> dict[str, str]:
    """The digests of all jobs, with every file of the repository as `edit` makes it."""
    read_text, read_bytes = Path.read_text, Path.read_bytes
    with monkeypatch.context() as patch:
        patch.setattr(Path, "read_text", lambda file, **how: edit(file, read_text(file, **how)))
        patch.setattr(Path, "read_bytes", lambda f: edit(f, read_bytes(f).decode()).encode())
        scripts.script.cache_clear()
        scripts._source.cache_clear()
        catalogue = Catalogue()
        found = {name: definition(catalogue, name, "image:1") for name in catalogue.names()}
    scripts.script.cache_clear()
    scripts._source.cache_clear()
    return found


def test_a_comment_restarts_nothing_and_code_only_its_own_service(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def comment(file: Path, text: str) -> str:
        if file in SOURCES:
            text = re.sub(r'(?m)^( *""")(?=[A-Z])', r"\1More\n\nwords. ", text)
            return f"# A comment.\n\n{text}\n\n# Another one.\n"
        return text + {".sh": "# A comment.\n", ".erl": "% A comment.\n"}.get(file.suffix, "")

    def code(file: Path, text: str) -> str:
        return text + "NEW = 1\n" if file == ROOT / "sidecars/redis/peers.py" else text

    before = definitions(monkeypatch)
    assert definitions(monkeypatch, comment) == before
    changed = definitions(monkeypatch, code)
    assert [name for name in before if changed[name] != before[name]] == ["redis"]


def test_operators_templates_still_ship_the_packages_and_shared_scripts(tmp_path: Path) -> None:
    """As the jobs of a7111265 did, which operators may have copied."""
    for name in ("localconsul", "galera_bootstrap", "tunnel"):
        (tmp_path / name).mkdir()
        for file, text in scripts.package(name).items():
            (tmp_path / name / file).write_text(text)
    names = "Consul, Entry, Session, Unreachable, answer_checks"
    for code in (
        f"from localconsul import {names}",
        "import galera_bootstrap.node",
        "import tunnel.node",
    ):
        assert isolated(tmp_path, f"{code}; print('ok')") == "ok\n"
    for file in ("once.py", "alive.py"):
        assert "def main(" in Catalogue().shared(file)


@pytest.mark.parametrize(
    ("service", "path"),
    [
        ("mariadb", "galera_bootstrap/node.py"),
        ("rabbitmq", "jobs/rabbitmq/node.py"),
        ("redis", "start.py"),
    ],
)
def test_a_replaced_start_command_finds_its_program(service: str, path: str) -> None:
    catalogue = Catalogue()
    assert f'"local/{path}"' in render(catalogue, catalogue.service(service), "image:1")


@pytest.mark.parametrize(
    "name", ["bob.errors", "sidecars.none", "sidecars/../x", "sidecars..x", ""]
)
def test_only_sidecars_are_shipped(name: str) -> None:
    with pytest.raises(Permanent, match="unknown sidecar"):
        scripts.script(name)
