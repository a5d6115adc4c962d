"""When a price list starts."""

import pytest

from bob.errors import UsageError
from bob.metering import ledger
from bob.metering.prices import day_of, start_of
from bob.metering.usage import Prices
from tests.unit.metering.notifications import notification, server

NOW = 1741600000  # 2025-03-10
EUR, USD = (
    Prices(currency=e, core_hour=1, memory_gib_hour=0, disk_gib_hour=0) for e in ("EUR", "USD")
)


@pytest.mark.parametrize(
    ("known", "new", "start"),
    [({}, EUR, "2025-03-01"), ({0: EUR}, EUR, "2025-03-10"), ({0: EUR}, USD, "2025-04-01")],
)
def test_the_default_start(known, new, start):
    assert day_of(start_of(known, new, "", NOW)) == start


@pytest.mark.parametrize(
    ("new", "day", "words"),
    [
        (EUR, "2025-02-28", "has ended"),
        (USD, "2025-03-20", "currency"),
        (EUR, "20.3.", "not a date"),
    ],
)
def test_a_bad_start_is_refused(new, day, words):
    with pytest.raises(UsageError, match=words):
        start_of({0: EUR}, new, day, NOW)


def test_a_root_volume_is_not_charged_as_a_disk_too():
    event = notification("create", 0)
    event["payload"]["image_ref_url"] = "https://glance/images/"
    found = *ledger.of_notification(event), *ledger.of_server(server("create", 0) | {"image": ""})
    assert [each.disk for each in found] == [0, 0]
