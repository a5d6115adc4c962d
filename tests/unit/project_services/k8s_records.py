"""Records of a Kubernetes cluster, for tests."""

from dataclasses import replace

from bob.project_services.k8s.records import Cluster, Release, Spec, State
from sidecars.k8s.records import Member, Network, Report, Worker

OLD, NEW = Release("1.33.4", "image-1", "disk-1"), Release("1.34.3", "image-2", "disk-2")
NETWORK = Network("net", "subnet", "192.168.0.0/24", "lan", 1450, [])
SPEC = Spec("c1", "shop", "p1", OLD, NETWORK, "10.244.0.0/16", "10.96.0.0/16", 2, 2, 4096, 20)


def worker(number, **fields):
    own = Worker(number, f"shop-{number}", f"10.244.{number - 1}.0/24", OLD.disk)
    return replace(own, **{"server": f"vm{number}", "address": f"192.168.0.{number}", **fields})


def running(workers=(), nodes=None, /, **spec):
    """A cluster with a healthy control plane of its spec's release."""
    spec = replace(SPEC, **spec)
    members = [
        Member(e, f"n{e}", f"n{e}", f"192.168.0.10{e}", True, spec.release.image, "a", "r", 1e12)
        for e in (1, 2, 3)
    ]
    nodes = {each.name: {"ready": True} for each in workers} if nodes is None else nodes
    reports = {each.number: Report(each.number, "r", voter=True, ready=True) for each in members}
    reports[1] = replace(reports[1], peers=[e.peer_url for e in members], inside={"nodes": nodes})
    state = State(
        hosts=["n1", "n2", "n3"], members=members, last_member=3, founded=True, disk=OLD.disk,
        workers=[*workers], last_worker=max((each.number for each in workers), default=0),
    )  # fmt: skip
    return Cluster(spec, state, reports)
