"""How compute HA and masakari-monitors decide about a host that has lost its storage network.

Both get the same members of three networks. The peer's own loop runs in an environment of its own,
made in the cache at the first use. Compared are

- the CPU time from the news to the decision. Ours takes two looks, with patience between them.
  The leases, which the peer does not have, are kept up to date at each look: told on its own line
- the longest time from the loss to the decision, and until VMs may start elsewhere, from the
  defaults in the code of both. The peer's Consul has the settings that it is shipped with.

Figures are printed next to their goals: the ratio of ours to the peer's. --hosts 1000 is quicker.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import statistics
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from bob.provision.consul_config import FAST_GOSSIP_NODES, gossip
from computeha import serving
from computeha.config import Patience, Rules, matrix
from computeha.leader.decide import decide
from computeha.leader.evaluate import Memory, evaluate
from computeha.leader.network_state import POLL_SECONDS, Heard, ObservedSighting, hear, see
from computeha.leader.situation import Snapshot
from computeha.model import Isolation, Lease, Member, Own, Phase, Sighting, Stage, Times
from tests import debian_python
from tests.bench.ha_decision import HOSTS, NETWORKS, OBSERVERS

HERE = Path(__file__).parent
REQUIREMENTS, LOOK = HERE / "ha_peer_requirements.txt", HERE / "ha_peer_look.py"
LOST, ROUNDS, PEER_SECONDS = "h7", 9, 300.0
PEER_NAMES = {"mgmt": "manage", "storage": "storage", "tenant": "tenant"}
STATUS = {Member.ALIVE: 1, Member.FAILED: 4}  # as Consul's agents number them

Members = Mapping[str, Mapping[str, Member]]


def main() -> None:
    """Print every figure."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--hosts", type=int, default=HOSTS)
    hosts = tuple(f"h{number}" for number in range(parser.parse_args().hosts))
    alive = dict.fromkeys((*OBSERVERS, *hosts), Member.ALIVE)
    before = dict.fromkeys(NETWORKS, alive)
    after = before | {"storage": alive | {LOST: Member.FAILED}}
    peer = ask_peer(before, after)
    deciding, hearing = our_cost(hosts, before, after)
    print(
        f"{'one host of ' + str(len(hosts)) + ' loses storage':45} {'ours':>8} {'peer':>8}  ratio"
    )
    show("from the news to the decision, CPU ms", deciding, statistics.median(peer["took"]) * 1000)
    print(f"{'keeping the leases, each look, CPU ms':45} {hearing:8.1f}")
    for nodes in (FAST_GOSSIP_NODES, len(hosts)):
        (lost, free), (peer_lost, peer_free) = our_delays(nodes), peer_delays(nodes, peer)
        show(f"{nodes} nodes: decided after at most, s", lost, peer_lost)
        show(f"{nodes} nodes: VMs may start elsewhere, s", free, peer_free)


def ask_peer(before: Members, after: Members) -> dict[str, Any]:
    """What `ha_peer_look` writes."""
    told = {"rounds": ROUNDS, "before": as_consul(before), "after": as_consul(after)}
    done = subprocess.run(
        [debian_python.PYTHON, "-SP", LOOK],  # without our own packages
        input=json.dumps(told),
        env=os.environ | {"PYTHONPATH": str(debian_python.libraries(REQUIREMENTS))},
        stdout=subprocess.PIPE,
        text=True,
        timeout=PEER_SECONDS,
        check=True,
    )
    found: dict[str, Any] = json.loads(done.stdout)
    if found["reported"] != [LOST]:
        raise SystemExit(f"the peer reported {found['reported']} instead of {LOST}")
    return found


def as_consul(members: Members) -> dict[str, list[dict[str, object]]]:
    """As a Consul agent lists them, by the peer's names of the networks."""
    return {
        PEER_NAMES[network]: [{"Name": name, "Status": STATUS[each]} for name, each in all_.items()]
        for network, all_ in members.items()
    }


def our_cost(hosts: tuple[str, ...], before: Members, after: Members) -> tuple[float, float]:
    """CPU time in ms from the news to the decision, and of keeping the leases at one look."""
    rules, hearing, deciding = Rules(matrix(NETWORKS, {})), [], []
    moments = (100.0, 101.0, 101.0 + rules.patience.confirm)
    heard: list[dict[str, Heard]] = [{}]
    for seq, moment in enumerate(moments):
        found = leases(hosts, seq)
        began = time.process_time()
        heard.append({
            host: now
            for host in hosts
            if (now := hear(heard[-1].get(host), [found[host]] * len(NETWORKS), moment))
        })  # fmt: skip
        hearing.append(time.process_time() - began)

    def look(
        number: int, seen: dict[str, ObservedSighting], memory: Memory
    ) -> tuple[list[Stage], Memory]:
        now, read = moments[number], dict.fromkeys(NETWORKS, moments[number])
        snapshot = Snapshot(now, 0.0, hosts, OBSERVERS, {}, heard[number + 1], seen, read)
        cases, memory = evaluate(snapshot, rules, memory)
        return [decide(case, now, 0.0, 1, rules.patience).stage for case in cases.values()], memory

    for _ in range(ROUNDS):
        seen = {each: see(None, sighting(each, 1, before), moments[0]) for each in OBSERVERS}
        _, memory = look(0, seen, Memory())
        news = {each: sighting(each, 2, after) for each in OBSERVERS}
        began = time.process_time()
        seen = {each: see(seen[each], news[each], moments[1]) for each in OBSERVERS}
        _, memory = look(1, seen, memory)
        stages, _ = look(2, seen, memory)
        deciding.append(time.process_time() - began)
        if stages != [Stage.FENCING]:
            raise SystemExit(f"we decided {stages} instead of fencing {LOST}")
    return statistics.median(deciding) * 1000, statistics.median(hearing) * 1000


def leases(hosts: tuple[str, ...], seq: int) -> dict[str, Lease]:
    """What every host says of itself."""
    well = dict.fromkeys(NETWORKS, Own.WELL)
    links = dict.fromkeys(hosts, well) | {LOST: well | {"storage": Own.SILENT}}
    return {
        host: Lease(host, "b", seq, Phase.OPEN, 0, Times(), True, Isolation.FENCE, links[host])
        for host in hosts
    }


def sighting(name: str, seq: int, members: Members) -> Sighting:
    """What an observer sees that is well itself. Each has read its own copy."""
    copy = {network: dict(found) for network, found in members.items()}
    return Sighting(name, seq, dict.fromkeys(NETWORKS, Own.WELL), copy)


def our_delays(nodes: int) -> tuple[float, float]:
    """Seconds until a host is to be fenced, and until it has obeyed over a network that it has."""
    patience, look = Patience(), POLL_SECONDS
    seen = detection(gossip(nodes), nodes) + serving.CALM_SECONDS + look
    decided = seen + patience.confirm + look
    return decided, decided + patience.kill + look


def peer_delays(nodes: int, peer: Mapping[str, Any]) -> tuple[float, float]:
    """Seconds until the peer reports a host, and until its engine begins to evacuate it."""
    shipped = gossip(FAST_GOSSIP_NODES + 1)  # larger clusters of ours keep Consul's defaults
    decided = detection(shipped, nodes) + peer["monitoring_interval"] * peer["monitoring_samples"]
    waits = peer["notification_delay_max"] + peer["wait_period_after_service_update"]
    return decided, decided + waits


def detection(settings: Mapping[str, Any], nodes: int) -> float:
    """Seconds until gossip calls a dead node failed: the next probe, its failure, the suspicion.

    The last is `suspicionTimeout` of memberlist, when others confirm it. Measured with 5 nodes:
    5.8 s with Consul's defaults, 2.3 s with our settings for small clusters; this says 6 and 2.5.
    """
    told = settings["probe_interval"]
    probe = float(told[:-2]) / 1000 if told.endswith("ms") else float(told[:-1])
    return 2 * probe + settings["suspicion_mult"] * max(1.0, math.log10(nodes)) * probe


def show(what: str, ours: float, peer: float) -> None:
    """One line: what, both figures, their ratio, its goal, load of the machine."""
    load = os.getloadavg()[0]
    print(f"{what:45} {ours:8.1f} {peer:8.1f}  {ours / peer:5.2f}   <= 1   load {load:.1f}")


if __name__ == "__main__":
    main()
