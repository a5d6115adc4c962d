"""An operator who is not root, and has installed Bob from a wheel."""

from __future__ import annotations

import pwd
import shutil
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from bob import paths, toolchain
from tests.lab.harness import Lab

PROJECT = Path(__file__).parents[2]
USER = pwd.getpwnam("nobody")
IDS = f"--reuid={USER.pw_uid}", f"--regid={USER.pw_gid}", "--clear-groups"


@dataclass(frozen=True)
class Workstation(Lab):
    """Commands can read only what a test puts below `home`."""

    program: Path
    variables: dict[str, str]

    @property
    def home(self) -> Path:
        return self.state.parent

    @property
    def key(self) -> Path:
        return self.home / "host-key"

    @property
    def environment(self) -> dict[str, str]:
        kept = {name: text for name, text in super().environment.items() if name != "PYTHONPATH"}
        own = {"HOME": str(self.home), "BOB_CACHE": str(self.home / "cache")}
        return kept | own | {"PATH": "/usr/bin:/bin"} | self.variables

    def command(self, *words: str) -> list[str]:
        subprocess.run(["chown", "-fhR", f"{USER.pw_uid}", self.home], check=False)
        return ["setpriv", *IDS, "env", f"--chdir={self.home}", str(self.program), *words]

    def copy_toolchain(self) -> None:
        """A user would download Consul and Nomad. Here they may take long to build."""
        for tool in toolchain.ensure_for_sandbox():
            shutil.copytree(
                tool.slot, self.home / "cache" / tool.slot.relative_to(paths.cache_dir())
            )


@contextmanager
def workstation(sandbox, **variables):
    """pip chooses the libraries' versions, as it does for a user."""
    with TemporaryDirectory() as directory:
        root = Path(directory)
        root.chmod(0o755)
        build = "wheel", "--quiet", "--no-deps", "--no-build-isolation", f"--wheel-dir={root}"
        subprocess.run([sys.executable, "-m", "pip", *build, PROJECT], check=True, timeout=300)
        subprocess.run(["/usr/bin/python3", "-m", "venv", root / "venv"], check=True, timeout=300)
        pip = root / "venv/bin/pip"
        subprocess.run([pip, "install", "--quiet", *root.glob("*.whl")], check=True, timeout=900)
        made = Workstation(sandbox, root / "home/state", root / "venv/bin/bob", variables)
        made.home.mkdir()
        shutil.copy(sandbox.layout.ssh_key, made.key)
        yield made
