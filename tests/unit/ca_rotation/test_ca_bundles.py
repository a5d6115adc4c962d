"""Peers one stage apart complete a real TLS handshake, and a CA never moves backwards."""

import ssl
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from itertools import product

import pytest

from bob.provision.ca_bundles import STAGES, at_stage, is_ahead, successor
from bob.provision.certificates import LeafRequest, create_authority, issue

NOW = datetime.now(UTC)
OLD = create_authority("Bob " + "long " * 12, NOW)


def rotation(old=OLD, now=NOW, **options):
    states, new = [old], successor(old, now, **options)
    for stage in STAGES:
        states.append(at_stage(stage, states[-1], new))
    return states


def connects(client, server, file):
    one, other, ends = ssl.MemoryBIO(), ssl.MemoryBIO(), []
    for ca, serves in ((client, False), (server, True)):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if serves else ssl.PROTOCOL_TLS_CLIENT)
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(cadata=ca.certificate.decode())
        file.write_text(issue(ca, LeafRequest(("peer",)), NOW).bundle())
        context.load_cert_chain(file)
        ends.append(context.wrap_bio(one, other, serves, None if serves else "peer"))
        one, other = other, one
    with suppress(ssl.SSLCertVerificationError):
        for end in ends * 2:
            with suppress(ssl.SSLWantReadError):
                end.do_handshake()
        return all(end.getpeercert() for end in ends)
    return False


@pytest.mark.parametrize("same_name", [False, True])
def test_only_neighbouring_stages_accept_each_other(same_name, tmp_path):
    for (a, client), (b, server) in product(enumerate(rotation(same_name=same_name)), repeat=2):
        assert connects(client, server, tmp_path / "leaf") == (abs(a - b) <= 1), (a, b)


def test_two_rotations_are_ordered_even_if_the_clock_goes_back():
    first = rotation()
    states = first + rotation(first[-1], NOW - timedelta(hours=3))[1:]
    for (a, one), (b, other) in product(enumerate(states), repeat=2):
        assert is_ahead(one.certificate, other.certificate) == (a > b)


def test_a_repeated_or_earlier_stage_changes_nothing():
    states = rotation()
    for reached, state in enumerate(states):
        assert all(at_stage(stage, state, states[-1]) == state for stage in STAGES[:reached])
