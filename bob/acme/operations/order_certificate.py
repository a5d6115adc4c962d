"""Gets the load balancer's certificate by ACME. The parameters are those of `Acme.order`."""

from __future__ import annotations

import ssl
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException

from cryptography import x509

from bob.acme import client, settings
from bob.acme.settings import Acme
from bob.clients.consul import KvEntry
from bob.errors import Permanent, UsageError
from bob.keys import ACME_ACCOUNT_KEY, ACME_CHALLENGE_KEY, ROUTINES, WEBHOOKS_KEY
from bob.monitoring import documents
from bob.monitoring.webhooks import Proxy, is_http
from bob.operations.kind import Kind
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.provision.certificates import KeyPair
from bob.services.tls import endpoint, own_certificate
from bob.state.view import ClusterView
from bob.waiting import Deadline, wait_for
from healthcheck.findings import Finding, Level

PROBE = "/.well-known/acme-challenge/bob"
RELOAD_SECONDS, PROBE_SECONDS = 120.0, 5.0


class Order(Once):
    """Orders and installs the certificate.

    Port 80 is open only during this step. The current certificate stays in use until the new one is
    verified.
    """

    name = "order"
    title = "Answer the CA's challenge on port 80, and install the certificate"
    timeout = 600.0
    attempts = 1

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        wanted = Acme.model_validate(context.request.params)
        if _is_withdrawn(context):
            return
        if context.request.params.get("renewal"):
            Acme.change(context.records, settings.NAME, lambda _: {"attempted": time.time()})
        key = _account_key(context)
        thumbprint = client.thumbprint(key)
        context.records.put(ACME_CHALLENGE_KEY, thumbprint)
        _await_port(context, thumbprint)
        proxy = Proxy.of(documents.read(context.consul, WEBHOOKS_KEY))
        pair = client.order(wanted, key, proxy.proxies(wanted.directory))
        context.records.put(ACME_CHALLENGE_KEY, None)
        if not _is_withdrawn(context):
            _install(context, wanted, pair)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.put(ACME_CHALLENGE_KEY, None)
        if context.request.params.get("renewal") and not _is_withdrawn(context):
            finding = Finding(
                Level.WARNING,
                "HTTPS certificate",
                "its renewal by ACME fails",
                f"Bob keeps trying. See why: bob op show {context.operation.id}",
            )
            documents.report(context.consul, settings.NAME, finding)


def _is_withdrawn(context: OperationContext) -> bool:
    """Whether the operator has turned ACME off since this renewal was requested."""
    renewal = context.request.params.get("renewal")
    return bool(renewal) and not context.consul.kv.get(ROUTINES + settings.NAME, consistent=True)


def _account_key(context: OperationContext) -> bytes:
    key = client.new_key()

    def kept(entry: KvEntry | None) -> bytes:
        nonlocal key
        key = entry.value if entry else key
        return key

    context.records.change(ACME_ACCOUNT_KEY, kept)
    return key


def _await_port(context: OperationContext, thumbprint: str) -> None:
    """Wait until the load balancer serves the challenge, because a CA validates only once."""
    passing = (e.address for e in context.consul.catalog.service(endpoint.HAPROXY) if e.passing)
    vip = endpoint.shared_address(context.consul)
    addresses = [vip] if vip else list(passing)

    def answers(address: str) -> bool:
        web = HTTPConnection(address, timeout=PROBE_SECONDS)
        with closing(web), suppress(OSError, HTTPException):
            web.request("GET", PROBE)
            return web.getresponse().read(200).decode(errors="replace").endswith(thumbprint)
        return False

    wait_for(
        lambda: all(map(answers, addresses)),
        what="the load balancer on port 80",
        deadline=Deadline(RELOAD_SECONDS, context.clock),
        interval=1.0,
        cure="Another program on its host may use that port. If not, update it: bob deploy haproxy",
    )


def _install(context: OperationContext, wanted: Acme, pair: KeyPair) -> None:
    try:
        own_certificate.handshake(pair, wanted.ca, wanted.host)
    except ssl.SSLError as error:
        raise Permanent(
            f"clients would refuse the new certificate: {getattr(error, 'verify_message', error)}",
            cure="For a private CA, pass its root with --ca.",
        ) from None
    checked = own_certificate.Validated(pair, wanted.ca)
    own_certificate.store(context.consul, context.nomad.variables, checked)
    now = time.time()
    life = x509.load_pem_x509_certificate(pair.certificate).not_valid_after_utc.timestamp() - now
    schedule = {"renew_at": now + life * 2 / 3, "retry_seconds": min(life / 30, 3600.0)}
    Acme.change(context.records, settings.NAME, lambda _: wanted.order() | schedule)
    documents.report(context.consul, settings.NAME)


class OrderCertificate(Kind):
    """Orders a certificate for the target, which is a hostname or IP address."""

    name = settings.KIND
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (settings.NAME,)

    def check(self, request: Request, view: ClusterView) -> None:
        wanted = Acme.model_validate(request.params)
        if not (is_http(wanted.directory) and wanted.directory.startswith("https://")):
            raise UsageError(
                f"--directory {wanted.directory!r} is not an HTTPS URL",
                cure=f"Write it like {settings.LETS_ENCRYPT}",
            )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Order(),)


KIND = OrderCertificate()
