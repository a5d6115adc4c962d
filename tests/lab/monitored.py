"""Ways to write to and read from a cluster's monitoring, and to receive its alerts."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from itertools import count

from bob.alerts import store
from bob.monitoring import settings, status
from bob.services.tls.endpoint import trusted
from sidecars.runtime.influx import Client, Endpoint, Failed
from tests.lab.clouds import Cloud
from tests.lab.end_state import consul, nomad
from tests.lab.harness import LONG, await_none, await_true
from tests.receivers import mailbox, webhook


def deploy(lab):
    lab.trust_this_machine()
    lab.init()
    cluster = Cloud(lab)
    cluster.bob("deploy", "monitoring", "--yes")
    return cluster


def await_complete(cluster):
    def faults():
        mgmt = consul(cluster.lab)
        return [str(e) for e in (*status.stores(mgmt), *status.relays(mgmt)) if not e["healthy"]]

    await_none(faults, "monitoring is degraded", LONG)


def query(cluster, text):
    """The rows, once there are any."""
    return await_true(
        lambda: cluster.asked("metrics", text)["rows"], what=text, deadline=LONG, interval=5
    )


def stored(cluster, node, text):
    """The rows of one store; None while it is down."""
    lab = cluster.lab
    address = f"{lab.sandbox.node(node).addresses['mgmt']}:{settings.STORE_PORT}"
    endpoint = settings.load(consul(lab), nomad(lab)).store(address)
    with closing(Client(endpoint)) as client, suppress(Failed):
        return client.rows(text, "telegraf")


@contextmanager
def writing(cluster):
    """Write through the load balancers; afterwards no store may lack an acknowledged point."""
    name, acknowledged, stop = f"probe{time.time_ns()}", [], threading.Event()
    password = cluster.asked("monitoring", "add-writer", name)["password"]
    ca = trusted(consul(cluster.lab))

    def write(first, address):
        endpoint = Endpoint(f"{address}:443", address, ca, name, password, settings.PREFIX)
        with closing(Client(endpoint, 5)) as client:
            for number in count(first, len(nodes)):
                if stop.wait(0.1):
                    return
                with suppress(Failed):
                    client.write("telegraf", f"{name},by={first} n={number}i".encode())
                    acknowledged.append(number)

    def goes_on():
        enough = len(acknowledged) + 50
        await_true(lambda: len(acknowledged) > enough, what="writes succeed", deadline=LONG)

    def gaps():
        stores = [each["node"] for each in status.stores(consul(cluster.lab))]
        found = {node: stored(cluster, node, f"SELECT n FROM {name}") or () for node in stores}
        lacks = {node: {*acknowledged} - {row["n"] for row in its} for node, its in found.items()}
        return [f"{node} lacks {len(numbers)}" for node, numbers in lacks.items() if numbers]

    nodes = [node.addresses["mgmt"] for node in cluster.lab.sandbox.nodes]
    with ThreadPoolExecutor(len(nodes)) as pool:
        writers = pool.map(write, count(), nodes)
        try:
            goes_on()
            yield goes_on
            goes_on()
        finally:
            stop.set()
        list(writers)
    await_complete(cluster)
    await_none(gaps, "points are missing", LONG)
    print(f"{len(acknowledged)} acknowledged points are on every store")


@contextmanager
def receiving(cluster):
    """A webhook and a mailbox that are targets. File systems are this machine's, so silenced."""
    address = cluster.lab.sandbox.layout.machine_address
    with webhook(address) as hook, mailbox(address) as box, ExitStack() as added:
        forget_alerts(cluster, but=lambda alert: not alert.cleared)
        cluster.bob("alert", "silence", "n?//*")
        for url in (hook.url, box.url):
            name = cluster.asked("alert", "add-target", url)["name"]
            added.callback(cluster.bob, "alert", "remove-target", name)
        cluster.bob("alert", "test")
        hook.calls.clear()
        box.mails.clear()
        try:
            yield hook, box
        finally:
            for call in hook.calls:
                print(call.body["title"], call.body["message"], sep="\n")


def forget_alerts(cluster, but=lambda alert: False):
    """An alert that an earlier fault has caused would absorb the next, or count as flapping."""
    client = consul(cluster.lab)

    def forgotten():
        state, index = store.load(client)
        kept = {name: alert for name, alert in state.alerts.items() if but(alert)}
        return store.saving(client, replace(state, alerts=kept), index, []).commit().ok

    await_true(forgotten, what="no past alerts", deadline=LONG)


def await_message(hook, part, deadline=LONG):
    """The first call whose title has this text."""
    return await_true(
        lambda: next((call for call in hook.calls if part in call.body["title"]), None),
        what=f"the alert {part!r}", deadline=deadline,
    )  # fmt: skip
