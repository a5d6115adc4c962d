"""The command lines and files of a replica's programs. Pure."""

from __future__ import annotations

import json
from collections.abc import Mapping

from sidecars.k8s.records import API_PORT, Member, Orders

CONFIG, RUN, DATA = "/etc/k8s", "/var/k8s/run", "/var/k8s/data"  # as the programs see them
ETCD, API, MANAGER, SCHEDULER = (
    "etcd",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
)
RELAY, CONTROLLER = "relay", "controller"
# etcd takes only HOST:PORT, even as the name of a Unix socket.
ETCD_SOCKET, API_SOCKET = "etcd:0", "api.sock"
MEMORY = {ETCD: 2048, API: 2048, MANAGER: 1024, SCHEDULER: 512, RELAY: 64, CONTROLLER: 512}
"""Each program's limit in MiB."""


def _line(program: str, options: Mapping[str, object]) -> list[str]:
    return [program, *(f"--{name}={value}" for name, value in options.items())]


def certificate_of(bundle: str) -> str:
    """Return a PEM bundle without its key."""
    return bundle.partition("-----BEGIN PRIVATE KEY-----")[0]


def identity(orders: Orders, member: Member) -> dict[str, object]:
    """Return the options that etcd and its restore share. A member with data ignores them."""
    others = (
        [] if orders.seed == member.number else [e for e in orders.peers if e != member.peer_url]
    )
    peers = [f"m{url.rpartition(':')[2]}={url}" for url in (member.peer_url, *others)]
    return {
        "name": peers[0].partition("=")[0],
        "initial-advertise-peer-urls": member.peer_url,
        "initial-cluster": ",".join(peers),
        "initial-cluster-token": f"{orders.id}-{member.number}",
    }


def restore(orders: Orders, member: Member) -> list[str]:
    """Return the command that unpacks a snapshot. Its revision jumps, so clients list again."""
    own = {"data-dir": f"{DATA}/restored", "bump-revision": 10**9, "mark-compacted": "true"}
    return [
        "etcdutl",
        "snapshot",
        "restore",
        *_line(f"{DATA}/snapshot", identity(orders, member) | own),
    ]


def _etcd(orders: Orders, member: Member) -> dict[str, object]:
    return identity(orders, member) | {
        "data-dir": f"{DATA}/etcd",
        "initial-cluster-state": "new" if orders.seed == member.number else "existing",
        "listen-client-urls": f"unix://{ETCD_SOCKET}",
        "advertise-client-urls": f"unix://{ETCD_SOCKET}",
        "listen-peer-urls": member.peer_url,
        "peer-cert-file": f"{CONFIG}/peer.pem",
        "peer-key-file": f"{CONFIG}/peer.pem",
        "peer-trusted-ca-file": f"{CONFIG}/etcd-ca.crt",
        "peer-client-cert-auth": "true",
        "heartbeat-interval": 250,
        "election-timeout": 2000,
        "snapshot-count": 10000,
        "experimental-watch-progress-notify-interval": "5s",
        "log-level": "error",
    }


def _api(orders: Orders, member: Member) -> dict[str, object]:
    pairs = {
        "server": ("tls-cert-file", "tls-private-key-file"),
        "kubelet-client": ("kubelet-client-certificate", "kubelet-client-key"),
        "front-proxy": ("proxy-client-cert-file", "proxy-client-key-file"),
        "service-account": ("service-account-key-file", "service-account-signing-key-file"),
    }
    return {
        **{option: f"{CONFIG}/{name}.pem" for name, both in pairs.items() for option in both},
        "etcd-servers": f"unix://{RUN}/{ETCD_SOCKET}",
        "bind-address": member.address,
        "secure-port": API_PORT,
        "advertise-address": orders.address,
        "endpoint-reconciler-type": "none",  # the controller points them to the load balancer
        "service-cluster-ip-range": orders.services,
        "service-account-issuer": "https://kubernetes.default.svc.cluster.local",
        "client-ca-file": f"{CONFIG}/ca.crt",
        "kubelet-certificate-authority": f"{CONFIG}/ca.crt",
        "kubelet-preferred-address-types": "InternalIP",
        "authorization-mode": "Node,RBAC",
        "enable-admission-plugins": "NodeRestriction",
        "enable-bootstrap-token-auth": "true",
        "enable-aggregator-routing": "true",
        "allow-privileged": "true",
        "encryption-provider-config": f"{CONFIG}/encryption.json",
        "requestheader-client-ca-file": f"{CONFIG}/front-proxy-ca.crt",
        "requestheader-allowed-names": "front-proxy",
        "requestheader-username-headers": "X-Remote-User",
        "requestheader-group-headers": "X-Remote-Group",
        "requestheader-extra-headers-prefix": "X-Remote-Extra-",
        "shutdown-send-retry-after": "true",
        "profiling": "false",
    }


def commands(orders: Orders, member: Member) -> dict[str, list[str]]:
    """Return each program's command line."""
    manager = {
        "controllers": "*,tokencleaner",
        "use-service-account-credentials": "true",
        "service-account-private-key-file": f"{CONFIG}/service-account.pem",
        "root-ca-file": f"{CONFIG}/ca.crt",
        "cluster-signing-cert-file": f"{CONFIG}/ca.crt",
        "cluster-signing-key-file": f"{CONFIG}/ca.pem",
        "flex-volume-plugin-dir": f"{RUN}/flex",
    }

    def client(name: str) -> dict[str, object]:
        return {"kubeconfig": f"{CONFIG}/{name}.json", "secure-port": 0}

    ends = f"UNIX-LISTEN:{API_SOCKET},fork,unlink-early", f"TCP:{member.address}:{API_PORT},nodelay"
    return {
        ETCD: _line(ETCD, _etcd(orders, member)),
        API: _line(API, _api(orders, member)),
        MANAGER: _line(MANAGER, client(MANAGER) | manager),
        SCHEDULER: _line(SCHEDULER, client(SCHEDULER)),
        RELAY: ["socat", *ends],
        CONTROLLER: ["python3", "-u", f"{CONFIG}/controller.py"],
    }


def kubeconfig(name: str, cluster: Mapping[str, str], user: Mapping[str, str]) -> dict[str, object]:
    """Return a kubeconfig with one context."""
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": name, "cluster": cluster}],
        "users": [{"name": name, "user": user}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        "current-context": name,
    }


def files(orders: Orders, member: Member) -> dict[str, str]:
    """Return the files in `CONFIG` of etcd and Kubernetes."""
    secrets = orders.secrets
    provider = {"secretbox": {"keys": [{"name": "1", "secret": secrets["encryption"]}]}}
    encryption = {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [provider]}],
    }
    server = {"server": f"https://{member.address}:{API_PORT}", "certificate-authority": "ca.crt"}

    def login(name: str) -> str:
        user = dict.fromkeys(("client-certificate", "client-key"), f"{name}.pem")
        return json.dumps(kubeconfig(name, server, user))

    return {
        **{f"{name}.pem": text for name, text in member.certificates.items()},
        **{f"{name}.pem": secrets[name] for name in ("ca", "service-account")},
        **{f"{e}.crt": certificate_of(secrets[e]) for e in ("ca", "etcd-ca", "front-proxy-ca")},
        **{f"{name}.json": login(name) for name in (MANAGER, SCHEDULER)},
        "encryption.json": json.dumps(encryption),
        "resolv.conf": "".join(f"nameserver {each}\n" for each in orders.network.resolvers),
    }
