"""Operators' threshold rules: their file, their queries and their results."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import (
    AfterValidator,
    BaseModel,
    ConfigDict,
    Field,
    model_validator,
)

from bob.alerts.facts import Evaluation
from bob.alerts.model import NO_DATA, Cause, one_line
from bob.clients.consul import Consul
from bob.durations import parse_seconds
from bob.environments import record
from bob.errors import UsageError
from bob.keys import ALERT_RULES_KEY
from bob.monitoring import documents, operator_files
from inventory.document import Place
from sidecars.runtime.influx import SLOW, Series, identifier, tag_value

OK, FIRING, UNKNOWN = "ok", "firing", "unknown"
NO_DATA_SECONDS = 120.0
RULES, SERIES = 200, 20
Text = Annotated[str, Field(min_length=1, max_length=255)]
Threshold = Annotated[float, Field(allow_inf_nan=False)]


def _duration(text: str) -> str:
    try:
        parse_seconds(text)
    except UsageError:
        raise ValueError("write a duration like 90s, 10m or 1h, of up to 24h") from None
    return text


def _window(text: str) -> str:
    if parse_seconds(text) < 60:
        raise ValueError("must be at least 1m: hosts are sampled every 30 s")
    return text


def _metric(text: str) -> str:
    if not all(text.partition(".")) or not text.isprintable():
        raise ValueError("write MEASUREMENT.FIELD, like vm.cpu_percent")
    return text


Duration = Annotated[str, AfterValidator(_duration)]


class Scale(BaseModel):
    """How a rule changes an environment while it fires."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    env: Annotated[str, Field(pattern=f"^{record.NAME}$")]
    by: Annotated[int, Field(strict=True)]
    min: Annotated[int, Field(strict=True, ge=0, le=record.MOST)] | None = None
    max: Annotated[int, Field(strict=True, ge=1, le=record.MOST)] | None = None
    cooldown: Duration = "5m"

    @model_validator(mode="after")
    def _is_bounded(self) -> Scale:
        if not self.by or (self.max if self.by > 0 else self.min) is None:
            raise ValueError("set a positive `by` with `max`, or a negative one with `min`")
        return self

    @property
    def bound(self) -> int:
        """The environment size at which scaling stops."""
        return (self.max if self.by > 0 else self.min) or 0


class Rule(BaseModel):
    """A threshold rule on a metric. See docs/alerts.md."""

    model_config = ConfigDict(frozen=True, extra="forbid", coerce_numbers_to_str=True)

    name: Annotated[str, Field(pattern=f"^{documents.NAME}$")]
    metric: Annotated[Text, AfterValidator(_metric)]
    database: Literal["bob", "telegraf"] = "bob"
    where: Annotated[dict[Text, Text], Field(max_length=4)] = {}
    above: Threshold | None = None
    below: Threshold | None = None
    aggregate: Literal["mean", "min", "max", "last"] = "mean"
    window: Annotated[Duration, AfterValidator(_window)] | None = None
    duration: Annotated[Duration | None, Field(alias="for")] = None
    level: Literal["warning", "critical"] = "warning"
    no_data: Literal["alert", "ignore"] = "alert"
    scale: Scale | None = None

    @model_validator(mode="after")
    def _has_one_threshold(self) -> Rule:
        if (self.above is None) == (self.below is None):
            raise ValueError("set either above or below")
        return self

    @property
    def period(self) -> str:
        """The aggregation window. The default is long enough for two samples."""
        return self.window or SLOW.get(self.metric.partition(".")[0], "5m")

    @property
    def condition(self) -> str:
        """The condition as text, like "vm.cpu_percent is above 80"."""
        limit = f"below {self.below:g}" if self.above is None else f"above {self.above:g}"
        return f"{self.metric} is {limit}"

    def excess(self, value: float) -> float:
        """Return how far a value is past the threshold; negative if it is within it."""
        return (self.below or 0) - value if self.above is None else value - self.above

    def query(self) -> tuple[str, dict[str, str]]:
        """Return the InfluxQL query and its bind parameters."""
        measurement, field = map(identifier, self.metric.split(".", 1))
        tags = "".join(f" AND {identifier(tag)} = $p{n}" for n, tag in enumerate(self.where))
        return (
            (
                f"SELECT {self.aggregate}({field}) FROM {measurement} "
                f"WHERE time > now() - {self.period}{tags} GROUP BY *"
            ),
            {f"p{n}": tag_value(value) for n, value in enumerate(self.where.values())},
        )


class RuleFile(BaseModel):
    """All rules of a cluster."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    rules: Annotated[list[Rule], Field(max_length=RULES)]

    def as_json(self) -> dict[str, Any]:
        """Return the rules in the form of the operator's file, omitting defaults."""
        return self.model_dump(by_alias=True, exclude_defaults=True)


def read_file(path: Path) -> RuleFile:
    """Load a rule file. Raises `UsageError` with the file and line of each error."""

    def duplicates(found: RuleFile) -> Iterator[operator_files.Fault]:
        names = [rule.name for rule in found.rules]
        for number, name in enumerate(names):
            if name in names[:number]:
                yield ("rules", number, "name"), f"there is already a rule {name}"

    return operator_files.load(path, RuleFile, duplicates, verbatim=_is_verbatim)


def _is_verbatim(place: Place) -> bool:
    """Whether the value at this path must be read as a string.

    YAML would read the project 007 as 7, the name `no` as false, and 010 as 8.
    """
    return place[2:3] in (("name",), ("where",), ("above",), ("below",)) or place[-1:] == ("env",)


def stored(consul: Consul) -> RuleFile:
    """Read the current rules from Consul."""
    return RuleFile.model_validate(documents.read(consul, ALERT_RULES_KEY) or {"rules": []})


def evaluate(rule: Rule, results: Iterable[Series]) -> Evaluation:
    """Return one cause per series past the threshold, or one for missing data. Pure."""
    prefix, found = f"rule/{rule.name}", dict[str, tuple[float, dict[str, str]]]()
    for series in results:
        tags = {name: text for name, text in series.get("tags", {}).items() if text}
        if isinstance(value := series["values"][0][1], int | float):
            # Keep a VM's alert id stable when it migrates or is renamed.
            same = [t for t in tags if "vm" not in tags or t not in ("host", "name", "project")]
            name = one_line(f"{prefix}/{','.join(tags[t] for t in same) or 'value'}", 250)
            if name not in found or rule.excess(value) > rule.excess(found[name][0]):
                found[name] = value, tags
    if not found:
        where = "".join(f", {tag} {text}" for tag, text in rule.where.items())
        lack = Cause(
            prefix,
            NO_DATA,
            f"{rule.name}: no data for {rule.metric}{where}",
            ("What to do: check that its source runs, and the rule's spelling.",),
            NO_DATA_SECONDS,
            rule.where.get("host", ""),
        )
        return Evaluation(NO_DATA, [lack] if rule.no_data == "alert" else [])
    causes = [
        _cause(rule, name, value, tags)
        for name, (value, tags) in sorted(found.items())
        if rule.excess(value) > 0
    ]
    if len(causes) > SERIES:
        many = Cause(
            f"{prefix}/many",
            rule.level,
            f"{rule.name}: {rule.condition} for many series",
            (f"{len(causes)} series:", *(each.title for each in causes[:SERIES])),
            causes[0].delay,
            members={each.id: each.title for each in causes},
        )
        merged = frozenset(each.id for each in causes)
        return Evaluation(FIRING, [many], frozenset(found), merged)
    return Evaluation(FIRING if causes else OK, causes, frozenset({*found, f"{prefix}/many"}))


def _cause(rule: Rule, name: str, value: float, tags: Mapping[str, str]) -> Cause:
    label = tags.get("name") or ", ".join(tags.values()) or "the cluster"
    details = [f"Value: {value:.4g} ({rule.aggregate} of {rule.period})"]
    details += [f"{tag}: {text}" for tag, text in tags.items()]
    return Cause(
        name,
        rule.level,
        f"{rule.name}: {rule.condition} for {label}",
        tuple(details),
        parse_seconds(rule.duration) if rule.duration else 0,
        tags.get("host", ""),
    )
