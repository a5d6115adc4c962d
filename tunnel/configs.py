"""Renders a manager's sshd and HAProxy configuration from its settings and clusters."""

from __future__ import annotations

from pathlib import Path

from tunnel.clusters import Clusters, Settings

HOST_KEY, KEYS = "host_key", "authorized_keys"
SSHD, HAPROXY, CHECK_SOCKET = "sshd.conf", "haproxy.cfg", "check.sock"
SITES_SOCKET = "sites.sock"
PROGRAM = "program"  # subdirectory that holds a copy of this package
PASSED = "X-Bob-Tunnel"  # header set on requests forwarded by another manager host


def authorized_keys(folder: Path, known: Clusters) -> str:
    """Render authorized_keys, with each key's restrictions and forced command."""
    program = f"exec /usr/bin/python3 -P -m tunnel.manager {{}} {folder} {{}}"
    lines = []
    for name, cluster in sorted(known.items()):
        if cluster.key:
            run = program.format("watch", name)
            port = f'port-forwarding,permitlisten="127.0.0.1:{cluster.port}"'
            lines.append(f'restrict,{port},command="{run}" {cluster.key} {name}')
        if cluster.invitation:
            run = program.format("join", name)
            lines.append(f'restrict,command="{run}" {cluster.invitation} {name}')
    return "".join(f"{line}\n" for line in lines)


def sshd(folder: Path, settings: Settings, user: str) -> str:
    """Render the sshd configuration: public key logins and remote port forwarding only."""
    return f"""\
Port {settings.port}
{f"ListenAddress {settings.listen}" if settings.listen else ""}
HostKey {folder / HOST_KEY}
PidFile none
AuthorizedKeysFile {folder / KEYS}
AllowUsers {user}
AuthenticationMethods publickey
PasswordAuthentication no
KbdInteractiveAuthentication no
UsePAM no
PermitRootLogin no
PermitUserRC no
PermitUserEnvironment no
PermitTTY no
X11Forwarding no
AllowAgentForwarding no
AllowStreamLocalForwarding no
PermitTunnel no
AllowTcpForwarding remote
PermitOpen none
GatewayPorts no
SetEnv PYTHONPATH={folder / PROGRAM}
LoginGraceTime 20
MaxStartups 50:30:200
ClientAliveInterval 3
ClientAliveCountMax 2
PrintMotd no
"""


def haproxy(folder: Path, settings: Settings, known: Clusters) -> str:
    """Render the HAProxy configuration, which routes by Host header to a cluster's port."""
    tls = f" ssl crt {settings.certificate} alpn h2,http/1.1" if settings.certificate else ""
    scheme = "https" if tls else "http"
    hosts = [(name, cluster.host) for name, cluster in sorted(known.items())]
    if tls and (shared := [(name, e.console_host) for name, e in sorted(known.items()) if e.token]):
        hosts += [*shared, ("bob.sites", settings.sites_host)]
    routes = "".join(
        f"  use_backend {name} if {{ req.hdr(host),field(1,:),lower -m str {host} }}\n"
        for name, host in hosts
    )
    backends = "".join(
        f"\nbackend {name}\n  http-request disable-l7-retry unless {{ method GET HEAD }}\n"
        f"  server tunnel 127.0.0.1:{cluster.port} check\n{_elsewhere(settings, cluster.port)}"
        for name, cluster in sorted(known.items())
    )
    return f"""\
# Written by `bob tunnel`: changes are lost.
global
  nbthread 2
  hard-stop-after 6h
  log stdout format raw local0

defaults
  mode http
  log global
  option httplog
  option dontlog-normal
  option forwardfor
  option http-server-close
  option idle-close-on-response
  timeout connect 2s
  timeout client 60s
  timeout server 60s
  timeout tunnel 1h
  timeout http-keep-alive 10s
  # Another node of the cluster takes over within seconds: requests wait for it, a second each time.
  retries 6
  retry-on conn-failure empty-response
  default-server inter 1s fastinter 300ms downinter 300ms fall 20 rise 1

frontend users
  bind {settings.listen}:{settings.web_port}{tls}
  http-request set-header X-Forwarded-Proto {scheme}
{routes}  default_backend nobody

# For `watch` alone: the same way as users have, without their port.
frontend checks
  bind unix@{folder / CHECK_SOCKET} mode 600
{routes}  default_backend nobody

backend bob.sites
  server page unix@{folder / SITES_SOCKET} maxconn 16

backend nobody
  http-request return status 404 content-type text/plain string "There is no such cluster.\\n"
{backends}"""


def _elsewhere(settings: Settings, port: int) -> str:
    """Render the backend rules that forward requests to the VIP's host, where the tunnel ends.

    Just after a VIP failover the cluster has yet to reconnect, so forwarded requests wait there.
    """
    if not settings.entry:
        return ""
    tls = " ssl verify none" if settings.certificate else ""
    return f"""\
  retries 9
  http-request set-var(txn.passed) bool(true) if {{ req.hdr({PASSED}) -m found }}
  http-request set-header {PASSED} yes
  use-server awaited if {{ var(txn.passed) -m bool }}
  server awaited 127.0.0.1:{port} weight 0
  server entry {settings.entry}:{settings.web_port}{tls} backup
"""
