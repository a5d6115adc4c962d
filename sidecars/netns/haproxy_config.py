"""Renders a project's HAProxy configuration, for HAProxy 2.6 to 3.0. Pure.

The input has the column names of Octavia's database. Every text in it is escaped, matched against a
pattern or looked up in a table, whatever the API has checked before.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterator
from ipaddress import IPv4Address, ip_network

from sidecars.netns.records import Json

TOKEN = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,254}")
ALGORITHMS = {"ROUND_ROBIN": "roundrobin", "LEAST_CONNECTIONS": "leastconn", "SOURCE_IP": "source"}
MODES = {"TCP": "tcp", "HTTPS": "tcp", "HTTP": "http", "TERMINATED_HTTPS": "http"}
POOLS = {"TCP": "", "HTTPS": "", "HTTP": "", "PROXY": " send-proxy", "PROXYV2": " send-proxy-v2"}
MONITORS = dict.fromkeys(("TCP", "HTTP"), "") | dict.fromkeys(
    ("HTTPS", "TLS-HELLO"), " check-ssl verify none"
)
HEADERS = {
    "X-Forwarded-For": "%[src]",
    "X-Forwarded-Port": "%[dst_port]",
    "X-Forwarded-Proto": "%[ssl_fc,iif(https,http)]",
}
SAMPLES = {
    "HOST_NAME": "req.hdr(host),field(1,:) -i",
    "PATH": "path",
    "FILE_TYPE": "path,field(-1,.)",
    "HEADER": "req.fhdr({})",
    "COOKIE": "req.cook({})",
}
MATCHES = {
    "EQUAL_TO": "str", "STARTS_WITH": "beg", "ENDS_WITH": "end", "CONTAINS": "sub", "REGEX": "reg",
}  # fmt: skip
GLOBAL = """\
global
  user nobody
  group nogroup
  chroot {directory}/empty
  crt-base {directory}
  stats socket {directory}/stats.sock mode 600 level operator
  server-state-file {directory}/servers
  nbthread {threads}
  maxconn {connections}
  tune.ssl.cachesize 2000
  max-spread-checks 200ms
  hard-stop-after 1h
  mworker-max-reloads 20
  localpeer bob
  # The HTTP client is unused, and loading the system's CAs for it is most of a reload's CPU time.
  httpclient.ssl.verify none

defaults
  load-server-state-from-file global
  retries 3
  option redispatch 1
  timeout queue 30s
  timeout tunnel 1h

peers reloads
  peer bob abns@reloads
"""


def quoted(text: str) -> str:
    """Return text as one word without any special meaning. Raises `ValueError`."""
    if not text or re.search(r"[\x00-\x1f\x7f]", text):
        raise ValueError(f"{text!r} is empty or has a control character")
    return re.sub(rb"[^\w./:,-]", lambda odd: b"\\x%02x" % odd[0][0], text.encode()).decode()


def token(text: str) -> str:
    """Return a name for a place where HAProxy has no escapes. Raises `ValueError`."""
    if not TOKEN.fullmatch(text):
        raise ValueError(f"{text!r} may have only letters, digits and . _ -")
    return text


def _literal(text: str) -> str:
    """Quote text for a log format, in which % starts an expression."""
    return quoted(text.replace("%", "%%"))


def render(config: Json, vip: str, directory: str, threads: int, connections: int) -> str:
    """Render haproxy.cfg. Raises `ValueError` or `KeyError` for what is not supported."""
    sections: list[Iterator[str]] = []
    for listener in config["listeners"]:
        sections.append(_frontend(listener, vip, connections))
        used = {listener["default_pool_id"], *(e["redirect_pool_id"] for e in listener["policies"])}
        sections += (_backend(pool, listener) for pool in config["pools"] if pool["id"] in used)
    head = GLOBAL.format(directory=directory, threads=threads, connections=connections)
    return head + "".join("\n" + "\n  ".join(lines) + "\n" for lines in sections)


def _frontend(listener: Json, vip: str, connections: int) -> Iterator[str]:
    name, mode = token(listener["id"]), MODES[listener["protocol"]]
    limit = int(listener["connection_limit"] or 0)
    yield f"frontend {name}"
    yield f"mode {mode}"
    yield " ".join((f"bind {IPv4Address(vip)}:{listener['protocol_port']:d}", *_tls(listener)))
    yield f"maxconn {min(limit, connections) if limit > 0 else connections}"
    yield f"timeout client {listener['timeout_client_data']:d}"
    if listener["timeout_tcp_inspect"]:
        yield f"tcp-request inspect-delay {listener['timeout_tcp_inspect']:d}"
    if listener["cidrs"]:
        yield from (f"acl allowed src {ip_network(e, strict=False)}" for e in listener["cidrs"])
        yield "tcp-request connection reject unless allowed"
    if mode == "http":
        yield from _http(listener)
    if listener["default_pool_id"]:
        yield f"default_backend {token(listener['default_pool_id'])}:{name}"


def _tls(listener: Json) -> Iterator[str]:
    if listener["protocol"] != "TERMINATED_HTTPS":
        return
    yield "ssl"
    yield from (f"crt {token(each)}.pem" for each in listener["certificates"])
    versions = sorted(listener["tls_versions"] or ["TLSv1.2", "TLSv1.3"])
    yield f"ssl-min-ver {token(versions[0])} ssl-max-ver {token(versions[-1])}"
    ciphers = list(filter(None, (listener["tls_ciphers"] or "").split(":")))
    for option, modern in (("ciphers", False), ("ciphersuites", True)):
        if chosen := ":".join(each for each in ciphers if each.startswith("TLS_") == modern):
            yield f"{option} {quoted(chosen)}"
    if listener["alpn_protocols"]:
        yield f"alpn {quoted(','.join(listener['alpn_protocols']))}"


def _http(listener: Json) -> Iterator[str]:
    # After a reload, closing an idle connection would race with the client's next request.
    yield "option idle-close-on-response"
    yield "timeout http-request 30s"
    for header, on in sorted((listener["insert_headers"] or {}).items()):
        if str(on).lower() == "true":
            yield f"http-request set-header {token(header)} {HEADERS[header]}"
    if listener["hsts_max_age"] is not None:
        value = f"max-age={listener['hsts_max_age']:d};"
        value += " includeSubDomains;" * bool(listener["hsts_include_subdomains"])
        value += " preload;" * bool(listener["hsts_preload"])
        yield f"http-response set-header Strict-Transport-Security {_literal(value)}"
    # HAProxy runs all rejections and redirects before it chooses a backend. A variable records the
    # first policy that matches, so that only their order counts.
    policies = list(enumerate(listener["policies"]))
    for number, policy in policies:
        for rule in policy["rules"]:
            sample = SAMPLES[rule["type"]]
            sample = sample.format(token(rule["key"])) if "{}" in sample else sample
            match = f"-m {MATCHES[rule['compare_type']]} -- {quoted(rule['value'])}"
            yield f"acl {token(rule['id'])} {sample} {match}"
        matches = " ".join("!" * rule["invert"] + rule["id"] for rule in policy["rules"])
        yield f"http-request set-var(txn.policy,ifnotset) int({number}) if {matches}"
    actions = (f"{_action(e, listener)} if {{ var(txn.policy) -m int {n} }}" for n, e in policies)
    yield from sorted(actions)


def _action(policy: Json, listener: Json) -> str:
    if policy["action"] == "REJECT":
        return "http-request deny"
    if policy["action"] == "REDIRECT_TO_POOL":
        if not policy["redirect_pool_id"]:
            return "http-request deny deny_status 503"
        return f"use_backend {token(policy['redirect_pool_id'])}:{listener['id']}"
    kind = "prefix" if policy["action"] == "REDIRECT_PREFIX" else "location"
    target = _literal(policy["redirect_prefix" if kind == "prefix" else "redirect_url"])
    return f"http-request redirect code {policy['redirect_http_code'] or 302:d} {kind} {target}"


def _backend(pool: Json, listener: Json) -> Iterator[str]:
    monitor, persistence = pool["monitor"], pool["persistence"] or {"type": ""}
    is_http = "HTTP" in (pool["protocol"], MODES[listener["protocol"]].upper())
    # A hash of the address also survives a failover, unlike a table.
    algorithm = "SOURCE_IP" if persistence["type"] == "SOURCE_IP" else pool["lb_algorithm"]
    yield f"backend {token(pool['id'])}:{listener['id']}"
    yield f"mode {'http' if is_http else 'tcp'}"
    yield f"balance {ALGORITHMS[algorithm]}"
    yield "hash-type consistent"
    yield "option allbackups"
    yield f"timeout connect {listener['timeout_member_connect']:d}"
    yield f"timeout server {listener['timeout_member_data']:d}"
    if by_cookie := is_http and persistence["type"] == "HTTP_COOKIE":
        yield "cookie SRV insert indirect nocache"
    if is_http and persistence["type"] == "APP_COOKIE":
        yield "stick-table type string len 64 size 10k peers reloads"
        yield f"stick store-response res.cook({token(persistence['cookie_name'])})"
        yield f"stick match req.cook({token(persistence['cookie_name'])})"
    if monitor:
        yield from _monitor(monitor)
    for member in pool["members"]:
        name = token(member["id"])
        # Consistent hashing goes by the id, which would otherwise be the position in this list.
        number = zlib.crc32(name.encode()) >> 1 or 1
        yield (
            f"server {name} {IPv4Address(member['ip_address'])}:{member['protocol_port']:d}"
            f" id {number} weight {member['weight']:d}{POOLS[pool['protocol']]}"
            + " backup" * bool(member["backup"])
            + f" cookie {name}" * by_cookie
            + (_check(monitor, member) if monitor else "")
        )


def _monitor(monitor: Json) -> Iterator[str]:
    yield f"timeout check {max(monitor['timeout'], 1):d}s"
    if monitor["type"] in ("HTTP", "HTTPS"):
        version = f"HTTP/{float(monitor['http_version'] or 1):.1f}"
        host = monitor["domain_name"] or "localhost" * (version == "HTTP/1.1")
        yield "option httpchk"
        yield (
            f"http-check send meth {token(monitor['http_method'] or 'GET')}"
            f" uri {quoted(monitor['url_path'] or '/')} ver {version}"
            + (f" hdr Host {_literal(host)}" if host else "")
        )
        codes = "".join((monitor["expected_codes"] or "200").split())
        yield f"http-check expect status {quoted(codes)}"


def _check(monitor: Json, member: Json) -> str:
    return (
        f" check{MONITORS[monitor['type']]} inter {max(monitor['delay'], 1):d}s"
        f" fall {monitor['fall_threshold']:d} rise {monitor['rise_threshold']:d}"
        + (f" addr {IPv4Address(member['monitor_address'])}" if member["monitor_address"] else "")
        + (f" port {member['monitor_port']:d}" if member["monitor_port"] else "")
    )


def kept_states(states: str, old: str, new: str) -> str:
    """Filter `show servers state` for a reload. A state would override its server's new line."""
    before, after = ({*re.findall(r"(?m)^  server (\S+) (.* check.*)", e)} for e in (old, new))
    same, lines = {name for name, _ in before & after}, states.splitlines()
    kept = (line for line in lines[2:] if line and line.split()[3] in same)
    return "\n".join((*lines[:2], *kept, ""))
