"""Monitoring, alerts and logs on three servers that lose their power."""

import json
import subprocess
import tarfile
import time

import pytest
import requests

from bob.keys import COLLECTOR_KEY
from bob.sandbox.equipment import Equipment
from tests import FULL
from tests.lab import monitored
from tests.lab.clouds import given
from tests.lab.end_state import consul, secrets
from tests.lab.harness import LONG, Lab, await_true, power
from tests.lab.monitored import await_complete, await_message, query, receiving, writing
from tests.receivers import webhook

pytestmark = pytest.mark.monitoring
NODES = ["n1", "n2", "n3"]


@pytest.fixture(scope="module")
def cluster(sandbox_factory, tmp_path_factory):
    state = tmp_path_factory.mktemp("monitoring")
    return given() or monitored.deploy(
        Lab(sandbox_factory("mon", 3, Equipment(preload=not FULL, one_nic=not FULL)), state)
    )


def messages(cluster, *words):
    return [json.loads(line) for line in cluster.bob("logs", *words, "-o", "json").splitlines()]


def test_logs_are_merged_in_time_order(cluster):
    tag = f"app{time.time_ns()}"
    for number, node in enumerate(("n3", "n1", "n2", "n1")):
        cluster.lab.run(node, ["logger", "-t", f"{tag}.web", f"it's line {number}"])
    await_true(lambda: len(messages(cluster, tag)) == 4, what="the journals", deadline=LONG)
    assert [each["node"] for each in messages(cluster, tag, "-n", "3")] == ["n1", "n2", "n1"]
    (found,) = messages(cluster, tag, "--node", "n1", "--since", "1h", "--grep", "'s line [23]")
    assert found["message"] == "it's line 3"
    for wrong in (["nope"], ["--node", "n9"], ["--grep", "("]):
        cluster.bob("logs", *wrong, code=2)
    argv = cluster.lab.command("logs", tag, "-f", "-n", "1", "--cluster", cluster.lab.sandbox.name)
    with subprocess.Popen(argv, env=cluster.lab.environment, stdout=subprocess.PIPE) as follow:
        try:
            assert follow.stdout.readline().endswith(b"line 3\n")
            cluster.lab.run("n2", ["logger", "-t", tag, "later"])
            assert follow.stdout.readline().endswith(b"later\n")
        finally:
            follow.kill()


def test_the_support_bundle_has_no_secret(cluster, tmp_path):
    password = cluster.bob("config", "get", "monitoring", "--reveal", "robot_password").strip()
    cluster.lab.run("n2", ["logger", f"leaked {password} {secrets(cluster.lab)['operator']}"])
    await_true(lambda: messages(cluster, "--grep", "^leaked"), what="the journal", deadline=LONG)
    assert cluster.asked("report", str(tmp_path / "out"))["missing"] == []
    with tarfile.open(tmp_path / "out") as archive:
        files = {each.name: archive.extractfile(each).read().decode() for each in archive}
    assert "leaked [redacted] [redacted]" in files["report/n2/journal.log"]
    assert "bob/nodes/n1" in json.loads(files["report/consul.json"])


def test_metrics_need_a_login_and_https(cluster, tmp_path):
    for node in NODES:
        query(cluster, f"SELECT last(cpu_percent) FROM host WHERE host = '{node}'")
    names = ("host", "nic", "filesystem", "daemon", "haproxy", "consul", "nomad", "relay")
    for name in names:  # each source sends its first point in its own time
        query(cluster, f"SELECT * FROM {name} LIMIT 1")
    assert sorted(each["host"] for each in cluster.asked("top")["hosts"]) == NODES
    (tmp_path / "ca").write_text(cluster.bob("certificate", "ca"))
    password = cluster.bob("config", "get", "monitoring", "--reveal", "reader_password").strip()
    address, login = cluster.instances("haproxy")[0].address, ("reader", password)
    with requests.Session() as session:
        session.trust_env, session.verify = False, str(tmp_path / "ca")
        text = session.get(f"https://{address}/monitoring/metrics", auth=login, timeout=60).text
        for name in names:
            assert f"\nbob_{name}_" in text
        for url, auth, status in [
            (f"https://{address}/monitoring/metrics", None, 401),
            (f"https://{address}/monitoring/query?q=SHOW+DATABASES", None, 401),
            (f"http://{address}:8080/monitoring/query?q=SHOW+DATABASES", login, 403),
            (f"https://{address}/monitoring-store/debug/vars", None, 404),
        ]:
            assert session.get(url, auth=auth, timeout=60).status_code == status, url


@pytest.mark.full
def test_a_dead_leader_gives_one_mail_and_one_call_and_costs_no_point(cluster):
    leader = cluster.lab.sound()["robot"]["leader"]
    with receiving(cluster) as (hook, box):
        with writing(cluster) as goes_on, cluster.without(leader):
            began, first = time.time(), await_message(hook, f"{leader} is down")
            print(f"delivered after {first.at - began:.1f} s")
            goes_on()
        await_message(hook, f"RESOLVED: {leader} is down")
        await_true(lambda: len(box.mails) >= len(hook.calls), what="the mail", deadline=LONG)
    calls = [call.body["title"] for call in hook.calls]
    assert calls == [mail["Subject"] for mail in box.mails]
    assert [title.split()[1] for title in calls] == ["CRITICAL:", "RESOLVED:"]
    assert "no other may fail" in first.body["message"]


@pytest.mark.full
def test_maintenance_is_silent_and_the_heartbeat_goes_on(cluster):
    with (
        receiving(cluster) as (hook, _),
        webhook(cluster.lab.sandbox.layout.machine_address) as beat,
    ):
        cluster.bob("alert", "heartbeat", beat.url)
        cluster.bob("maintain", "n2", "--yes")
        power(cluster.lab.sandbox, ["n2"], "off")
        enough = len(beat.calls) + 2
        await_true(lambda: len(beat.calls) >= enough, what="heartbeats", deadline=LONG)
        pending = [a for a in cluster.asked("alert", "ls")["alerts"] if a["state"] != "silenced"]
        power(cluster.lab.sandbox, ["n2"], "on")
        cluster.lab.patiently(
            "maintain", "n2", "--off", "--yes", "--cluster", cluster.lab.sandbox.name
        )
        cluster.bob("alert", "heartbeat", "--off")
        await_complete(cluster)
    assert (pending, hook.calls) == ([], [])


@pytest.mark.full
def test_no_point_is_lost_with_each_host_or_with_all(cluster):
    with writing(cluster) as goes_on:
        for node in NODES:
            with cluster.without(node):
                goes_on()
            await_complete(cluster)
        power(cluster.lab.sandbox, NODES, "off")
        power(cluster.lab.sandbox, NODES, "on")
        cluster.lab.sound()


@pytest.mark.full
def test_a_store_that_was_away_too_long_takes_a_full_copy(cluster):
    cluster.bob("config", "set", "monitoring", "buffer_minutes=0.1", "--yes")
    began = time.strftime("%FT%T", time.gmtime())
    with writing(cluster) as goes_on, cluster.without("n3"):
        for _ in range(6):
            goes_on()
    cluster.bob("config", "set", "monitoring", "buffer_minutes=120", "--yes")
    words = ("bob-agent", "--node", "n3", "--since", began, "--grep", '"full": true')
    await_true(lambda: messages(cluster, *words), what="the copy's log line", deadline=LONG)


@pytest.mark.full
def test_the_last_server_reports_the_loss_of_the_quorum(cluster, tmp_path):
    with receiving(cluster) as (hook, _):
        power(cluster.lab.sandbox, ["n1", "n2"], "off")
        try:
            assert cluster.asked("report", str(tmp_path / "out"))["missing"]
            await_message(hook, "CRITICAL: n3 has lost the quorum")
        finally:
            power(cluster.lab.sandbox, ["n1", "n2"], "on")
        await_message(hook, "RESOLVED: n3 has lost the quorum")
        cluster.lab.sound()


@pytest.mark.full
def test_undeploy_stops_the_stores_and_keeps_their_data(cluster):
    await_complete(cluster)
    first = query(cluster, "SELECT first(load) FROM host GROUP BY host")
    cluster.bob("undeploy", "monitoring", "--yes")
    await_true(
        lambda: not consul(cluster.lab).kv.get(COLLECTOR_KEY)
        and not any(cluster.lab.on(node, "pgrep influxd", check=False) for node in NODES),
        what="monitoring stops", deadline=LONG, interval=2,
    )  # fmt: skip
    cluster.bob("top", code=2)
    cluster.bob("deploy", "monitoring", "--yes")
    assert query(cluster, "SELECT first(load) FROM host GROUP BY host") == first
