"""A project's configuration in a real HAProxy: text stays text, and policies keep their order."""

import os
import socket
import subprocess
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest

from bob.waiting import wait_for
from sidecars.netns import haproxy_config
from sidecars.octavia.decide import configuration
from tests.balancers import tree
from tests.certificates import self_signed

ODD = [
    "a b",
    '"',
    "it's",
    "# x",
    "${HOME}",
    "\\x41",
    "%[env(HOME)]",
    "-f",
    "--",
    "} or {",
    "a,b",
    "é",
]


def written(directory, **tables):
    config = configuration(tree(**tables), ())
    text = haproxy_config.render(config, "127.0.0.1", str(directory), 1, 100)
    (directory / "empty").mkdir(exist_ok=True)
    (directory / "servers").write_text("1\n")
    (directory / "cfg").write_text(text.replace("abns@", f"abns@{os.getpid()}"))
    return directory / "cfg"


@contextmanager
def serving(directory, **tables):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]

    def get(path="/", **headers):
        with closing(HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
            connection.request("GET", path, headers={k: v.encode() for k, v in headers.items()})
            answer = connection.getresponse()
            return answer.getheader("Location", "").encode("latin-1").decode() or answer.status

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    file = written(directory, listener={"protocol_port": port}, **tables)
    with subprocess.Popen(["haproxy", "-db", "-f", file]) as running:
        try:
            wait_for(listens, what="HAProxy", deadline=30)
            yield get
        finally:
            running.terminate()


@pytest.fixture
def directory(tmp_path_factory):
    """Short enough for a socket."""
    return tmp_path_factory.mktemp("lb")


def test_odd_text_is_matched_and_sent_as_it_is(directory):
    policies = [
        {"id": f"p{n}", "action": "REDIRECT_TO_URL", "redirect_url": f"/{e}"}
        for n, e in enumerate(ODD)
    ]
    rules = [
        {"id": f"r{n}", "l7policy_id": f"p{n}", "type": "HEADER", "key": "X", "value": each}
        for n, each in enumerate(ODD)
    ]
    monitor = {
        "url_path": "/" + "".join(ODD),
        "domain_name": "".join(ODD),
        "expected_codes": "200, 204",
    }
    with serving(directory, l7policy=policies, l7rule=rules, health_monitor=monitor) as get:
        assert [get(X=each) for each in ODD] == [f"/{each}" for each in ODD]
        assert {get(X=each) for each in ("a", "A", "b")} == {503}


def test_an_earlier_pool_wins_over_a_later_rejection(directory):
    policies = [
        {"position": 2},
        {"id": "first", "action": "REDIRECT_TO_POOL", "redirect_pool_id": "pool"},
    ]
    rules = [
        {"compare_type": "STARTS_WITH", "value": "/"},
        {"id": "r", "l7policy_id": "first", "value": "/open"},
    ]
    with serving(directory, l7policy=policies, l7rule=rules) as get:
        assert (get("/open"), get("/other")) == (503, 403)


TLS = {
    "protocol": "TERMINATED_HTTPS",
    "tls_certificate_id": "own",
    "alpn_protocols": ["h2", "http/1.1"],
    "tls_ciphers": "TLS_AES_256_GCM_SHA384:ECDHE+AESGCM:!aNULL",
    "hsts_max_age": 60,
    "hsts_preload": True,
    "insert_headers": dict.fromkeys(haproxy_config.HEADERS, "true"),
}


@pytest.mark.parametrize(
    "tables",
    [
        {"listener": []},
        {"listener": TLS, "listener_cidr": {"cidr": "10.0.0.1/8"}},
        *({"listener": {"protocol": "TCP"}, "pool": {"protocol": e}} for e in haproxy_config.POOLS),
        *(
            {"health_monitor": {"type": each, "http_version": 1.1}}
            for each in haproxy_config.MONITORS
        ),
        *(
            {"session_persistence": {"type": e, "cookie_name": "c"}}
            for e in ("SOURCE_IP", "HTTP_COOKIE", "APP_COOKIE")
        ),
        *(
            {"l7policy": {}, "l7rule": {"type": e, "key": "k", "value": "v"}}
            for e in haproxy_config.SAMPLES
        ),
    ],
)
def test_haproxy_accepts_each_feature(directory, tables):
    (directory / "own.pem").write_text("".join(self_signed()))
    argv = "haproxy", "-c", "-dW", "-f", written(directory, member={}, **tables)
    checked = subprocess.run(argv, capture_output=True, text=True, timeout=30)
    assert checked.returncode == 0, checked.stdout + checked.stderr


@pytest.mark.parametrize(
    "rule", [{"value": "a\n  acl x"}, {"type": "COOKIE", "key": "a),x(", "value": "v"}]
)
def test_what_cannot_be_escaped_is_refused(directory, rule):
    with pytest.raises(ValueError, match=r"control character|only letters"):
        written(directory, l7policy={}, l7rule=rule)
