"""How far each recipient of a target has got, and what to send next. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from bob.alerts.model import Message, one_line
from bob.daemon.codec import added_mapping

EVERYBODY = ""  # a target without mail addresses, or one whose addresses are not known yet
REFUSALS = 3


@dataclass(frozen=True)
class Outcome:
    """Why a delivery failed, or "". `refused`: the same message would fail again."""

    error: str = ""
    refused: bool = False


LOST = Outcome("the message cannot be read")


@dataclass(frozen=True)
class Progress:
    """`sent` is the last message that a recipient has got, or that was skipped.

    `refusals` counts those of the next message, and `skipped` the messages that it has missed.
    """

    sent: int
    error: str = ""
    refusals: int = 0
    skipped: int = 0


@dataclass(frozen=True)
class Delivery:
    """A target's progress. `sent` and `error` sum up its `recipients`.

    `tried` was the newest message when it was last tried on every recipient.
    """

    service: str
    sent: int
    error: str = ""
    tried: int = 0
    recipients: Mapping[str, Progress] = added_mapping()


@dataclass(frozen=True)
class Batch:
    """A message, and the recipients that wait for it. Each has missed `skipped` before it."""

    number: int
    recipients: tuple[str, ...]
    skipped: int


def next_batch(known: Delivery, first: int, last: int, failed: Collection[str]) -> Batch | None:
    """The next of the messages `first` to `last` to send. Who is furthest ahead goes first."""
    waiting = {
        name: (max(each.sent + 1, first), each.skipped + max(first - 1 - each.sent, 0))
        for name, each in _recipients(known).items()
        if each.sent < last and name not in failed
    }
    if not waiting:
        return None
    number, skipped = chosen = max(waiting.values())
    return Batch(number, tuple(name for name in waiting if waiting[name] == chosen), skipped)


def with_notice(message: Message, skipped: int) -> Message:
    """The message, which first says how many before it were not delivered."""
    if not skipped:
        return message
    notice = f"Earlier messages that could not be delivered: {skipped}. See: bob alert history"
    return replace(message, body=f"{notice}\n{message.body}")


def after(
    known: Delivery,
    batch: Batch,
    outcomes: Mapping[str, Outcome],
    last: int,
    failed: Collection[str],
) -> Delivery:
    """The progress after an attempt. `failed` are the recipients that its round has given up."""
    before = _recipients(known)
    recipients = {name: each for name, each in before.items() if name not in batch.recipients}
    for name, outcome in outcomes.items():
        refusals = before.get(name, Progress(0)).refusals + outcome.refused
        if not outcome.error:
            recipients[name] = Progress(batch.number)
        elif refusals >= REFUSALS or outcome is LOST:
            recipients[name] = Progress(batch.number, outcome.error, skipped=batch.skipped + 1)
        else:
            recipients[name] = Progress(batch.number - 1, outcome.error, refusals, batch.skipped)
    done = all(
        each.sent >= last or name in failed or (name in outcomes and each.sent < batch.number)
        for name, each in recipients.items()
    )
    return Delivery(
        known.service,
        min(each.sent for each in recipients.values()),
        errors_of({name: each.error for name, each in recipients.items()}),
        last if done else known.tried,
        recipients,
    )


def errors_of(errors: Mapping[str, str]) -> str:
    """One line for the errors by recipient. It names them only if they differ."""
    if len(distinct := set(errors.values())) == 1:
        return distinct.pop()
    return one_line("; ".join(f"{name}: {error}" for name, error in errors.items() if error))


def _recipients(known: Delivery) -> Mapping[str, Progress]:
    return known.recipients or {EVERYBODY: Progress(known.sent, known.error)}
