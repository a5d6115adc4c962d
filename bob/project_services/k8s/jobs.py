"""The replicas' Nomad jobs, and the scripts that replicas and workers run."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from functools import cache
from importlib.resources import files

from bob.clients.nomad import Nomad
from bob.clients.nomad.jobs import Job
from bob.project_services.k8s.records import Spec, State
from bob.services.batch import BatchJob
from bob.services.catalogue.render import as_hcl
from bob.services.catalogue.scripts import script, uncommented
from bob.services.journal import to_journal
from bob.waiting import Deadline
from sidecars.k8s.programs import certificate_of
from sidecars.k8s.records import API_PORT, DRIVER, Member, Worker, job_of, provider_id
from sidecars.netns.records import digest

TASK, PULL_SECONDS, PLACED_SECONDS = "replica", 900.0, 30.0


def _scripts() -> dict[str, str]:
    return {
        TASK: script("sidecars.k8s.replica"),
        "controller": script("sidecars.k8s.controller.main"),
    }


def _template() -> str:
    return uncommented((files("jobs") / "shared/k8s.nomad.hcl").read_text())


@cache
def version() -> str:
    """Return a hash of what this Bob puts into a job."""
    return digest([_scripts(), _template()])


def _job(nomad: Nomad, cluster: str, member: Member) -> Job:
    root, unpack = member.image[-40:], (files("jobs") / "compute/unpack.sh").read_text()
    variables = {
        "id": job_of(cluster, member.number),
        "node": member.host,
        "image": member.image,
        "revision": member.revision,
        # The directory's time is that of its last use.
        "unpack": [
            "-c",
            f'({uncommented(unpack)}); touch -c "/host/root/$1"; test -d "/host/root/$1"',
            "unpack",
            root,
        ],
        "words": [
            "-u",
            "${NOMAD_TASK_DIR}/replica.py",
            cluster,
            str(member.number),
            member.port,
            member.revision,
            root,
        ],
        "scripts": _scripts(),
    }
    job = nomad.jobs.parse(
        _template(), "".join(f"{n} = {as_hcl(e)}\n" for n, e in variables.items())
    )
    return to_journal(job | {"ID": "k8s"}) | {"ID": job["ID"]}


def sync(nomad: Nomad, cluster: str, members: Sequence[Member], retired: Sequence[int]) -> None:
    """Register the members' jobs, and purge those of retired members."""
    for number in retired:
        BatchJob(nomad, job_of(cluster, number), TASK).end()
    for each in (e for e in members if e.revision):
        known = nomad.jobs.get(ident := job_of(cluster, each.number))
        is_current = known and not known["Stop"] and known["Meta"]["revision"] == each.revision
        # Nomad replaces a failed allocation of a system job only when it evaluates the job.
        if not is_current or all(e.over for e in nomad.state.allocations(ident)):
            nomad.jobs.register(known if known and is_current else _job(nomad, cluster, each))


def pull(nomad: Nomad, image: str) -> None:
    """Unpack an image on all hosts, so that new clusters start at once. Failures only cost time."""
    job = _job(nomad, "image", Member(0, "any", "", "", image=image))
    (group,) = job["TaskGroups"]
    group |= {
        "Tasks": [group["Tasks"][0] | {"Lifecycle": None}],
        "RestartPolicy": None,
        "Update": None,
    }
    batch = BatchJob(nomad, job["ID"], "unpack")
    try:
        nomad.jobs.register(job | {"Type": "sysbatch", "Constraints": [], "Update": None})
        batch.await_all(Deadline(PULL_SECONDS), Deadline(PLACED_SECONDS))
    finally:
        batch.end()


def user_data(spec: Spec, state: State, worker: Worker) -> str:
    """Return the script that a worker runs at boot."""
    values = {
        "NAME": worker.name,
        "PROVIDER_ID": provider_id(spec.id, worker.number),
        "ADDRESS": worker.address,
        "MTU": str(spec.network.mtu),
        "OWN_PODS": worker.pods,
        "PODS": spec.pods,
        "SERVER": f"https://{state.address}:{API_PORT}",
        "CA": certificate_of(state.secrets["ca"]),
        "TOKEN": worker.token,
        "MIRROR": spec.mirror,
        "DRIVER": DRIVER,
        "CSI_PROTO": (files("sidecars") / "k8s/csi.proto").read_text(),
        "CSI_PROGRAM": script("sidecars.k8s.csi"),
    }
    lines = (f"{name}={shlex.quote(value)}\n" for name, value in values.items())
    return "".join(["#!/bin/sh\n", *lines, (files("sidecars") / "k8s/worker.sh").read_text()])
