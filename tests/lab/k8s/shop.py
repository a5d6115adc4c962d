"""A member's Kubernetes cluster `shop`, with stock kubectl and Helm."""

import json
import os
import subprocess
import time
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path

import requests

from bob import paths
from bob.machine.caching import build_once
from bob.project_services.k8s import listing, records
from bob.toolchain.children import Children
from bob.toolchain.kubernetes import SANDBOX
from bob.toolchain.model import Run
from bob.toolchain.progress import SILENT
from bob.toolchain.sources import conda
from tests.lab.batching import batched
from tests.lab.clouds import BUILD_SECONDS, given_or_reduced
from tests.lab.company import eventually
from tests.lab.end_state import consul
from tests.lab.everyday import forget_failures
from tests.lab.harness import LONG, await_true
from tests.lab.k8s import images
from tests.lab.storage.site import founded

SIZE = "--cores=1", "--memory=2GB", "--disk=5GB"
READ = "md5sum /data/file"
WRITE = f"head -c 1000000 /dev/urandom >/data/file; sync; {READ}"
CHART = Path(__file__).with_name("chart")


def clients():
    """Return the directory of kubectl and Helm."""

    def fetch(work, _):
        specs = f"kubernetes-client={SANDBOX}", "kubernetes-helm=4.2.0"
        conda.install("clients", specs, work, Run(SILENT, Children()))

    return build_once(paths.cache_dir() / "k8s-clients" / SANDBOX, fetch, print) / "environment/bin"


def fetched(url):
    with suppress(requests.RequestException), requests.Session() as session:
        session.trust_env = False
        return session.get(url, timeout=5).text.strip()


class Shop:
    def __init__(self, project):
        self.project, self.cloud, self.file = project, project.cloud, project.directory / "kube"
        self.registry, self.tools = (
            self.cloud.lab.sandbox.layout.registry_address,
            clients(),
        )

    def add(self, *words):
        """Create it, and wait for its API."""
        self.bob(
            "add",
            *SIZE,
            f"--mirror=http://{self.registry}",
            f"--file={self.file}",
            "--no-wait",
            *words,
        )

    def bob(self, verb, *words, **more):
        return self.project.bob("k8s", verb, "shop", *words, **more)

    def until(self, holds, what, interval=8):
        """Wait for the robot's record. Emulated workers take minutes each."""
        return await_true(
            lambda: holds(self.record), what=what, deadline=BUILD_SECONDS, interval=interval
        )

    def settle(self, interval=8):
        self.until(
            lambda found: listing.summary(found).state == "ready", "a ready cluster", interval
        )

    @property
    def record(self):
        return records.clusters(consul(self.cloud.lab), self.project.id)[0]

    def run(self, program, *words, text=None):
        own = {
            "PATH": os.defpath,
            "HOME": str(self.project.directory),
            "KUBECONFIG": str(self.file),
        }
        return subprocess.run(
            [self.tools / program, *words],
            input=text,
            env=own,
            capture_output=True,
            text=True,
            timeout=2 * LONG,
        )

    def kubectl(self, *words, text=None):
        done = self.run("kubectl", *words, text=text)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def get(self, *words):
        return json.loads(self.kubectl("get", *words, "-o", "json"))

    def inside(self, pod, script):
        """Return a script's output in a pod, once there is any."""
        words = "kubectl", "exec", pod, "--", "sh", "-ec", script
        return eventually(lambda: self.run(*words).stdout.strip(), f"{pod}: {script}")

    def install(self):
        images.push(self.registry, "busybox:1", [images.busybox(self.project.directory)])
        image = f"{self.registry}/busybox:1"
        done = self.run("helm", "install", "shop", CHART, f"--set=image={image}")
        assert done.returncode == 0, done.stderr + self.kubectl("get", "events")

    def pods(self):
        """Return the pods' states by name, or {} while the API does not answer."""
        lines = self.run("kubectl", "get", "pods", "--no-headers", "--request-timeout=20s").stdout
        return {each.split()[0]: each.split()[2] for each in lines.splitlines()}

    def await_pods(self):
        """Wait for a worker, and then for the chart's pods."""
        self.until(
            lambda found: any(found.node(e).get("ready") for e in found.state.workers), "a worker"
        )
        await_true(
            lambda: [*self.pods().values()] == ["Running"] * 3,
            what="the pods",
            deadline=BUILD_SECONDS,
            interval=15,
        )

    def page(self, port=80):
        """Return what the Service's load balancer answers, if anything."""
        address = self.run("kubectl", "get", "service/web", "-ojsonpath={..ingress[0].ip}").stdout
        return address and fetched(f"http://{address}:{port}/")

    def api_pause(self):
        """Return the seconds until the API has taken a write."""
        began, words = (
            time.monotonic(),
            ("kubectl", "--request-timeout=3s", "label", "--overwrite", "ns/default"),
        )
        await_true(
            lambda: self.run(*words, f"at={time.time()}").returncode == 0,
            what="the API",
            deadline=LONG,
            interval=0.1,
        )
        return time.monotonic() - began

    def without(self, host):
        forget_failures(self.cloud, host)
        return self.cloud.without(host)


@contextmanager
def opened(directory, *options, version=SANDBOX):
    """Yield a ready cluster in a new project. Debian 13's QEMU emulates faster."""
    with (
        given_or_reduced("k8s", "--k8s", "--debian=trixie") as cloud,
        nullcontext() if "--workers=0" in options else batched(cloud.lab.sandbox),
        founded(cloud, "retail", directory) as project,
    ):
        if version != SANDBOX:
            cloud.bob("k8s", "offer", version)
        (made := Shop(project)).add(f"--version={version}", *options)
        made.settle()
        yield made
