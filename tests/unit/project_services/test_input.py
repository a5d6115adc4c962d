"""What users type, and which WireGuard devices are admitted."""

from dataclasses import replace

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, pkcs12

from bob.commands._actions import build
from bob.errors import UsageError
from bob.project_services import features, forwarding
from bob.project_services.balancers import bodies, certificates
from bob.project_services.vpn import admission, devices
from bob.project_services.vpn.devices import Device
from bob.services.catalogue import own_catalogue
from tests.certificates import self_signed

CHAIN, KEY = self_signed()
GOOD = {
    "add-lb": {"name": "web", "port": 443, "to": "a,b:8080", "certificate": CHAIN, "key": KEY},
    "route-lb": {"name": "web", "to": "a", "path": "/api/"},
    "add-firewall-rule": {"ports": "53/udp,ping", "source": "10.0.0.0/8"},
    "connect-site": {
        "name": "a",
        "peer": "192.0.2.1",
        "subnets": "10.1.0.0/16",
        "secret": "s" * 16,
    },
}


def pem(**options):
    return dict(zip(("certificate", "key"), self_signed(**options), strict=True))


@pytest.mark.parametrize(
    ("action", "change", "reason"),
    [
        ("add-lb", {"name": "a b"}, "not a valid name"),
        ("add-lb", {"port": 65536}, "port: "),
        ("add-lb", {"to": "a:0"}, "not a member"),
        ("add-lb", {"to": "a," * 101}, "100 members"),
        ("add-lb", {"check": "/a\nb"}, "not a check"),
        ("add-lb", {"source": "10.0.0.1/8"}, "host bits"),
        ("add-lb", {"protocol": "tcp"}, "go together"),
        ("add-lb", {"certificate": "text"}, "not PEM"),
        ("add-lb", {"key": ""}, "key is missing"),
        ("add-lb", {"key": self_signed()[1]}, "does not belong"),
        ("add-lb", pem(days=-1), "valid only"),
        ("add-lb", pem(encryption=BestAvailableEncryption(b"x")), "passphrase"),
        ("add-lb", pem(key=rsa.generate_private_key(65537, 1024)), "2048 bits"),
        ("route-lb", {"path": ""}, "host, path"),
        ("route-lb", {"domain": "a.*.org"}, "host, path"),
        ("route-lb", {"to": " "}, "needs members"),
        ("add-firewall-rule", {"ports": "9-8"}, "not a port"),
        ("add-firewall-rule", {"destination": "::/0"}, "not a network"),
        ("connect-site", {"subnets": "10.1.0.0/16,10.1.2.0/24"}, "given too"),
        ("connect-site", {"subnets": "0.0.0.0/0"}, "peer's own address"),
        ("connect-site", {"secret": "short"}, "16 to 255"),
    ],
)
def test_bad_input_is_refused_before_any_login(action, change, reason):
    build(action, project="p", **GOOD[action]).check_input()
    with pytest.raises(UsageError, match=reason):
        build(action, project="p", **GOOD[action] | change).check_input()


def test_the_audit_log_gets_no_key():
    assert [build(e, project="p", **GOOD[e]).line("shop") for e in ("add-lb", "connect-site")] == [
        "bob lb add web --project shop --port 443 --to a,b:8080 --certificate FILE --key FILE",
        "bob vpn connect a --project shop --peer 192.0.2.1 --subnets 10.1.0.0/16",
    ]


def test_one_file_may_hold_key_and_chain_in_any_order():
    text = (self_signed("ca")[0] + KEY + CHAIN).replace("\n", "\r\n")
    _, own, others = pkcs12.load_key_and_certificates(certificates.bundle(text, ""), None)
    assert [e.subject.rfc4514_string() for e in (own, *others)] == ["CN=shop.example.org", "CN=ca"]


def test_the_most_specific_route_comes_first():
    routes = ["a.org/x", "a.org", "*.a.org", "*.org", "/x/y", "/x"]
    assert sorted({*routes}, key=bodies.rank) == routes


def test_outside_ports():
    known = [
        forwarding.Forward("", "", "", *each, "tcp", "other")
        for each in ((2201, 22, 1), (79, 79, 3))
    ]

    def chosen(text, nic="own"):
        return [each.outside for each in forwarding.choose(forwarding.parse(text), known, nic)]

    assert chosen("22, 80, 80/udp, 443, 443, 2202:9") == [2202, 2203, 2204, 80, 443]
    assert chosen("22", "other") == []
    with pytest.raises(UsageError, match="81/tcp is in use"):
        chosen("81:80")


def test_only_firewall_and_vpn_need_other_images_and_a_service_keeps_them():
    neutron = own_catalogue().service("neutron")
    pulled = {each: features.with_images([neutron], [each])[0].pull for each in features.FEATURES}
    assert [each for each in pulled if pulled[each] != "neutron"] == ["firewall", "vpn"]
    assert neutron.running("registry/bob/neutron-extras@sha256:0").pull == "neutron-extras"


OLD, NEW = (
    Device("1", "ann", "p", "a", "old", "198.18.0.1", "gw"),
    Device("2", "ben", "p", "b", "new"),
)
BOTH = {"ann": True, "ben": True}


@pytest.mark.parametrize(
    ("new", "members", "admitted"),
    [
        (NEW, BOTH, {"1": "198.18.0.1", "2": "198.18.0.2"}),
        (NEW, {"ann": False, "ben": True}, {"2": "198.18.0.2"}),
        (NEW, {}, {"1": "198.18.0.1"}),
        (replace(NEW, address=OLD.address), BOTH, {"1": "198.18.0.1"}),
        (replace(NEW, address="0.0.0.0"), BOTH, {"1": "198.18.0.1"}),
        (replace(NEW, key="old"), BOTH, {"1": "198.18.0.1"}),
        (replace(NEW, gateway="lost"), BOTH, {"1": "198.18.0.1"}),
    ],
)
def test_admission(new, members, admitted):
    found = admission.admit([new, OLD], {"old": OLD.address}, members, "gw")
    assert {each.id: each.address for each in found if not each.error} == admitted


@pytest.mark.parametrize("blob", ["", "[]", "[" * 9999, '{"key": "a\\n[Peer]"}'], ids=len)
def test_a_credential_that_is_no_device_is_ignored(blob):
    assert devices.parse({"id": "1", "user_id": "u", "project_id": "p", "blob": blob}) is None
