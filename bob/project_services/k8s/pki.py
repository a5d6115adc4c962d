"""A cluster's CAs, keys and certificates.

etcd and the front proxy have their own CAs, since an admin can have the main one sign anything.
"""

from __future__ import annotations

import base64
import secrets
from datetime import UTC, datetime
from ipaddress import IPv4Address, IPv4Network

import yaml

from bob.project_services.k8s.records import Spec, State
from bob.provision.certificates import KeyPair, LeafRequest, create_authority, issue
from sidecars.k8s import programs
from sidecars.k8s.records import API_PORT, Member

NAMES = (
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
)


def new_secrets(cluster: str) -> dict[str, str]:
    """Create the CAs, and the keys for service accounts, for Secrets and for staged snapshots."""
    names, now = ("ca", "etcd-ca", "front-proxy-ca", "service-account"), datetime.now(UTC)
    found = {each: create_authority(f"Kubernetes {cluster} {each}", now).bundle() for each in names}
    return found | {
        e: base64.b64encode(secrets.token_bytes(32)).decode() for e in ("encryption", "snapshot")
    }


def new_token() -> str:
    """Create a bootstrap token."""
    return f"{secrets.token_hex(3)}.{secrets.token_hex(8)}"


def user_name(user: str) -> str:
    """Return the name in Kubernetes of a Keystone user's id. That of a directory is too long."""
    return f"bob:{user[:32]}"


def _issue(state: State, ca: str, request: LeafRequest) -> KeyPair:
    return issue(KeyPair.from_bundle(state.secrets[ca]), request, datetime.now(UTC))


def of_member(spec: Spec, state: State, member: Member) -> dict[str, str]:
    """Issue a replica's certificates, each with its key."""
    own = IPv4Address(member.address)
    api = own, IPv4Network(spec.services)[1], *map(IPv4Address, (state.address, state.public))
    wanted = {
        "peer": ("etcd-ca", LeafRequest(("etcd",), (own,))),
        "front-proxy": ("front-proxy-ca", LeafRequest(("front-proxy",))),
        "server": ("ca", LeafRequest(NAMES, api)),
        "kubelet-client": ("ca", LeafRequest(("kubelet-client",))),
        "controller": ("ca", LeafRequest(("bob",), organizations=("system:masters",))),
        **{
            e: ("ca", LeafRequest((f"system:{e}",))) for e in (programs.MANAGER, programs.SCHEDULER)
        },
    }
    return {name: _issue(state, *each).bundle() for name, each in wanted.items()}


def kubeconfig(spec: Spec, state: State, user: str) -> str:
    """Issue a kubeconfig. Its rights come from a binding, so they end with the user's role."""
    own = _issue(state, "ca", LeafRequest((user_name(user),)))
    parts = KeyPair.from_bundle(state.secrets["ca"]).certificate, own.certificate, own.key
    ca, certificate, key = (base64.b64encode(each).decode() for each in parts)
    server = {"server": f"https://{state.public}:{API_PORT}", "certificate-authority-data": ca}
    login = {"client-certificate-data": certificate, "client-key-data": key}
    return yaml.safe_dump(programs.kubeconfig(f"{spec.name}-{spec.id[:6]}", server, login))
