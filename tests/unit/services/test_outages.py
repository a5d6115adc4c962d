"""How long a service gave no answer, and whether it needed the host."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from bob.services import outages
from bob.services.outages import Meter, Outage, Sample, ServiceEndpoint, answers, judge
from bob.waiting import wait_for

BACK = 40.0


def samples(text: str) -> list[Sample]:
    """A sample each second, from 10 on: "." was answered, "x" was not."""
    return [Sample(10.0 + n, 10.5 + n, sign == ".") for n, sign in enumerate(text)]


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        ("." * 40, Outage(0.0, before=True, alone=True)),
        ("...xxx" + "." * 34, Outage(3.5, before=True, alone=True)),
        ("...xx..xxxx" + "." * 29, Outage(4.5, before=True, alone=True)),
        ("..." + "x" * 30 + "." * 7, Outage(30.5, before=True, alone=False)),
        ("..." + "x" * 37, Outage(36.5, before=True, alone=False)),
        ("x" * 40, Outage(39.5, before=False, alone=False)),
    ],
)
def test_the_longest_silence_counts(seen: str, expected: Outage) -> None:
    assert judge(samples(seen), BACK) == expected


class Page(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        codes = {"/well/": 200, "/locked/": 401, "/none/": 404, "/dead/": 503}
        self.send_response(codes[self.path])
        self.end_headers()
        self.wfile.write(b"There is no such service.\n" if self.path == "/none/" else b"text")

    def log_message(self, *_: object) -> None: ...


@pytest.fixture
def port() -> Iterator[int]:
    server = HTTPServer(("127.0.0.1", 0), Page)
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    yield server.server_port
    server.shutdown()
    server.server_close()


@pytest.mark.parametrize(
    ("path", "well"),
    [("/well/", True), ("/locked/", True), ("/none/", False), ("/dead/", False), (None, True)],
)
def test_what_counts_as_an_answer(port: int, path: str | None, well: bool) -> None:
    assert answers(ServiceEndpoint("x", (("127.0.0.1", port),), path)) == well


def test_one_address_that_answers_is_enough(port: int) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))  # and does not listen
        nobody = ("127.0.0.1", closed.getsockname()[1])
        assert answers(ServiceEndpoint("x", (nobody, ("127.0.0.1", port)), "/well/"))
        assert not answers(ServiceEndpoint("x", (nobody,), "/well/"))
        assert not answers(ServiceEndpoint("x", (nobody,)))


def test_a_connection_that_times_out_is_no_answer(monkeypatch):
    """A full backlog drops the SYN, like a host without power."""
    monkeypatch.setattr(outages, "ANSWER_SECONDS", 0.05)
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as full,
        socket.create_connection(full.getsockname()),
    ):
        assert not answers(ServiceEndpoint("x", (full.getsockname(),)))


def test_a_meter_follows_a_service_to_its_new_place(
    port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(outages, "RENEW_SECONDS", 0.05)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        place = [("127.0.0.1", closed.getsockname()[1])]
        meter = Meter(lambda: [ServiceEndpoint("x", tuple(place), "/well/")])
        meter.start()
        samples = meter.samples["x"]
        assert not samples[0].answered
        place[:] = [("127.0.0.1", port)]
        wait_for(lambda: samples[-1].answered, what="an answer", deadline=60)
        assert meter.stop() == {"x": samples}
        assert meter.doors["x"].addresses != tuple(place)


def test_a_cluster_without_services_keeps_nobody_waiting() -> None:
    meter = Meter(list)
    meter.start()
    assert meter.stop(60) == {}


def test_a_service_that_restarts_elsewhere_survives_a_shorter_outage():
    late, never = samples("." + "x" * 40 + "."), samples("." + "x" * 40)
    assert judge(late, BACK, moved=True).survived
    assert not judge(late, BACK).survived
    assert not judge(never, BACK, moved=True).survived


@pytest.mark.parametrize(
    ("after", "moved"), [({"n1"}, {"x"}), ({"n2"}, set()), ({"n1", "n2"}, set()), (set(), set())]
)
def test_a_service_has_moved_if_only_other_hosts_run_it(after, moved):
    nodes = iter(({"n2"}, after))
    meter = Meter(lambda: [ServiceEndpoint("x", (), nodes=frozenset(next(nodes)))])
    meter.stop()
    assert meter.moved_from("n2") == moved


@pytest.mark.parametrize("direct", [True, False])
def test_health_checks_stand_in_for_a_port_behind_the_firewall(monkeypatch, direct):
    monkeypatch.setattr(outages, "RENEW_SECONDS", 0.05)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        found = [ServiceEndpoint("x", (closed.getsockname(),), None, frozenset({"n1"}), direct)]
        meter = Meter(lambda: list(found))
        meter.start()
        assert meter.samples["x"][0].answered is direct
        assert ("Consul" in meter.doors["x"].text) is direct
        found.clear()
        wait_for(lambda: not meter.samples["x"][-1].answered, what="an outage", deadline=60)
        meter.stop()


@pytest.mark.parametrize(
    ("missed", "seconds", "alone"),
    [(2, 30, True), (16, 30, False), (9, 10, False), (16, 600, False)],
)
def test_a_busy_service_may_miss_the_last_probes_of_the_outage(missed, seconds, alone):
    seen = samples("." * (30 - missed) + "x" * missed + ".")
    assert judge(seen, BACK, seconds=seconds).alone is alone


def test_a_slow_service_gets_more_time_after_a_failed_probe(port, monkeypatch):
    monkeypatch.setattr(outages, "ANSWER_SECONDS", 0.05)
    meter = Meter(lambda: [ServiceEndpoint("x", (("127.0.0.1", port),), "/well/")])

    def delay(*_):
        wait_for(lambda: meter.samples.get("x"), what="the first probe fails", deadline=60)
        time.sleep(0.2)

    monkeypatch.setattr(Page, "log_message", delay)
    meter.start()
    wait_for(lambda: len(meter.samples["x"]) > 1, what="two probes", deadline=60)
    assert [each.answered for each in meter.stop()["x"][:2]] == [False, True]
