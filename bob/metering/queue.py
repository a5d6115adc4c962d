"""Nova's notification queues in RabbitMQ."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any

import amqp

from bob.errors import Temporary
from bob.waiting import Deadline

HOST, PORT = "rabbitmq.service.consul", 5671
USER, VHOST = "bob_metering", "nova"
QUEUES = {"notifications.info": 60.0, "notifications.error": 900.0}
"""The queues to consume, each with its retry delay in seconds if it does not exist."""
TIMEOUT = 15.0
BATCH = 500


class Notifications:
    """A consumer of Nova's notifications with one persistent connection. Not thread-safe."""

    def __init__(self) -> None:
        self._connection: Any = None
        self._missing: dict[str, Deadline] = {}

    def drain(
        self, password: Callable[[], str], ca: str, keep: Callable[[Sequence[bytes]], None]
    ) -> None:
        """Pass a batch from each queue to `keep`, then acknowledge it. Raises `BobError`."""
        try:
            self._connection = self._connection or _connect(password(), ca)
            for queue in QUEUES:
                if queue not in self._missing or self._missing[queue].passed():
                    self._drain(queue, keep)
        except (OSError, amqp.AMQPError) as error:
            self.close()
            raise Temporary(f"RabbitMQ: {error}") from None
        except BaseException:
            self.close()  # requeues the messages
            raise

    def close(self) -> None:
        """Disconnect."""
        if self._connection:
            with suppress(OSError):
                self._connection.collect()
        self._connection = None

    def _drain(self, queue: str, keep: Callable[[Sequence[bytes]], None]) -> None:
        channel = self._connection.channel(1)
        try:
            messages = list(islice(iter(lambda: channel.basic_get(queue), None), BATCH))
        except amqp.NotFound:  # Nova creates it with its first message; RabbitMQ logs each miss
            self._missing[queue] = Deadline(QUEUES[queue])
            return
        if messages:
            keep([each.body for each in messages])
            channel.basic_ack(messages[-1].delivery_tag, multiple=True)


def _connect(password: str, ca: str) -> Any:
    tls = {"context": {"cadata": ca, "check_hostname": True}, "server_hostname": HOST}
    connection = amqp.Connection(
        f"{HOST}:{PORT}", USER, password, virtual_host=VHOST, ssl=tls, connect_timeout=TIMEOUT
    )
    connection.connect()
    connection.sock.settimeout(TIMEOUT)
    return connection
