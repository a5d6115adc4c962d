"""Build dist/bob_VERSION_ARCH.deb: the `bob` command with its own libraries, in /usr/lib/bob.

The package is a virtual environment on the system's Python. It has the libraries of
requirements.lock for the Python of every supported Debian and Ubuntu release, so the command
survives an OS upgrade. Building needs only dpkg and dpkg-deb from Debian's packaging tools.
"""

import platform
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bob import version
from bob.toolchain.bundle import content

PROJECT = Path(__file__).resolve().parents[1]
PYTHONS = ("3.11", "3.12", "3.13", "3.14", "3.15")  # from Debian 12's to the latest
HOME = "usr/lib/bob"
CONTROL = """\
Package: bob
Version: {version}
Architecture: {architecture}
Maintainer: The authors of Bob
Section: admin
Priority: optional
Depends: python3 (>= 3.11), python3 (<< 3.16), openssh-client
Recommends: qemu-utils
Suggests: sshfs
Installed-Size: {kilobytes}
Description: self-healing control plane for a private cloud
 Bob turns three or more bare Linux servers into a cluster of Consul and Nomad
 that runs the services of a private cloud and heals itself.
"""
START = f"""\
#!/{HOME}/bin/python3 -I
import sys
from bob.__main__ import main
sys.exit(main())
"""
SCRIPTS = {
    "postinst": f"""\
#!/bin/sh
set -e
[ "$1" != configure ] || /{HOME}/bin/python3 -I -m compileall -q /{HOME}/lib || true
""",
    "prerm": f"""\
#!/bin/sh
set -e
find /{HOME} -name __pycache__ -type d -prune -exec rm -r {{}} +
""",
}


def libraries(site: Path, work: Path) -> None:
    """Install the libraries for all `PYTHONS` into `site`; their extensions' filenames differ."""
    pins = content.pins(content.locked(unused=frozenset()))

    def fetch(python: str) -> Path:
        part = work / python
        part.mkdir()
        content.download(part, pins, python, platform.machine())
        return part

    with ThreadPoolExecutor(len(PYTHONS)) as pool:  # pip mostly waits for the next file
        parts = list(pool.map(fetch, PYTHONS))
    for part in parts:
        records = {file: file.read_text() for file in site.glob("*.dist-info/RECORD")}
        shutil.copytree(part / "site", site, dirs_exist_ok=True)
        for file, text in records.items():  # RECORD must list the files for every Python
            lines = dict.fromkeys([*text.splitlines(), *file.read_text().splitlines()])
            file.write_text("\n".join(lines) + "\n")


def build(work: Path, target: Path) -> Path:
    """Build the package in the directory `target`, and return its path."""
    root = work / "root"
    home = root / HOME
    site = home / f"lib/python{PYTHONS[0]}/site-packages"
    site.mkdir(parents=True)
    libraries(site, work)
    shutil.rmtree(site / "bin", ignore_errors=True)  # the libraries' scripts
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-build-isolation"]
    subprocess.run([*pip, "--no-compile", "--target", site, PROJECT], check=True)
    shutil.rmtree(site / "bin", ignore_errors=True)  # our script, with this machine's shebang
    for python in PYTHONS[1:]:
        (home / f"lib/python{python}").symlink_to(f"python{PYTHONS[0]}")
    (home / "pyvenv.cfg").write_text("home = /usr/bin\ninclude-system-site-packages = false\n")
    (home / "bin").mkdir()
    (home / "bin/python3").symlink_to("/usr/bin/python3")
    (home / "bin/bob").write_text(START)
    (home / "bin/bob").chmod(0o755)
    (root / "usr/bin").mkdir()
    (root / "usr/bin/bob").symlink_to("../lib/bob/bin/bob")
    return pack(root, target)


def pack(root: Path, target: Path) -> Path:
    """Add the control file and maintainer scripts to `root`, and build the .deb."""
    asked = ["dpkg", "--print-architecture"]
    architecture = subprocess.run(asked, capture_output=True, text=True, check=True).stdout.strip()
    size = sum(file.lstat().st_size for file in root.rglob("*")) // 1024
    (root / "DEBIAN").mkdir()
    (root / "DEBIAN/control").write_text(
        CONTROL.format(version=version.full(), architecture=architecture, kilobytes=size)
    )
    for name, text in SCRIPTS.items():
        (root / "DEBIAN" / name).write_text(text)
        (root / "DEBIAN" / name).chmod(0o755)
    package = target / f"bob_{version.full()}_{architecture}.deb"
    target.mkdir(parents=True, exist_ok=True)
    subprocess.run(
        ["dpkg-deb", "--root-owner-group", "-Zzstd", "--build", root, package],
        check=True,
        stdout=subprocess.DEVNULL,
    )
    return package


def main() -> None:
    """Build the package in dist/, or in the directory given as the first argument."""
    target = Path(sys.argv[1]) if sys.argv[1:] else PROJECT / "dist"
    work = target / ".building"
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    try:
        print(build(work, target))  # noqa: T201
    finally:
        shutil.rmtree(work)


if __name__ == "__main__":
    main()
