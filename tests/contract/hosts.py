"""Three hosts for one clustered service: each has a network namespace and the service's image."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Generic, Self, TypeVar

from bob import toolchain
from bob.images import building, store
from bob.images.recipes import Recipes
from bob.waiting import wait_for

NAMES = ("n1", "n2", "n3")
NETWORK = "10.77.0"
HEALTH = 3308


def run(*command: str) -> None:
    subprocess.run(command, check=True, capture_output=True)


@dataclass
class Node:
    name: str
    address: str
    space: str
    root: Path
    process: subprocess.Popen[bytes] | None = field(default=None, repr=False)

    def health(self, path: str = "/") -> tuple[int, str]:
        """The answer of the program to a check, asked from inside of its own network."""
        command = ["ip", "netns", "exec", self.space, "curl", "--silent", "--max-time", "2"]
        done = subprocess.run(
            [*command, "--write-out", "\n%{http_code}", f"http://{self.address}:{HEALTH}{path}"],
            capture_output=True, text=True, check=False,
        )  # fmt: skip
        text, _, code = done.stdout.rpartition("\n")
        return int(code or 0), text.strip()


N = TypeVar("N", bound=Node)


class Site(Generic[N]):
    """A network with a Consul agent and three nodes, which run `program` as `user`."""

    node_type: type[N]
    service: str
    user: str
    program: str
    release: str | None = None

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.hub = f"bob{self.service[0]}{os.getpid()}"
        self.nodes = {
            name: self.node_type(
                name, f"{NETWORK}.{place}", f"{self.hub}{name}", folder / name / "root"
            )
            for place, name in enumerate(NAMES, start=1)
        }
        self._consul: subprocess.Popen[bytes] | None = None

    def configure(self, node: N) -> None:
        """Put the service's files into a node's root."""
        raise NotImplementedError

    def __enter__(self) -> Self:
        run("ip", "netns", "add", self.hub)
        run("ip", "-n", self.hub, "link", "set", "lo", "up")
        run("ip", "-n", self.hub, "link", "add", "hub", "type", "bridge")
        run("ip", "-n", self.hub, "addr", "add", f"{NETWORK}.254/24", "dev", "hub")
        run("ip", "-n", self.hub, "link", "set", "hub", "up")
        for node in self.nodes.values():
            self._wire(node)
            self._mount(node)
            self.configure(node)
        self._start_consul()
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes.values():
            self.power_off(node.name)
            for inside in ("proc", "dev", ""):
                subprocess.run(
                    ["umount", "--lazy", node.root / inside], check=False, capture_output=True
                )
            subprocess.run(["ip", "netns", "del", node.space], check=False, capture_output=True)
        if self._consul:
            self._consul.kill()
            self._consul.wait()
        subprocess.run(["ip", "netns", "del", self.hub], check=False, capture_output=True)

    def _wire(self, node: Node) -> None:
        run("ip", "netns", "add", node.space)
        run(
            "ip", "-n", self.hub, "link", "add", node.name, "type", "veth",
            "peer", "name", "eth0", "netns", node.space,
        )  # fmt: skip
        run("ip", "-n", self.hub, "link", "set", node.name, "master", "hub", "up")
        run("ip", "-n", node.space, "addr", "add", f"{node.address}/24", "dev", "eth0")
        for device in ("eth0", "lo"):
            run("ip", "-n", node.space, "link", "set", device, "up")

    def _mount(self, node: Node) -> None:
        """The image of the service, as a container sees it."""
        layers = image(self.service, self.release)
        upper, work = node.root.parent / "upper", node.root.parent / "work"
        for path in (node.root, upper, work):
            path.mkdir(parents=True)
        lower = ":".join(str(layer.diff) for layer in reversed(layers))
        run(
            "mount", "-t", "overlay", "overlay",
            "-o", f"lowerdir={lower},upperdir={upper},workdir={work}", str(node.root),
        )  # fmt: skip
        run("mount", "--bind", "/dev", str(node.root / "dev"))

    def _start_consul(self) -> None:
        binary = toolchain.ensure_for_sandbox(["consul"]).consul.path
        log = (self.folder / "consul.log").open("wb")
        self._consul = subprocess.Popen(
            [
                "ip", "netns", "exec", self.hub, str(binary), "agent", "-dev", "-log-level=warn",
                f"-client={NETWORK}.254", f"-bind={NETWORK}.254",
            ],
            stdout=log, stderr=subprocess.STDOUT,
        )  # fmt: skip

        wait_for(self.leader, what="Consul has a leader", deadline=60)

    def _ask(self, path: str, *options: str) -> bytes:
        command = ["ip", "netns", "exec", self.hub, "curl", "--silent", *options]
        done = subprocess.run(
            [*command, f"http://{NETWORK}.254:8500{path}"],
            capture_output=True, check=False,
        )  # fmt: skip
        return done.stdout

    def leader(self) -> bool:
        return b":8300" in self._ask("/v1/status/leader")

    # What is done to nodes

    def power_on(self, *names: str, program: str = "") -> None:
        """Start a node with its program, or with another command."""
        for name in names or NAMES:
            node = self.nodes[name]
            root = node.root
            inside = (
                f"unset TMPDIR; mount -t proc proc {root}/proc && "
                f"exec chroot --userspec={self.user}:{self.user} {root} {program or self.program}"
            )
            with (self.folder / f"{name}.log").open("ab") as log:
                node.process = subprocess.Popen(
                    [
                        "ip", "netns", "exec", node.space, "unshare", "--mount", "--pid", "--fork",
                        "--kill-child", "sh", "-c", inside,
                    ],
                    stdout=log, stderr=subprocess.STDOUT,
                )  # fmt: skip

    def power_off(self, *names: str) -> None:
        """All processes of these nodes end at once."""
        for name in names or NAMES:
            process = self.nodes[name].process
            if process is not None:
                # The first process of its namespace takes all others with it.
                inside = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()
                for pid in inside.split():
                    os.kill(int(pid), signal.SIGKILL)
                process.wait()
                self.nodes[name].process = None

    @staticmethod
    def remove(path: Path) -> None:
        shutil.rmtree(path) if path.is_dir() else path.unlink()

    def cut(self, name: str, lost: bool = True) -> None:
        """The network of a node is lost, or back."""
        run("ip", "-n", self.hub, "link", "set", name, "down" if lost else "up")

    def consul_answers(self, wanted: bool) -> None:
        """Freeze Consul, or let it go on."""
        assert self._consul
        self._consul.send_signal(signal.SIGCONT if wanted else signal.SIGSTOP)

    # What is seen of them

    def serving(self) -> list[str]:
        return [name for name, node in self.nodes.items() if node.health()[0] == 200]

    def told(self) -> str:
        return "; ".join(f"{name}: {node.health()}" for name, node in self.nodes.items())


def image(name: str, release: str | None = None) -> list[store.Layer]:
    """The layers of an image, built if need be."""
    recipes = Recipes(release=release)
    building.build(recipes, [name], fresh=False, say=print)
    return list(store.needed(recipes.chain(name)))
