"""Manages alert targets and sends to them. Their URLs are secret; their progress is not."""

from __future__ import annotations

import json
import re
import secrets
from collections.abc import Sequence
from contextlib import suppress
from itertools import count

from bob.alerts import mail_urls, store
from bob.alerts.model import Message
from bob.alerts.progress import EVERYBODY, Delivery, Outcome, errors_of
from bob.clients.consul import Consul
from bob.daemon import codec
from bob.errors import Conflict, DeadlinePassed, UsageError
from bob.keys import ALERT_DELIVERIES, ALERT_REQUESTS, ALERT_TARGETS_KEY
from bob.machine import programs
from bob.monitoring import documents
from bob.monitoring.webhooks import DIRECT, LONGEST_URL, Proxy
from bob.waiting import Deadline, wait_for

TARGETS = 16
SEND_SECONDS = 60.0
TEST_SECONDS = 120.0


def deliveries(consul: Consul) -> dict[str, Delivery]:
    """Return the delivery progress by target name."""
    return codec.Shelf(Delivery, ALERT_DELIVERIES).read(consul.kv.list(ALERT_DELIVERIES))


def service_of(url: str) -> str:
    """Return the URL's service, like "Slack". Raises `UsageError`, without quoting the URL."""
    from bob.alerts import notify

    found = None
    if len(url) <= LONGEST_URL and url.isprintable():
        with suppress(ValueError, TypeError):
            if mail_urls.is_mail(url):
                mail_urls.check(url)
            found = notify.service_of(url)
    if found is None:
        raise UsageError(
            "that is not a valid target URL",
            cure="Use an apprise URL like mailtos://USER:PASSWORD@SERVER?to=ADDRESS, or the "
            "https:// URL of a webhook.",
        )
    return found


def add(consul: Consul, url: str, service: str, name: str = "") -> str:
    """Add a target for all future messages and return its name. Idempotent."""
    entry = consul.kv.get(ALERT_TARGETS_KEY, consistent=True)
    known = entry.json() if entry else {}
    if same := [each for each in known if known[each] == url]:
        return str(same[0])
    stem = re.sub("[^a-z0-9]+", "-", service.lower()).strip("-")
    numbered = (f"{stem}-{n}" if n > 1 else stem for n in count(1))
    name = name or next(each for each in numbered if each not in known)
    documents.check_name(name)
    if name in known or len(known) >= TARGETS:
        why = f"the target {name} exists" if name in known else f"the limit is {TARGETS} targets"
        raise UsageError(why, cure="Remove one first: bob alert remove-target NAME")
    txn = consul.txn()
    txn.cas(ALERT_TARGETS_KEY, json.dumps(known | {name: url}), entry.modify_index if entry else 0)
    txn.set(ALERT_DELIVERIES + name, codec.dump(Delivery(service, store.load(consul)[0].sequence)))
    if not txn.commit().ok:
        raise Conflict("the targets were changed concurrently", cure="Try again.")
    return name


def remove(consul: Consul, name: str) -> None:
    """Remove a target. Raises `UsageError` if it does not exist."""
    documents.remove(consul, ALERT_TARGETS_KEY, "target", name)
    consul.kv.delete(ALERT_DELIVERIES + name)
    documents.report(consul, f"target-{name}", None)


def send(url: str, cluster: str, message: Message) -> str:
    """Send a message to all recipients of a target. Return the errors, or "" on success."""
    return errors_of({r: o.error for r, o in send_to(url, (), cluster, message).items()})


def send_to(
    url: str, recipients: Sequence[str], cluster: str, message: Message, proxy: Proxy = DIRECT
) -> dict[str, Outcome]:
    """Send a message to a target's `recipients` (all if empty); return the outcome for each."""
    arguments = {
        "url": url,
        "recipients": [each for each in recipients if each != EVERYBODY],
        "level": message.level,
        "title": f"[{cluster}] {message.level.upper()}: {message.title}",
        "body": message.body + f"\nAlert: {message.alert}" * bool(message.alert),
        "environment": proxy.environment(),
    }
    child = programs.own_module("bob.alerts.notify")
    try:
        ended = programs.attempt(*child, text=json.dumps(arguments), seconds=SEND_SECONDS)
    except DeadlinePassed:
        error = "timed out"
    else:
        if not ended.code:
            return {name: Outcome(**each) for name, each in json.loads(ended.output).items()}
        error = f"apprise exited with status {ended.code}"
    return dict.fromkeys(recipients or (EVERYBODY,), Outcome(error))


def probe(consul: Consul, kind: str) -> dict[str, str]:
    """Ask the leader to send a "test" or a "report". Return each target's error, or ""."""
    if not deliveries(consul):
        raise UsageError("there is no alert target", cure="bob alert add-target URL")
    name, limit = f"{kind}/{secrets.token_hex(4)}", Deadline(TEST_SECONDS)
    consul.kv.put(ALERT_REQUESTS + name, "")
    try:
        wait_for(
            lambda: not consul.kv.get(ALERT_REQUESTS + name),
            what="the leader to send it",
            deadline=limit,
            interval=0.5,
            cure="Check bob status. Nodes with an older release need: bob upgrade",
        )
    finally:
        consul.kv.delete(ALERT_REQUESTS + name)
    number = max(store.numbers(consul))

    def outcome() -> dict[str, str] | None:
        found = deliveries(consul)
        done = all(max(each.sent, each.tried) >= number for each in found.values())
        return {target: each.error for target, each in found.items()} if done else None

    return wait_for(outcome, what="the deliveries", deadline=limit.again(), interval=0.5)
