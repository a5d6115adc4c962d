"""Rolls the current CAs out to the services: the load balancer reloads, the others restart."""

from __future__ import annotations

import json
import ssl

from bob.keys import CA_CERTIFICATES
from bob.operations.once import note, recall
from bob.operations.step import OperationContext, Phase
from bob.provision.certificates import KeyPair
from bob.services.catalogue import own_catalogue
from bob.services.catalogue.render import certificate_item, own
from bob.services.specs import ServiceSpec, read_spec, read_specs
from bob.services.steps import RunJobs, Settle, catalogue_in
from bob.services.tls.endpoint import HAPROXY, listeners
from bob.services.tls.issuing import provide_certificates
from bob.waiting import Deadline, wait_for

RELOAD_SECONDS = 600.0  # Nomad renders the load balancer's certificates within two minutes
HEAL_SECONDS = 900.0  # the robot restarts a hung instance after five minutes
HANDSHAKE_SECONDS = 10.0


def to_restart(context: OperationContext) -> list[str]:
    """List the running services that have a certificate or trust a CA, dependencies first."""
    catalogue, deployed = catalogue_in(context, own_catalogue()), read_specs(context.consul)
    names = []
    for service in catalogue.in_order(*sorted(deployed.keys() & {*catalogue.names()})):
        job = context.nomad.jobs.get(service.name)
        if service.name == HAPROXY or job is None or job["Stop"]:
            continue
        if service.certificates or CA_CERTIFICATES in json.dumps(job):
            names.append(service.name)
    return names


def restart(context: OperationContext, name: str, stage: str) -> None:
    """Do a rolling restart of a service, once per stage, without changing its configuration."""
    if (known := read_spec(context.consul, name)) is None:
        return
    if (restarts := recall(context, f"{stage}-service-{name}")) is None:
        _await_redundancy(context, name)
        note(context, f"{stage}-service-{name}", restarts := known.restarts + 1)

    def specs(_: OperationContext) -> dict[str, ServiceSpec]:
        return {name: known.spec.model_copy(update={"restarts": restarts})}

    steps = Phase("", "", RunJobs(own_catalogue(), specs), Settle(specs))
    steps.apply(context, Deadline(0, context.clock))


def _await_redundancy(context: OperationContext, name: str) -> None:
    """Wait until no instance fails a check: Nomad might stop the only healthy one first."""

    def healthy() -> bool:
        failing = [each.node for each in context.view().failing if each.service_name == name]
        if failing:
            context.say(f"waiting: {name} is not healthy on {failing[0]}")
        return not failing

    wait_for(
        healthy,
        what=f"every instance of {name} healthy",
        deadline=Deadline(HEAL_SECONDS, context.clock),
        interval=3.0,
        cure="See bob doctor, then run: bob rotate ca",
    )


def reload_balancer(context: OperationContext) -> None:
    """Issue new certificates for the load balancer, which triggers a reload.

    Nomad renders them no earlier than the CA, so an instance that serves them has loaded the CA
    too.
    """
    if listeners(context.consul).https_port:
        provide_certificates(context, own_catalogue().service(HAPROXY), rotate=True)


def await_balancer(context: OperationContext) -> None:
    """Wait until every instance serves its stored certificate. Raises `DeadlinePassed`."""
    variable = context.nomad.variables.get(own(HAPROXY))
    if variable is None or not listeners(context.consul).https_port:
        return
    wanted = KeyPair.from_bundle(variable.items[certificate_item("server")]).certificate.decode()
    port = int(own_catalogue().service(HAPROXY).ports["internal"])

    def serves(address: str) -> bool:
        try:
            return ssl.get_server_certificate((address, port), timeout=HANDSHAKE_SECONDS) == wanted
        except OSError:
            return False

    context.say("waiting for the load balancer to reload")
    wait_for(
        lambda: all(serves(each.address) for each in context.consul.catalog.service(HAPROXY)),
        what="the load balancer's new certificate",
        deadline=Deadline(RELOAD_SECONDS, context.clock),
        interval=2.0,
        cure=f"See why it does not reload: bob service logs {HAPROXY}",
    )
