"""What clients write to a relay and read from a store."""

import gzip
import time
from dataclasses import replace

import pytest
import requests

from bob.alerts import rule_checks, rules
from bob.errors import Temporary, UsageError
from bob.metering import events, ledger, statement
from bob.metering.meter import Meter
from bob.monitoring import top, webhooks
from bob.monitoring.store import downsampling, schema
from sidecars.monitoring.api import BODY_BYTES
from sidecars.runtime.influx import Metric, tag_value
from tests.contract.monitoring.site import PASSWORDS, WRITER, running
from tests.receivers import webhook
from tests.unit.metering.notifications import START, body

READER = ("reader", PASSWORDS["reader"])
NAMES = [
    "web 1,role=x", "o'neil\"; DROP DATABASE bob --", "two\nlines x=1 1", "ends\\", 'a\\ b\\="',
    "C:\\\\x", "büro-云", "=cmd()",
]  # fmt: skip


@pytest.fixture(scope="module")
def site(plain_consul, tmp_path_factory):
    with running(plain_consul[0], tmp_path_factory.mktemp("site"), "a", 1) as site:
        yield site


def call(site, path, data=None, auth=WRITER, **headers):
    relay = site.relays[0]
    with requests.Session() as session:
        session.trust_env = False
        return session.request(
            "GET" if data is None else "POST", relay.url + path, data=data, auth=auth, timeout=60,
            headers={name.replace("_", "-"): text for name, text in headers.items()},
            verify=relay.home / "ca.pem",
        )  # fmt: skip


def test_a_writer_may_use_either_api_with_gzip_and_chunks(site):
    now = int(time.time())
    chunks = iter([gzip.compress(f"cpu,api=1 n=1i {now}\n".encode())])
    assert call(site, "/write?db=telegraf&precision=s", chunks, Content_Encoding="gzip").ok
    token = f"Token {':'.join(WRITER)}"
    assert call(site, "/api/v2/write?bucket=telegraf", "cpu,api=2 n=2i", None, Authorization=token)
    site.settle()
    first, second = site.rows("a", "SELECT * FROM cpu", "telegraf")
    assert first == {"time": now * 10**9, "api": "1", "n": 1}
    assert first["time"] < second["time"] < time.time_ns()


def test_bad_requests_are_refused_whole(site):
    good, to = "refused n=1\n", "/write?db=telegraf"
    large = good.encode() * (BODY_BYTES // len(good) + 1)
    for status, reason, answer in [
        (401, "password", call(site, to, good, None)),
        (401, "password", call(site, to, good, (WRITER[0], "wrong"))),
        (403, "telegraf", call(site, "/write?db=bob", good)),
        (403, "no database", call(site, to, good, READER)),
        (403, "HTTPS", call(site, to, good, X_Forwarded_Proto="http")),
        (403, "reader", call(site, "/metrics")),
        (400, "policy", call(site, f"{to}&rp=nope", good)),
        (400, "line 2", call(site, to, f"{good}oops\n")),
        (400, "gzip", call(site, to, gzip.compress(good.encode())[:-9], Content_Encoding="gzip")),
        (413, "MiB", call(site, to, large)),
        (413, "MiB", call(site, to, gzip.compress(large), Content_Encoding="gzip")),
    ]:
        assert answer.status_code == status
        assert reason in answer.json()["error"]
    site.settle()
    assert site.rows("a", "SELECT * FROM refused", "telegraf") == []


def test_a_type_conflict_costs_no_other_point(site):
    site.kill("a")
    for text in ("mixed n=1", 'mixed n="x"', 'both n=1\nboth,a=b n="x"', "after n=1"):
        site.write([text])
    site.start("a")
    site.settle()
    assert len(site.rows("a", "SELECT n FROM mixed, after")) == 2
    assert call(site, "/backlog", auth=READER).json()["rejected"] == 2


def test_names_stay_text_in_rules_top_and_prometheus(site):
    database = site.database()
    database.write(
        Metric("vm", {"cpu_percent": 90}, {"vm": f"id{n}", "name": name}).line(time.time() - 1)
        for n, name in enumerate(NAMES)
    )
    site.settle()
    assert {vm["name"] for vm in top.load(database, [])["vms"]} == set(map(tag_value, NAMES))
    for number, name in enumerate(NAMES):
        rule = rules.Rule(name="busy", metric="vm.cpu_percent", where={"name": name}, above=80)
        (cause,) = rules.evaluate(rule, database.query(*rule.query())).causes
        assert cause.id == f"rule/busy/id{number}"
    rule = rules.Rule(name="odd", metric='v"m.x") FROM vm --', above=0)
    assert rules.evaluate(rule, database.query(*rule.query())).state == "no data"
    good = rules.Rule(name="good", metric="vm.cpu_percent", where={"name": "web"}, above=80)
    (warning,) = rule_checks.check([good, rule], database)
    assert warning.startswith("Rule odd: no data has the measurement")
    exported = call(site, "/metrics", auth=READER).text.splitlines()
    assert 'bob_vm_cpu_percent{name="o\'neil\\"; DROP DATABASE bob --",vm="id1"} 90' in exported
    assert sum(each.startswith("bob_vm_") for each in exported) == len(NAMES)


@pytest.mark.parametrize("query", ["DROP DATABASE bob", "SELECT * INTO x FROM vm", "SELEC", ""])
def test_queries_are_read_only(site, query):
    with pytest.raises(UsageError, match="InfluxDB refused"):
        site.database().query(query)


def test_events_are_counted_once_and_published_after_an_outage(site):
    database, meter = site.database(), Meter(site.consul, None)
    created, deleted = body("create", 0), body("delete", 3, launched=0)
    with webhook() as hook:
        webhooks.configure(site.consul, webhooks.EVENTS, hook.url)
        meter.keep(database, [deleted, b"{", created, created, body("create", 10**5)])
        database.write([ledger.project_line("p1", NAMES[1])], "metering")
        site.settle()
        hook.status = 503
        with pytest.raises(Temporary, match="503"):
            events.publish(database, hook.url)
        hook.status = 200
        assert events.publish(database, hook.url)
        site.settle()
        assert not events.publish(database, hook.url)
    (sent,) = hook.calls
    assert [event["event_type"].split(".")[2] for event in sent.body] == ["create", "delete"]
    (vm,) = statement.vms(database, (START, START + 86400), NAMES[1], None)
    assert (vm["core_hours"], vm["project"]) == (6, NAMES[1])


def test_downsampling_and_the_size_limit_keep_the_hourly_means_and_the_ledger(site):
    hour = int(time.time()) // 3600 * 3600 - 3 * 86400
    site.write(Metric("old", {"n": n}, {"host": "n1"}).line(hour + n) for n in (1, 2, 6))
    site.write(["bill n=1 1"], database="metering")
    site.settle()
    (site.stores["a"].data / downsampling.FILE).write_text(str(hour - 3600))
    assert sum(iter(site.keepers["a"].downsample, False)) in (72, 73)
    with site.admin("a") as admin:
        assert schema.drop_oldest(admin, time.time())
    assert site.rows("a", "SELECT * FROM old") == []
    assert site.rows("a", "SELECT * FROM hourly.old") == [
        {"time": hour * 10**9, "host": "n1", "n": 3}
    ]
    roomy, site.settings = site.settings, replace(site.settings, store_size=1)
    site.until(lambda: "store_size" in site.keepers["a"].said.sentence)
    assert site.rows("a", "SELECT * FROM bill", "metering")
    site.settings = roomy
    site.settle()
