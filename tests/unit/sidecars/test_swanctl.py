"""strongSwan's configuration."""

import pytest

from sidecars.compute import swanctl

POLICY = {
    "encryption_algorithm": "aes-256", "auth_algorithm": "sha256", "pfs": "group14",
    "lifetime_value": 3600, "ike_version": "v2", "phase1_negotiation_mode": "main",
    "transform_protocol": "esp", "encapsulation_mode": "tunnel",
}  # fmt: skip
LINK = {
    "id": "00000000-0000-0000-0000-000000000001", "ikepolicy": POLICY, "ipsecpolicy": POLICY,
    "local_id": "", "peer_id": "192.0.2.2", "external_ip": "192.0.2.1", "peer_address": "192.0.2.2",
    "local_cidrs": ["10.1.0.0/24"], "peer_cidrs": ["10.2.0.0/24", "10.3.0.0/24"], "psk": "key",
    "initiator": "bi-directional", "dpd_interval": 30, "dpd_timeout": 120, "dpd_action": "hold",
}  # fmt: skip


@pytest.mark.parametrize("field", ["psk", "peer_id", "local_id"])
@pytest.mark.parametrize("text", ['x"\n}\nupdown = x', "fe80::1%\nupdown = x", "@a@b # updown"])
def test_a_projects_text_adds_no_setting(field, text):
    made = swanctl.connection(LINK | {field: text})
    assert "updown" not in made
    assert made.count("\n") == swanctl.connection(LINK).count("\n")


def test_gcm_takes_no_separate_integrity():
    policy = POLICY | {"encryption_algorithm": "aes-128-gcm-16", "pfs": "group19"}
    made = swanctl.connection(LINK | {"ikepolicy": policy, "ipsecpolicy": policy})
    assert " proposals = aes128gcm16-prfsha256-ecp256\n" in made
    assert "esp_proposals = aes128gcm16-ecp256\n" in made


def test_ikev1_has_a_child_for_each_pair_of_subnets():
    old = LINK | {"ikepolicy": POLICY | {"ike_version": "v1"}}
    assert [len(swanctl.children(each)) for each in (LINK, old)] == [1, 2]
