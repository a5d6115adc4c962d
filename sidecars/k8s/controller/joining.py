"""Admits workers: their bootstrap tokens, and the approval of their certificates."""

from __future__ import annotations

import base64
from collections.abc import Iterable
from contextlib import suppress

from cryptography import x509

from sidecars.k8s.controller.passes import CORE, REQUESTS, Pass, timestamp
from sidecars.k8s.records import Worker
from sidecars.netns.records import Json

CLIENT, SERVING = "kubernetes.io/kube-apiserver-client-kubelet", "kubernetes.io/kubelet-serving"
SECRETS, LABEL = f"{CORE}/namespaces/kube-system/secrets", "bob/worker"
TOKEN_SECONDS = 3600


def is_due(spec: Json, workers: Iterable[Worker]) -> bool:
    """Return whether a worker asks for its own name, and no address but its own. Pure.

    The signers check the organization and the key usages.
    """
    with suppress(ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType):
        request = x509.load_pem_x509_csr(base64.b64decode(spec["request"]))
        common = [e.value for e in request.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)]
        lists = (
            e.value for e in request.extensions if isinstance(e.value, x509.SubjectAlternativeName)
        )
        names = {str(name.value) for each in lists for name in each}
        for each in (e for e in workers if common == [f"system:node:{e.name}"]):
            if spec["signerName"] == SERVING:
                return [spec["username"]] == common and names <= {each.name, each.address}
            if spec["signerName"] == CLIENT and each.token and not names:
                return bool(spec["username"] == f"system:bootstrap:{each.token.partition('.')[0]}")
    return False


def reconcile(this: Pass) -> None:
    """Keep a token for each worker that has not joined, and approve the workers' requests."""
    kube, workers = this.kube, this.orders.workers
    known = {e["metadata"]["labels"][LABEL]: e for e in kube.items(SECRETS, labelSelector=LABEL)}
    for each in workers:
        if each.token and not known.pop(each.name, None):
            kube.ask("POST", SECRETS, _token(each), accept=(409,))
    for secret in known.values():
        kube.delete(f"{CORE}/secrets", secret)
    approved = {"type": "Approved", "status": "True", "reason": "BobWorker"}
    for request in kube.items(REQUESTS):
        if not request["status"].get("conditions") and is_due(request["spec"], workers):
            with this.on("CertificateSigningRequest", request):
                kube.patch(REQUESTS, request, {"status": {"conditions": [approved]}}, "approval")


def _token(worker: Worker) -> Json:
    ident, _, secret = worker.token.partition(".")
    return {
        "metadata": {"name": f"bootstrap-token-{ident}", "labels": {LABEL: worker.name}},
        "type": "bootstrap.kubernetes.io/token",
        "stringData": {
            "token-id": ident,
            "token-secret": secret,
            "expiration": timestamp(TOKEN_SECONDS),
            "usage-bootstrap-authentication": "true",
        },
    }
