"""Alerts on quorum loss from a surviving server, since there is no leader or shared state."""

from __future__ import annotations

import time
from http import HTTPStatus
from typing import Any

from bob.alerts import lifecycle, targets
from bob.alerts.model import CRITICAL, RESOLVED
from bob.clients.consul import Consul, MemberStatus
from bob.keys import ALERT_SILENCES_KEY, ALERT_TARGETS_KEY, WEBHOOKS_KEY
from bob.monitoring.webhooks import Proxy

ALERT = "cluster/quorum"


class QuorumWatch:
    """Sends and resolves the quorum-loss alert. Runs on every server; not thread-safe."""

    def __init__(self, cluster: str, node: str, consul: Consul) -> None:
        self._cluster = cluster
        self._node = node
        self._consul = consul
        self._notified: set[str] = set()

    def lost(self) -> None:
        """Notify the targets, if this is the first surviving server by name."""
        members = self._consul.agent.members()
        alive = sorted(m.name for m in members if m.server and m.status is MemberStatus.ALIVE)
        silenced = lifecycle.is_silenced(ALERT, self._stale(ALERT_SILENCES_KEY), time.time())
        if alive[:1] != [self._node] or silenced:
            return
        lines = [
            (
                f"Of the servers, it reaches only {', '.join(alive)}. Unless the others have a "
                "quorum of their own, nothing is repaired and no other alert is sent."
            ),
            "What to do: bring the servers back. If they are lost for good: bob recover-quorum",
        ]
        for url in set(self._stale(ALERT_TARGETS_KEY).values()) - self._notified:
            if self._send(url, CRITICAL, lines):
                self._notified.add(url)

    def restored(self) -> None:
        """Send a resolution to the targets that were notified of the loss."""
        if self._notified:
            urls = self._notified.intersection(self._stale(ALERT_TARGETS_KEY).values())
            lines = ["Consul has a leader again."]
            self._notified = {url for url in urls if not self._send(url, RESOLVED, lines)}

    def _send(self, url: str, level: str, lines: list[str]) -> bool:
        title = f"{self._node} has lost the quorum"
        message = lifecycle.message(ALERT, level, title, lines, time.time())
        proxy = Proxy.of(self._stale(WEBHOOKS_KEY))
        outcomes = targets.send_to(url, (), self._cluster, message, proxy).values()
        # One success is enough: retrying for a closed mailbox would flood the other recipients.
        return any(not each.error for each in outcomes)

    def _stale(self, key: str) -> dict[str, Any]:
        answer = self._consul.http.request(
            "GET", f"/v1/kv/{key}", params={"stale": 1, "raw": 1}, accept=(HTTPStatus.NOT_FOUND,)
        )
        return dict(answer.json()) if answer.status == HTTPStatus.OK else {}
