"""A cluster at native speed: one replica's programs, and the workers' disk booted in containers.

It needs network, mount and PID namespaces of its own, whose end takes everything down.
"""

import json
import ssl
import subprocess
import time
from contextlib import suppress
from dataclasses import replace

from bob.cloud import guest
from bob.machine.programs import run
from bob.project_services.k8s import jobs, pki
from bob.project_services.k8s.keeping import orders
from bob.sandbox import registry
from bob.sandbox.container import NSPAWN_SETTINGS, in_cgroups
from bob.sandbox.recipe import BARE_FILES
from bob.services.catalogue.scripts import script
from sidecars.k8s import programs
from sidecars.k8s.local import Local
from tests.lab.harness import LONG, await_true
from tests.unit.project_services.k8s_records import running, worker

ADDRESS, REGISTRY = "192.168.0.101", "192.168.0.101:5000"
CGROUPS = "etc/systemd/system/sandbox-cgroups.service"
IN_A_CONTAINER = {
    "cgroupDriver: systemd": "cgroupDriver: cgroupfs\nfailSwapOn: false\nfailCgroupV1: false\n"
    "imageGCHighThresholdPercent: 100\n"
    "evictionHard: {nodefs.available: 1Gi}",
    "set -eu": "set -eu; for each in vm/overcommit_memory kernel/panic kernel/panic_on_oops; do "
    "echo 0 >/run/${each#*/}; mount --bind /run/${each#*/} /proc/sys/$each; done",
    "--proxy-mode=nftables": "--proxy-mode=nftables --conntrack-max-per-core=0",
}
"""Changes to the user data, as the kernel's settings, cgroups and disk belong to this machine."""


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


class Cluster:
    def __init__(self, work):
        self.work, self.disk, self.kubeconfig = work, work / "disk", work / "kubeconfig"
        made = running(
            [worker(e, token=pki.new_token()) for e in (1, 2)], mirror=f"http://{REGISTRY}"
        )
        self.spec, self.state = (
            made.spec,
            replace(
                made.state,
                secrets=pki.new_secrets(made.spec.id),
                address=ADDRESS,
                public=ADDRESS,
                founded=False,
                admins=[pki.user_name("e2e")],
                login={"token": "", "project": "", "ca": "", "endpoints": {}},
            ),
        )
        self.orders = orders(replace(made, state=self.state))
        self.kubeconfig.write_text(pki.kubeconfig(self.spec, self.state, "e2e"))

    def _start(self, name, *words):
        with (self.work / f"{name}.log").open("w") as log:
            subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _overlay(self, name, lower):
        upper, work, root = parts = [self.work / name / e for e in ("upper", "work", "root")]
        for each in parts:
            each.mkdir(parents=True)
        options = f"lowerdir={':'.join(map(str, lower))},upperdir={upper},workdir={work}"
        run("mount", "-t", "overlay", "-o", options, "overlay", str(root))
        return root

    def start(self, layers, disk, cgroups):
        """Start everything. `cgroups` returns the cgroup directories for a worker's name."""
        run(
            "ip",
            "-batch",
            "-",
            text=f"""
            link set lo up
            link add lan address 02:00:00:00:00:01 up type bridge
            address add {ADDRESS}/24 dev lan
            route add {self.spec.pods} dev lan
        """,
        )
        write(
            self.work,
            {"registry.yml": registry.configuration(REGISTRY, self.work / "registry", "e2e")},
        )
        self._start("registry", registry.ensure(print), "serve", self.work / "registry.yml")
        self._control_plane(self._overlay("replica", [each.diff for each in reversed(layers)]))
        run("qemu-img", "convert", str(disk), f"{self.disk}.raw")
        run(
            "mount",
            "--mkdir",
            "-o",
            f"ro,offset={guest.FIRST * guest.SECTOR}",
            f"{self.disk}.raw",
            str(self.disk),
        )
        for each in self.state.workers:
            self._boot(each, self._overlay(each.name, [self.disk]), cgroups(each.name))

    def _control_plane(self, root):
        first = self.state.members[0]
        member = replace(first, certificates=pki.of_member(self.spec, self.state, first))
        files = programs.files(self.orders, member) | {
            "controller.py": script("sidecars.k8s.controller.main"),
            "orders.json": self.orders.dump().decode(),
        }
        write(root / programs.CONFIG[1:], files)
        self._sockets = root / programs.RUN[1:]
        self._sockets.mkdir(parents=True)
        run("mount", "-t", "proc", "proc", f"{root}/proc")
        run("mount", "--bind", "/dev", f"{root}/dev")
        api = Local(
            self._sockets / programs.API_SOCKET, ssl.create_default_context(cadata=files["ca.crt"])
        )

        def start(*names):
            for each in names:
                self._start(
                    each,
                    "chroot",
                    root,
                    "env",
                    "-C",
                    programs.RUN,
                    *programs.commands(self.orders, member)[each],
                )

        def is_ready():
            with suppress(OSError):
                return api.ask("/readyz")[0] == 200

        start(programs.ETCD, programs.API, programs.RELAY)
        await_true(is_ready, what="the API", deadline=LONG)
        start(programs.CONTROLLER, programs.MANAGER, programs.SCHEDULER)

    def _boot(self, node, root, cgroups):
        user_data, runtime = jobs.user_data(self.spec, self.state, node), "etc/containerd/k8s.toml"
        for old, new in IN_A_CONTAINER.items():
            assert old in user_data
            user_data = user_data.replace(old, new)
        write(
            root,
            {
                "root/config-2/openstack/latest/user_data": user_data,
                runtime: (root / runtime)
                .read_text()
                .replace("SystemdCgroup = true", "SystemdCgroup = false")
                .replace("sandbox_image", "restrict_oom_score_adj = true\nsandbox_image"),
                "etc/fstab": "",
                "etc/hostname": node.name,
                "etc/systemd/system/first-login.service": "",
                "etc/systemd/network/10-drive-0.network": "[Match]\nName=host0\n"
                f"[Network]\nAddress={node.address}/24\nGateway={ADDRESS}\n",
                CGROUPS: BARE_FILES[CGROUPS],
                "etc/systemd/system/sysinit.target.d/own.conf": "[Unit]\n"
                "Wants=sandbox-cgroups.service",
            },
        )
        binds = [root.with_name(each) for each in ("containerd", "kubelet")]
        for each in binds:
            each.mkdir()
        self._start(
            node.name, *in_cgroups(cgroups),
            "env", *map("=".join, NSPAWN_SETTINGS.items()),
            "systemd-nspawn", "--register=no", "--keep-unit", "--boot", f"--directory={root}",
            f"--machine={node.name}", "--network-bridge=lan", "--resolv-conf=off", "--timezone=off",
            "--link-journal=no", "--console=pipe",
            "--capability=all", "--bind=/dev/null:/dev/kmsg",
            *(f"--bind={each}:/var/lib/{each.name}" for each in binds),
        )  # fmt: skip

    def await_workers(self):
        def are_ready():
            with suppress(FileNotFoundError):
                nodes = json.loads((self._sockets / "report.json").read_text()).get("nodes", {})
                return sum(each["ready"] for each in nodes.values()) == len(self.state.workers)

        began = time.monotonic()
        await_true(are_ready, what="the workers", deadline=LONG)
        print(f"the workers are Ready {time.monotonic() - began:.0f} s after their start")
