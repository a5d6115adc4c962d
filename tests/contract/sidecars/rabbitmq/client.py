"""A client of one quorum queue.

client.py publish ADDRESS FIRST    numbers from FIRST on; prints each that is confirmed
client.py drain ADDRESS            prints and acknowledges what the queue holds
client.py declare ADDRESS COUNT    adds that many other queues
"""

from __future__ import annotations

import itertools
import sys
import time

import amqp

QUEUE = "numbers"


def main(verb: str, address: str, first: str = "0") -> None:
    connection = amqp.Connection(address, confirm_publish=True, read_timeout=60)
    connection.connect()
    channel = connection.channel()
    kind = {"x-queue-type": "quorum"}
    channel.queue_declare(QUEUE, durable=True, auto_delete=False, arguments=kind)
    if verb == "declare":
        for name in (f"{address}-{number}" for number in range(int(first))):
            channel.queue_declare(name, durable=True, auto_delete=False, arguments=kind)
    if verb == "publish":
        for number in itertools.count(int(first)):
            channel.basic_publish(amqp.Message(str(number), delivery_mode=2), routing_key=QUEUE)
            print(number, flush=True)
            time.sleep(0.02)
    while message := channel.basic_get(QUEUE):
        print(message.body, flush=True)
        channel.basic_ack(message.delivery_tag)
    connection.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
