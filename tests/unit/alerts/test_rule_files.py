import re
from pathlib import Path

import pytest

from bob.alerts import rule_checks, rules
from bob.errors import UsageError

GOOD = "rules:\n  - name: busy\n    metric: vm.cpu_percent\n    above: 80\n"


def read(tmp_path, text):
    (tmp_path / "rules.yaml").write_text(text)
    return rules.read_file(tmp_path / "rules.yaml")


def test_the_manuals_example_is_stored_as_written(tmp_path):
    page = (Path(__file__).parents[3] / "docs/alerts.md").read_text()
    found = read(tmp_path, re.search(r"```yaml\n(.*?)```", page, re.S)[1])
    assert found.rules
    assert rules.RuleFile.model_validate(found.as_json()) == found


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("", "1: .*empty"),
        ("- a", "1: .*mapping"),
        (GOOD + "    abvoe: 1", "5: .*unknown key"),
        (GOOD + "    below: 1", "2: .*either above or below"),
        (GOOD + "    above: 1", "5: "),
        (GOOD + "    for: 5 minutes", "5: .*duration"),
        (GOOD + "    window: 1m; DROP", "5: .*duration"),
        (GOOD + "    window: 10s", "5: .*at least 1m"),
        (GOOD + "    where: {name: [a]}", "5: .*where.name"),
        (GOOD + "\tlevel: x", "5: .*YAML"),
        (GOOD.replace("80", "80%"), "4: .*number"),
        (GOOD.replace("80", ".nan"), "4: "),
        (GOOD.replace("80", "inf"), "4: "),
        (GOOD.replace("80", "true"), "4: .*number"),
        (GOOD.replace("vm.", ""), "3: .*MEASUREMENT.FIELD"),
        (GOOD + GOOD.removeprefix("rules:\n"), "5: .*already"),
    ],
)
def test_a_fault_is_refused_with_file_and_line(tmp_path, text, fault):
    with pytest.raises(UsageError, match=f"rules.yaml:{fault}"):
        read(tmp_path, text)


@pytest.mark.parametrize("text", ["007", "3", "1.10", "no", "2024-01-01", "1:30", "0x1f"])
def test_a_tag_is_matched_as_typed(tmp_path, text):
    (rule,) = read(tmp_path, f"{GOOD}    where:\n      project: {text}").rules
    assert rule.where == {"project": text}


@pytest.mark.parametrize(
    ("text", "number"), [("1e9", 1e9), ("010", 10), ("1_000", 1000), ("-2.5", -2.5)]
)
def test_a_threshold_is_a_decimal_number(tmp_path, text, number):
    assert read(tmp_path, GOOD.replace("80", text)).rules[0].above == number


@pytest.mark.parametrize(
    ("metric", "tag", "warning"),
    [
        ("vm_filesystem.used_percent", "project", ""),
        ("vm_filesytem.used_percent", "project", "measurement .*Did you mean vm_filesystem"),
        ("vm_filesystem.used_precent", "project", "field .*Did you mean used_percent"),
        ("vm_filesystem.used_percent", "owner", "tag 'owner'.*SHOW TAG KEYS"),
    ],
)
def test_a_rule_that_cannot_fire_gets_a_warning(metric, tag, warning):
    rule = rules.Rule(name="full", metric=metric, above=90, where={tag: "sales"})
    fields, tags = {"vm_filesystem": ["used_percent"]}, {"vm_filesystem": ["project"]}
    said = "".join(rule_checks.warnings(rule, fields, tags))
    assert re.search(warning, said) if warning else not said
