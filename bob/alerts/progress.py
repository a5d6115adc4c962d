"""Tracks each recipient's delivery progress and chooses what to send next. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from bob.alerts.model import Message, one_line
from bob.daemon.codec import added_mapping

EVERYBODY = ""  # a target without mail addresses, or one whose addresses are not known yet
REFUSALS = 3


@dataclass(frozen=True)
class Outcome:
    """The result of a delivery. `error` is "" on success; `refused` means a retry would fail."""

    error: str = ""
    refused: bool = False


LOST = Outcome("the message cannot be read")


@dataclass(frozen=True)
class Progress:
    """One recipient's position in the message queue.

    `sent` is the number of the last message delivered or skipped. `refusals` counts the rejections
    of the next message, and `skipped` the messages that the recipient has missed.
    """

    sent: int
    error: str = ""
    refusals: int = 0
    skipped: int = 0


@dataclass(frozen=True)
class Delivery:
    """A target's delivery progress. `sent` and `error` summarise its `recipients`.

    `tried` is the number of the newest message as of the last attempt that covered every recipient.
    """

    service: str
    sent: int
    error: str = ""
    tried: int = 0
    recipients: Mapping[str, Progress] = added_mapping()


@dataclass(frozen=True)
class Batch:
    """A message number and the recipients waiting for it. Each has missed `skipped` messages."""

    number: int
    recipients: tuple[str, ...]
    skipped: int


def next_batch(known: Delivery, first: int, last: int, failed: Collection[str]) -> Batch | None:
    """Choose the next message in `first`..`last` to send. Recipients furthest ahead go first."""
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
    """Prefix the message with the number of earlier messages that were not delivered, if any."""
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
    """Return the progress after an attempt. `failed` are recipients given up on in this round."""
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
    """Summarise per-recipient errors in one line, naming recipients only if the errors differ."""
    if len(distinct := set(errors.values())) == 1:
        return distinct.pop()
    return one_line("; ".join(f"{name}: {error}" for name, error in errors.items() if error))


def _recipients(known: Delivery) -> Mapping[str, Progress]:
    return known.recipients or {EVERYBODY: Progress(known.sent, known.error)}
