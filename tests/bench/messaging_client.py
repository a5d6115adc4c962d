"""RPC servers and clients as a small cloud has them; runs in an OpenStack image.

It reads a transport URL, then commands, and answers each with a line of JSON.
"""

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import oslo_messaging as messaging
from oslo_config import cfg

TOPICS, SERVERS = 10, 3
CALL_SECONDS, PATIENCE = 5, 90
PLACES = [(f"topic{t}", f"host{s}") for t in range(TOPICS) for s in range(SERVERS)]


class Endpoint:
    heard = None

    def hear(self, context, word):
        self.heard = word

    def tell(self, context):
        return self.heard


def start(place):
    transport = messaging.get_rpc_transport(cfg.CONF, url)
    target = messaging.Target(topic=place[0], server=place[1])
    messaging.get_rpc_server(transport, target, [Endpoint()], executor="threading").start()
    client = messaging.get_rpc_client(transport, target, timeout=CALL_SECONDS)
    client.prepare(timeout=PATIENCE).call({}, "tell")
    return client


def await_service(client):
    """Whether a fanout and a call work within `PATIENCE`."""
    while time.monotonic() - began < PATIENCE:
        try:
            client.prepare(fanout=True, server=None).cast({}, "hear", word=began)
            if client.call({}, "tell") == began:
                return True
        except messaging.MessagingException:
            pass
        time.sleep(0.2)
    return False


cfg.CONF([])
url = input()
for command in sys.stdin:
    began, lost = time.monotonic(), 0
    if command == "start\n":
        clients = [start(place) for place in PLACES]
    elif command == "calls\n":
        for each in clients * 10:
            each.call({}, "tell")
    else:
        with ThreadPoolExecutor(len(clients)) as pool:
            lost = list(pool.map(await_service, clients)).count(False)
    print(json.dumps({"seconds": round(time.monotonic() - began, 1), "lost": lost}), flush=True)
