from datetime import UTC, datetime, timedelta, timezone

import pytest

from bob.durations import parse_at, parse_since, parse_until, timestamp
from bob.errors import UsageError

NOW = datetime(2026, 7, 1, 9, tzinfo=timezone(timedelta(hours=9)))
NOON = datetime(2026, 7, 1, 12, tzinfo=UTC).timestamp()
PARSERS = {
    "--since": lambda text: parse_since(text, NOW.timestamp()),
    "--at": lambda text: parse_at(text, NOW.timestamp(), "America/New_York") // 60 * 60,
    "--until": lambda text: parse_until(text, NOW).timestamp(),
}
ZONED = ["12:00Z", "12:00 utc", "14:00+02:00", "07:00-05:00", "14:00 Europe/Berlin"]


@pytest.mark.parametrize("option", PARSERS)
@pytest.mark.parametrize("text", [timestamp(NOON), *(f"2026-07-01 {each}" for each in ZONED)])
def test_a_time_with_a_zone_means_the_same_to_every_option(option, text):
    assert PARSERS[option](text) == NOON


@pytest.mark.parametrize(("option", "hour"), [("--since", "12"), ("--at", "08"), ("--until", "21")])
def test_without_a_zone_each_option_keeps_its_own(option, hour):
    assert PARSERS[option](f"2026-07-01 {hour}:00") == NOON


@pytest.mark.parametrize("text", ["21:00", *ZONED])
def test_a_time_of_day_is_the_next_one_in_its_zone(text):
    assert PARSERS["--until"](text) == NOON


@pytest.mark.parametrize("option", PARSERS)
@pytest.mark.parametrize(
    "text", ["soon", "2026-07-01 12:00 Mars/Base", "2026-07-01 Europe", "2026-02-30", "9999999999d"]
)
def test_a_wrong_time_is_a_usage_error(option, text):
    with pytest.raises(UsageError, match="not a"):
        PARSERS[option](text)
