"""Runs `decide` over time, on facts that a test gives."""

from dataclasses import replace

from bob.alerts.decide import decide
from bob.alerts.facts import Facts
from bob.alerts.model import State
from bob.daemon import codec
from healthcheck.doctor.causes import Line, causes
from healthcheck.doctor.decide import Diagnosis
from healthcheck.findings import Finding, Level


def found(place, subject, what="is bad", level=Level.WARNING, about=()):
    return Line(place, Finding(level, subject, what, "fix it", about))


class Timeline:
    """The state passes through its stored form in each cycle, as if the leader changed."""

    def __init__(self, zones, cycle=5):
        self.zones, self.cycle = zones, cycle
        self.state, self.now, self.messages = State(), 1e9, []

    def run(self, seconds, lines=(), **facts):
        diagnosis = Diagnosis("prod", tuple(lines), causes(lines, self.zones, {}))
        spare = "no other may fail now"
        self.facts = Facts(0, diagnosis, self.zones, ["mgmt"], spare=spare, **facts)
        before = len(self.messages)
        for _ in range(seconds // self.cycle):
            self.now += self.cycle
            state, messages = decide(self.state, replace(self.facts, now=self.now))
            self.state = codec.load(State, codec.dump(state))
            self.messages += messages
        return [(each.level, each.alert) for each in self.messages[before:]]
