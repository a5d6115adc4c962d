"""Steps specific to deploying the cloud."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from bob.cloud.plan import COMPUTE, lacks_ha_login
from bob.cloud.upload import OVER, SILENT_SECONDS
from bob.keys import HA_NOVA_LOGIN_KEY, UPLOADS
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.batch import BatchJob
from bob.services.catalogue import Catalogue, Service
from bob.services.configuration.store import known_secrets, newest
from bob.services.openstack import environment, login_of
from bob.services.operations.configure import WriteGeneration
from bob.services.operations.deploy import await_replication, built
from bob.services.steps import SpecsOf, catalogue_in, provide_all
from bob.services.tls.endpoint import KEEPALIVED
from bob.storage import steps as ceph
from bob.waiting import Deadline, sleep

LOOK_SECONDS = 1.0
UNPACK_JOB = "unpack.nomad.hcl"
PLACED_SECONDS = 30.0


class SetVip(Step[OperationContext]):
    """Sets the VIP unless there is one. The address stays even if the operation is aborted."""

    name = "vip"
    title = "Set the VIP"

    def __init__(self, catalogue: Catalogue, address: str) -> None:
        self._write = WriteGeneration(catalogue)
        self._address = address

    def probe(self, context: OperationContext) -> Probe:
        if not self._address or "address" in newest(context.consul, KEEPALIVED).values:
            return DONE
        return needed("there is no VIP yet")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        change = {"values": {"address": self._address}}
        self._write.apply(context.about(KEEPALIVED, change), deadline)


class ProvideSecrets(Step[OperationContext]):
    """Generates all secrets up front.

    MariaDB, RabbitMQ and Keystone then find every service's account on their first start.
    """

    name = "secrets"
    title = "Generate secrets"

    def __init__(self, catalogue: Catalogue, services: Sequence[str]) -> None:
        self._catalogue = catalogue
        self._names = services

    def probe(self, context: OperationContext) -> Probe:
        for service in self._services(context):
            if known_secrets(context.nomad.variables, service) != service.secrets.keys():
                return needed(f"{service.name} has none yet")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        provide_all(context, self._services(context))

    def _services(self, context: OperationContext) -> tuple[Service, ...]:
        return catalogue_in(context, self._catalogue).in_order(*self._names)


class InstallPackages(ceph.OnEveryHost):
    """Installs the packages of services and their dependencies, in one apt run per host."""

    title = "Install packages"
    task = ceph.PACKAGES
    timeout = ceph.INSTALL_SECONDS

    def __init__(
        self, name: str, catalogue: Catalogue, services: Sequence[str], *, with_ceph: bool = False
    ) -> None:
        self.name = f"packages-{name}"
        self._catalogue = catalogue
        self._names = services
        self._with_ceph = with_ceph

    def work(self, context: OperationContext, node: str) -> tuple[dict[str, Any], bytes | None]:
        services = catalogue_in(context, self._catalogue).in_order(*self._names)
        programs = [package.model_dump() for service in services for package in service.packages]
        more = ceph.Install().work(context, node)[0] if self._with_ceph else {}
        return {**more, "programs": programs, "seconds": self.timeout}, None


class AwaitUpload(Step[OperationContext]):
    """Waits for the workstation's images for as long as it is sending them; see `upload`.

    What has not arrived by then is built on a host by the next step.
    """

    name = "upload"
    title = "Upload images from the workstation"
    timeout = 6 * 3600.0  # a gigabyte over a slow line

    def __init__(self, images: Mapping[str, str]) -> None:
        self._images = images
        self._over = not images

    def probe(self, context: OperationContext) -> Probe:
        return DONE if self._over else needed("the workstation uploads them")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        key = UPLOADS + context.operation.id
        beat, silence = 0, Deadline(SILENT_SECONDS, deadline.clock)
        begun = context.operation.step("images").attempts > 0
        complete = begun and built(context, self._images).keys() == self._images.keys()
        while not (complete or silence.passed() or deadline.passed()):
            entry = context.consul.kv.get(key)
            if entry and entry.value == OVER:
                break
            if entry and entry.modify_index != beat:
                beat = entry.modify_index
                silence.renew()
                context.say(entry.value.decode(errors="replace"))
            sleep(LOOK_SECONDS, deadline.clock)
        await_replication(context, self._images, deadline.clock)
        context.records.put(key, None)
        self._over = True

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.put(UPLOADS + context.operation.id, None)


def run_on_every_host(
    job: BatchJob, catalogue: Catalogue, image: str | None, script: str, deadline: Deadline
) -> None:
    """Pull the compute image and run a script in it. A host that fails is not reported.

    The job continues past the deadline, until the caller ends it.
    """
    if not job.begun:
        variables = {"id": job.id, "image": image, "script": script}
        job.begin(catalogue.text(COMPUTE, UNPACK_JOB), variables)
    job.await_all(deadline, Deadline(PLACED_SECONDS, deadline.clock))


def _unpack_job(context: OperationContext) -> BatchJob:
    return BatchJob(context.nomad, f"unpack-{context.operation.id.lower()}", "unpack")


class UnpackCompute(Step[OperationContext]):
    """Pulls and unpacks the compute image while the control plane starts.

    This is the largest image, and all other services share its lower layers. The step only saves
    time: the compute service does the same, and reports any failure. A slow host keeps working
    after the timeout, and its compute service waits for that copy.
    """

    name = "unpack"
    title = "Pull the compute image"
    timeout = 900.0

    def __init__(self, catalogue: Catalogue, specs: SpecsOf) -> None:
        self._catalogue = catalogue
        self._specs = specs
        self._over = False

    def probe(self, context: OperationContext) -> Probe:
        if self._over or context.nomad.jobs.get(COMPUTE):
            return DONE
        return needed("the hosts do not have it")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        image, script = (
            self._specs(context)[COMPUTE].image,
            self._catalogue.text(COMPUTE, "unpack.sh"),
        )
        run_on_every_host(_unpack_job(context), self._catalogue, image, script, deadline)
        self._over = True

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        _unpack_job(context).end()


class PurgeUnpackJob(Step[OperationContext]):
    """Purges the job of `UnpackCompute`, once the compute service runs."""

    name = "purge-unpack"
    title = "Purge the job that pulled the compute image"

    def probe(self, context: OperationContext) -> Probe:
        return needed("it is registered") if _unpack_job(context).begun else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        _unpack_job(context).end()


class HaLogin(Step[OperationContext]):
    """Stores compute HA's Nova credentials. Without them it can fence, but not evacuate."""

    name = "ha-login"
    title = "Store the Nova credentials for compute HA"

    def __init__(self, catalogue: Catalogue) -> None:
        self._catalogue = catalogue

    def probe(self, context: OperationContext) -> Probe:
        lacks = lacks_ha_login(context.consul, context.records.cluster())
        return needed("it has none") if lacks else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        catalogue = catalogue_in(context, self._catalogue)
        admin = environment(catalogue, context.consul, context.nomad.variables)
        login = login_of(context.consul, admin)
        context.records.put(HA_NOVA_LOGIN_KEY, json.dumps(login, indent=2))
