"""Tempest in a virtual environment of its own."""

from __future__ import annotations

import configparser
import hashlib
import os
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from bob.toolchain import cache
from tests.debian_python import PYTHON
from tests.interop.tempest.report import untagged

HERE = Path(__file__).parent
LOCK = HERE / "requirements.lock"
INSTALL_SECONDS, RUN_SECONDS = 900, 6 * 3600
Settings = Mapping[str, Mapping[str, object]]


@dataclass(frozen=True)
class Tempest:
    """`output` gets its log."""

    venv: Path
    output: Path

    @classmethod
    def install(cls, output: Path) -> Tempest:
        venv = cache.home("tempest") / hashlib.sha256(LOCK.read_bytes()).hexdigest()[:16]
        if not (venv / ".ready").exists():
            subprocess.run([PYTHON, "-m", "venv", "--clear", venv], check=True)
            pip = [venv / "bin/pip", "install", "--quiet", "--no-deps", "--require-hashes"]
            subprocess.run([*pip, "-r", LOCK], check=True, timeout=INSTALL_SECONDS)
            (venv / ".ready").touch()
        return cls(venv, output.resolve())

    def tests(self) -> list[str]:
        listed = self.venv / "tests.txt"
        if not listed.exists():
            with tempfile.TemporaryDirectory() as work:
                command, environment = self._stestr(Path(work), {})
                found = subprocess.check_output([*command, "list"], cwd=work, env=environment)
            listed.write_bytes(found)
        return sorted(listed.read_text().split())

    def run(
        self, tests: Sequence[str], settings: Settings, results: Path, workers: int, netns: str = ""
    ) -> None:
        """Appends a JSON line to `results` as each test ends. `netns` confines their traffic."""
        with tempfile.TemporaryDirectory() as work:
            command, environment = self._stestr(Path(work), settings)
            Path(work, "tests").write_text("\n".join({*tests, *map(untagged, tests)}))
            command += ["run", "--subunit", "--load-list=tests", f"--concurrency={workers}"]
            command[:0] = ["nsenter", f"--net=/run/netns/{netns}"] if netns else []
            with subprocess.Popen(
                command, cwd=work, env=environment, stdout=subprocess.PIPE
            ) as run:
                try:
                    collect = [self.venv / "bin/python", "-P", HERE / "collect.py", results]
                    subprocess.run(collect, stdin=run.stdout, check=True, timeout=RUN_SECONDS)
                finally:
                    run.terminate()

    def _stestr(self, work: Path, settings: Settings) -> tuple[list[str], dict[str, str]]:
        config = configparser.ConfigParser(interpolation=None)
        log = {"log_file": self.output / "tempest.log", "use_stderr": False}
        config.read_dict({"DEFAULT": log, "oslo_concurrency": {"lock_path": work}, **settings})
        with (work / "tempest.conf").open("w") as file:
            config.write(file)
        (packages,) = self.venv.glob("lib/*/site-packages")
        command = [
            f"{self.venv}/bin/stestr", f"--test-path={packages}/tempest/test_discover",
            f"--top-dir={packages}", r"--group-regex=([^\.]*\.)*",
        ]  # fmt: skip
        subprocess.run([command[0], "init"], cwd=work, check=True)
        own = {"TEMPEST_CONFIG_DIR": str(work), "PYTHON": f"{self.venv}/bin/python"}
        # Neutron's plugin needs sudo only to log the state of this machine's namespaces.
        (work / "sudo").symlink_to("/bin/true")
        own["PATH"] = f"{work}:{os.environ['PATH']}"
        if ca := config.get("identity", "ca_certificates_file", fallback=""):
            own["SSL_CERT_FILE"] = ca  # the dashboard test ignores that option
        return command, os.environ | own
