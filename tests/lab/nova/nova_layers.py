"""The software of a cloud, built once into the cache: layers over the image of emulated hosts.

    hosts:          python, hypervisor, image
    control plane:  databases, brokers, python, image

`python` is Nova with all it imports, `databases` holds those of an empty cloud. Each is made inside
the file system that it is for, so this machine needs none of it installed.
"""

from __future__ import annotations

import hashlib
import json
import shutil
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from bob import paths
from bob.images import store
from bob.machine import apt
from bob.machine.caching import Say, build_once
from bob.machine.programs import run
from bob.sandbox import image, recipe
from bob.toolchain.children import Children

HERE = Path(__file__).parent
CONTROL, HOST, LOCK = HERE / "control", HERE / "host", HERE / "requirements.lock"
HYPERVISOR = (
    "libvirt-daemon-system", "libvirt-daemon-driver-qemu", "libvirt-clients", "python3-libvirt",
    "qemu-utils",
)  # fmt: skip
BROKERS = ("mariadb-server-core", "mariadb-client-core", "rabbitmq-server")
# libvirtd listens for migrations from other hosts, which excludes sockets of systemd. And a soft
# power-off must not wait for guests that do not know ACPI.
MASKED = (
    "libvirtd.socket", "libvirtd-ro.socket", "libvirtd-admin.socket", "libvirtd-tcp.socket",
    "libvirtd-tls.socket", "libvirt-guests.service",
)  # fmt: skip
LIBVIRTD = """\
[Service]
Environment=LD_PRELOAD=/usr/local/lib/sharedfs.so LIBVIRTD_ARGS=--listen
"""
# What wheels for the hosts' Debian are called; pip derives the older names.
PLATFORMS = ("manylinux_2_34_x86_64", "manylinux_2_28_x86_64", "manylinux2014_x86_64")
SECONDS = 1800.0
_STANDARD = recipe.Recipe()
NAMESPACES = ("unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child")


def hosts(say: Say) -> tuple[Path, ...]:
    """The layers of hosts, the highest first."""
    return _python(say), _hypervisor(say)


def control(say: Say) -> tuple[Path, ...]:
    """All the control plane's file system is made of, the highest layer first."""
    below = (_brokers(say), _python(say), image.ensure(say))
    return _databases(below, say), *below


def enter(
    layers: Sequence[Path], folder: Path, upper: Path, *command: str
) -> tuple[list[str], dict[str, str]]:
    """Command line and environment that run `command` on layers; it finds `control` at /srv.

    What it writes goes to `upper`. `folder`, on the same disk, is for what is needed meanwhile.
    """
    settings = {"ROOT": folder / "root", "WORK": folder / "work", "UPPER": upper}
    for place in settings.values():
        place.mkdir(parents=True, exist_ok=True)
    environment = {name: str(place) for name, place in settings.items()}
    environment |= {"LAYERS": ":".join(map(str, layers)), "PROGRAMS": str(CONTROL)}
    return [
        *NAMESPACES,
        "sh",
        "-c",
        (HERE / "enter.sh").read_text(),
        "enter",
        *command,
    ], environment


def _python(say: Say) -> Path:
    def make(folder: Path, layer: Path) -> None:
        say("fetching Nova: a minute or two")
        run(
            sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--no-deps",
            "--implementation", "cp", "--python-version", "3.11", "--only-binary=:all:",
            *(f"--platform={platform}" for platform in PLATFORMS),
            "--target", str(layer / "opt/nova"), "--require-hashes", "--requirement", str(LOCK),
        )  # fmt: skip
        # By the hosts' Python: ours may be another one, and they cannot write here.
        _run_in((image.ensure(say),), folder, "python3", "-m", "compileall", "-qj0", "/opt/nova")

    return _layer("python", [LOCK.read_text(), PLATFORMS], make, say)


def _hypervisor(say: Say) -> Path:
    def make(folder: Path, layer: Path) -> None:
        _install(HYPERVISOR, folder, say)
        units = layer / "etc/systemd/system"
        for unit in MASKED:
            (units / unit).unlink(missing_ok=True)
            (units / unit).symlink_to("/dev/null")
        (units / "libvirtd.service.d").mkdir()
        (units / "libvirtd.service.d/lab.conf").write_text(LIBVIRTD)
        shutil.copy(HOST / "nova-compute.service", units)
        wanted = units / "multi-user.target.wants/nova-compute.service"
        wanted.symlink_to("../nova-compute.service")
        for name in ("libvirtd.conf", "qemu.conf"):
            shutil.copy(HOST / name, layer / "etc/libvirt")
        library = layer / "usr/local/lib/sharedfs.so"
        library.parent.mkdir(parents=True, exist_ok=True)
        options = "-std=c2x", "-shared", "-fPIC", "-O2"  # C23, as Debian 12's GCC spells it
        run("gcc", *options, "-o", str(library), str(HOST / "sharedfs.c"), "-ldl")

    return _layer("hypervisor", [HYPERVISOR, MASKED, LIBVIRTD, _texts(HOST)], make, say)


def _brokers(say: Say) -> Path:
    return installed("brokers", BROKERS, say)


def installed(
    name: str, packages: Sequence[str], say: Say, below: recipe.Recipe = _STANDARD
) -> Path:
    """The layer `name`, which is nothing but Debian packages, for hosts of this recipe."""

    def make(folder: Path, _: Path) -> None:
        _install(packages, folder, say, below)

    return _layer(name, packages, make, say, below)


def _databases(below: Sequence[Path], say: Say) -> Path:
    def make(folder: Path, _: Path) -> None:
        say("making the databases of an empty cloud")
        _run_in(below, folder, "sh", "/srv/schema.sh")

    made_of = [[str(layer) for layer in below], _texts(CONTROL)]
    return _layer("databases", made_of, make, say)


def _layer(
    name: str,
    made_of: object,
    make: Callable[[Path, Path], None],
    say: Say,
    below: recipe.Recipe = _STANDARD,
) -> Path:
    """The layer of that name, unless the cache has it made by `make(folder, folder / "layer")`."""
    parts = json.dumps([below.digest(), made_of], sort_keys=True)
    key = hashlib.sha256(parts.encode()).hexdigest()[:16]

    def build(folder: Path, _: object) -> None:
        layer = folder / "layer"
        layer.mkdir()
        make(folder, layer)
        for rest in set(folder.iterdir()) - {layer}:
            shutil.rmtree(rest)

    return build_once(paths.cache_dir() / "nova" / name / key, build, say) / "layer"


def _texts(folder: Path) -> dict[str, str]:
    """Configuration files and scripts; programs in Python are not part of a layer."""
    files = [path for path in folder.iterdir() if path.is_file() and path.suffix != ".py"]
    return {path.name: path.read_text() for path in files}


def _run_in(layers: Sequence[Path], folder: Path, *command: str) -> None:
    argv, environment = enter(layers, folder, folder / "layer", *command)
    Children().run(
        argv, seconds=SECONDS, env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"} | environment
    )


def _install(
    packages: Sequence[str], folder: Path, say: Say, below: recipe.Recipe = _STANDARD
) -> None:
    """Install Debian packages over the image, as the layers of container images are made."""
    say(f"installing {', '.join(packages)}")
    layer, root, work, debs = (folder / name for name in ("layer", "root", "work", "debs"))
    for place in (layer / "etc", root, work, debs / "partial"):
        place.mkdir(parents=True)
    (layer / "etc/resolv.conf").touch()  # the script lays the machine's over it
    options = apt.private(folder / "apt", apt.source_lines(below.release))
    run("apt-get", "--quiet", *options, "update", cure=apt.UNREACHABLE_CURE)
    settings = {
        "ROOT": str(root),
        "LOWER": str(image.ensure(say, below)),
        "UPPER": str(layer),
        "WORK": str(work),
        "ARCHIVES": str(debs),
        "LISTS": str(folder / "apt/lists"),
        "SOURCES": str(folder / "apt/sources.list"),
        "USERS": "",
        "PACKAGES": " ".join(packages),
        "QUERIED": " ".join(packages),
        "VERSIONS": str(folder / "apt/versions"),
        "REMOVE": "etc/resolv.conf",
    }
    Children().run(
        [*NAMESPACES, "sh", "-c", store.script()],
        seconds=SECONDS,
        env=apt.chroot_environment() | settings,
    )
