"""What expires is told of in time, and a denied login is not repeated quickly."""

from __future__ import annotations

import pytest

from bob.tunnels.manager import DAY, expiry_warning
from tunnel.decide import pause


@pytest.mark.parametrize(
    ("days", "said"), [(22, ""), (20.5, "expires in 20 days"), (-1, "has expired")]
)
def test_the_certificate_is_warned_of_three_weeks_ahead(days, said):
    assert expiry_warning(days * DAY, 0.0).removeprefix("the manager's certificate ") == said


def test_a_denied_login_waits_longer_than_the_penalties_of_sshd():
    assert pause(1, 0.0) < 1 < 15 < pause(1, 0.0, denied=True)
