"""Rows of Octavia's database."""

from collections import defaultdict

from sidecars.octavia.decide import Tree

COMMON = {"enabled": True, "provisioning_status": "ACTIVE", "operating_status": "OFFLINE"}
NULL = {
    "listener": """connection_limit timeout_tcp_inspect tls_certificate_id tls_versions tls_ciphers
        alpn_protocols insert_headers hsts_max_age hsts_include_subdomains hsts_preload""",
    "member": "backup monitor_address monitor_port",
    "health_monitor": "http_version domain_name http_method url_path expected_codes",
    "l7policy": "redirect_pool_id redirect_url redirect_prefix redirect_http_code",
}
TIMEOUTS = "timeout_client_data", "timeout_member_connect", "timeout_member_data"
DEFAULTS = {
    "listener": {"protocol": "HTTP", "protocol_port": 80, "default_pool_id": "pool"}
    | dict.fromkeys(TIMEOUTS, 5000),
    "pool": {"protocol": "HTTP", "lb_algorithm": "ROUND_ROBIN"},
    "member": {"ip_address": "127.0.0.1", "protocol_port": 80, "weight": 1},
    "health_monitor": {
        "type": "HTTP",
        "delay": 1,
        "timeout": 1,
        "fall_threshold": 1,
        "rise_threshold": 1,
    },
    "l7policy": {"action": "REJECT", "position": 1},
    "l7rule": {"type": "PATH", "compare_type": "EQUAL_TO", "invert": False},
}
LINKS = {f"{each}_id": each for each in ("load_balancer", "listener", "pool", "l7policy")}


def tree(**tables):
    """A load balancer with one listener and one pool. A row's id defaults to its table's name."""
    rows = defaultdict(list)
    for table, given in ({"load_balancer": {}, "listener": {}, "pool": {}} | tables).items():
        base = COMMON | LINKS | dict.fromkeys(NULL.get(table, "").split()) | DEFAULTS.get(table, {})
        rows[table] = [
            base | {"id": table} | e for e in (given if isinstance(given, list) else [given])
        ]
    return Tree(rows)
