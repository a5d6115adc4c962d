"""Serves the console on the socket that systemd passes. Its configuration is on stdin."""

from __future__ import annotations

import gc
import json
import os
import socket
import ssl
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

from bob import logs
from bob.daemon.parts import FIRST_KEPT
from bob.services.tls.endpoint import INTERNAL_CA, PUBLIC_CA
from bob.state.node_context import NodeContext
from bob.web.app import server
from bob.web.site import Site
from bob.web.unit import INTERNAL_NAME


def _tls(config: Mapping[str, str]) -> ssl.SSLContext:
    """Build a TLS context that selects its certificate by SNI.

    The load balancer trusts the internal CA, while browsers trust the public one.
    """
    contexts = {name: ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER) for name in (PUBLIC_CA, INTERNAL_CA)}
    for name, context in contexts.items():
        with tempfile.NamedTemporaryFile("w") as file:
            file.write(config[name])
            file.flush()
            context.load_cert_chain(file.name)

    def choose(connection: ssl.SSLObject, name: str | None, _: ssl.SSLContext) -> None:
        if name == INTERNAL_NAME:
            connection.context = contexts[INTERNAL_CA]

    contexts[PUBLIC_CA].sni_callback = choose
    return contexts[PUBLIC_CA]


def main() -> None:
    """Serve the console until SIGTERM."""
    logs.start_daemon()
    config, listener = json.load(sys.stdin), socket.socket(fileno=FIRST_KEPT)
    # Not in /tmp, whose old files are deleted.
    context = NodeContext.unpack(config["cluster"], Path(os.environ["RUNTIME_DIRECTORY"]))
    serving = server(Site(context, config["node"]), _tls(config))
    gc.freeze()
    serving.run([listener])


if __name__ == "__main__":
    main()
