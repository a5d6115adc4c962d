"""The state of alerting and its numbered messages in Consul."""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from dataclasses import replace

from bob import logs
from bob.alerts.model import Message, State
from bob.clients.consul import Consul, Txn
from bob.daemon import codec
from bob.keys import ALERT_MESSAGES, ALERT_STATE_KEY

KEPT = 1000


def load(consul: Consul) -> tuple[State, int]:
    """Return the state and its modify index. If the state is lost, active alerts fire again."""
    if entry := consul.kv.get(ALERT_STATE_KEY, consistent=True):
        try:
            return codec.load(State, zlib.decompress(entry.value)), entry.modify_index
        except (codec.Unreadable, zlib.error) as error:
            logs.get().warning("ignored", key=entry.key, error=str(error))
    last = max(numbers(consul), default=0)
    return State(sequence=last), entry.modify_index if entry else 0


def saving(consul: Consul, state: State, index: int, messages: Sequence[Message]) -> Txn:
    """Build the transaction that saves the state and appends the messages.

    Writing both atomically ensures that a new leader neither loses nor repeats a message.
    """
    txn = consul.txn()
    for number, message in enumerate(messages, start=state.sequence + 1):
        txn.set(_key(number), codec.dump(message))
        if number > KEPT:
            txn.delete(_key(number - KEPT))
    state = replace(state, sequence=state.sequence + len(messages))
    return txn.cas(ALERT_STATE_KEY, zlib.compress(codec.dump(state)), index)


def numbers(consul: Consul) -> list[int]:
    """Return the sequence numbers of the retained messages, in order."""
    return [int(key.removeprefix(ALERT_MESSAGES)) for key in consul.kv.keys(ALERT_MESSAGES)]


def message(consul: Consul, number: int) -> Message | None:
    """Return the message with this number, or None if it has expired or is unreadable."""
    return codec.Shelf(Message, _key(number)).read(consul.kv.list(_key(number))).get("")


def history(consul: Consul) -> dict[int, Message]:
    """Return all retained messages by number, in order."""
    found = codec.Shelf(Message, ALERT_MESSAGES).read(consul.kv.list(ALERT_MESSAGES))
    return {int(number): each for number, each in found.items()}


def _key(number: int) -> str:
    return f"{ALERT_MESSAGES}{number:010}"
