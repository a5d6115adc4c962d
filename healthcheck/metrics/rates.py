"""Turns counters into rates, which stay meaningful when they are averaged."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from sidecars.runtime.influx import Metric

COUNTER = "+"
"""Prefix of a field that is a counter. Its rate per second is stored under the rest of the name."""


class Rates:
    """Computes rates from consecutive samples."""

    def __init__(self) -> None:
        self._before: dict[object, float] = {}
        self._then = 0.0

    def convert(self, metrics: Iterable[Metric], now: float) -> list[Metric]:
        """Replace counters with rates, omitting new or reset ones. `now` is monotonic time."""
        counters: dict[object, float] = {}
        converted = []
        for metric in metrics:
            fields = {}
            for name, value in metric.fields.items():
                if not name.startswith(COUNTER):
                    fields[name] = value
                    continue
                key = (metric.measurement, *metric.tags.values(), name)
                counters[key] = value
                if value >= self._before.get(key, float("inf")) and now > self._then:
                    fields[name[1:]] = (value - self._before[key]) / (now - self._then)
            converted.append(replace(metric, fields=fields))
        self._before, self._then = counters, now
        return converted
