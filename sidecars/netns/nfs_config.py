"""Renders the configuration of a project's NFS gateway. Pure."""

from __future__ import annotations

import re
from ipaddress import IPv4Network

from sidecars.netns.namespace import Namespace
from sidecars.netns.program import Rejected
from sidecars.netns.records import Json

PORT, OWN_PORT, INSIDE = 2049, 12049, "/etc/ganesha"
START_SECONDS = 90
LOOPBACK = IPv4Network("127.128.0.0/9")
# Ganesha 4.3 lets a client reclaim its locks only from its former address, so all replicas use one.
SOURCE = LOOPBACK[1]
FIRST_UID = 0x7000_0000  # above the ranges of systemd and of containers
USERS = f"meta skuid {FIRST_UID}-{FIRST_UID + LOOPBACK.num_addresses}"
GUARD = f"""\
table ip bob-shares
flush table ip bob-shares
table ip bob-shares {{
  set starting {{ type ipv4_addr; }}
  chain output {{
    type filter hook output priority filter; policy accept;
    ip daddr {LOOPBACK} tcp dport {OWN_PORT} meta skuid != {{ root, haproxy }} reject
    ip daddr @starting tcp dport {OWN_PORT} meta skuid haproxy reject with tcp reset
    {USERS} tcp flags & (syn | ack) == syn tcp dport != {{ 3300, 6800-7568 }} reject with tcp reset
    {USERS} meta l4proto udp reject
  }}
}}
"""
"""For the host: no other local user may be an NFS client, and Ganesha connects only to Ceph."""


def guard(address: str, *, serving: bool) -> str:
    """Render the host's rules. Until a Ganesha is serving, they refuse its proxy, which retries."""
    element = f"element ip bob-shares starting {{ {address} }}\n"
    return f"{GUARD}add {element}" + (f"delete {element}" if serving else "")


def _word(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9_./+=-]+", text):
        raise Rejected("a share's name or path is malformed")
    return text


def ceph(mon_host: str) -> str:
    """Render the gateway's ceph.conf. Each mount gets an admin socket."""
    return f"""\
[global]
mon_host = {mon_host}
keyfile = {INSIDE}/key
keyring = /dev/null
log_file = ""
admin_socket = {INSIDE}/run/$cctid.asok
client_oc_size = 33554432
ms_async_op_threads = 1
objecter_inflight_op_bytes = 33554432
"""


def ganesha(config: Json, address: str) -> str:
    """Render ganesha.conf, for NFS 4.1 only.

    The callbacks of 4.0 would go out from the host. With 4.2, Ganesha 4.3 answers reads with zeros.
    """
    user = _word(config["user"])
    exports = "".join(
        f"""\
EXPORT {{
  Export_Id = {each["number"]:d}; Path = "{_word(each["path"])}"; Pseudo = "/{_word(each["name"])}";
  Access_Type = RW; Squash = None; SecType = sys; Protocols = 4; Transports = TCP;
  Attr_Expiration_Time = 0;
  FSAL {{ Name = CEPH; Filesystem = "shares"; User_Id = "{user}"; cmount_path = "{each["path"]}"; }}
}}
"""
        for each in config["exports"].values()
    )
    return f"""\
NFS_CORE_PARAM {{
  Bind_Addr = {address}; NFS_Port = {OWN_PORT}; Protocols = 4; Enable_UDP = false;
  Enable_NLM = false; Enable_RQUOTA = false; RPC_Ioq_ThrdMax = 32; Allow_Set_Io_Flusher_Fail = true;
}}
NFSv4 {{
  Minor_Versions = 1; Lease_Lifetime = 14; Grace_Period = 30; RecoveryBackend = rados_ng;
  Only_Numeric_Owners = true;
}}
NFS_KRB5 {{ Active_krb5 = false; }}
MDCACHE {{ Dir_Chunk = 0; Entries_HWMark = 20000; }}
CEPH {{ Ceph_Conf = "{INSIDE}/ceph.conf"; }}
RADOS_KV {{
  Ceph_Conf = "{INSIDE}/ceph.conf"; UserId = "{user}"; Pool = "shares.data"; Namespace = "{user}";
}}
{exports}"""


def clients(config: Json) -> str:
    """Render the list of networks that may connect."""
    return "".join(f"{IPv4Network(each)}\n" for each in config["clients"])


def proxy(namespace: Namespace, vip: str, address: str) -> str:
    """Render the HAProxy that is the only way from the project's network to Ganesha."""
    return f"""\
global
  user haproxy
  group haproxy
  nbthread 1
  maxconn 900
  # Or it would load the system's CAs for its unused HTTP client.
  httpclient.ssl.verify none
  stats socket {namespace.directory}/haproxy.sock level user
listen nfs
  mode tcp
  option clitcpka
  timeout connect 5s
  # One a second while Ganesha starts. A client that was refused would back off for longer.
  retries {START_SECONDS}
  timeout client 10m
  timeout server 10m
  bind {vip}:{PORT} namespace {namespace.name}
  tcp-request connection reject unless {{ src -f {namespace.directory}/clients }}
  tcp-request connection reject unless {{ src_port lt 1024 }}
  server ganesha {address}:{OWN_PORT} source {SOURCE}
"""
