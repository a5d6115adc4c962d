"""Answers live updates from memory while the sources of the page and its session are unchanged.

A poll then skips routing, threads and templates, and browsers with the same rights share a page.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Hashable
from contextlib import suppress
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Any, Generic, TypeVar

from starlette.types import ASGIApp, Receive, Scope, Send

from bob.actions.users import User
from bob.web.source import READS, Source

T = TypeVar("T")
SECONDS = 30.0  # pages show ages in minutes
HOLD_SECONDS, TICK_SECONDS = 4.0, 0.5  # see HOLD_MS in live.js
MOST = 500
VERSION, HANDOVER, WAIT = b"x-version", b"x-handover", b"x-wait"
KEPT_HEADERS = VERSION, b"x-server", b"content-type"
# These depend on a user's rights, but not on who they are.
SHARED = {
    "overview",
    "wall",
    "vms",
    "hosts",
    "storage",
    "services",
    "backups",
    "alerts",
    "what-if",
    "incidents",
    "tasks",
}
Headers = list[tuple[bytes, bytes]]


@dataclass(frozen=True)
class _Entry(Generic[T]):
    value: T
    reads: dict[Source[Any], object]
    until: float


class _Memo(Generic[T]):
    """Values that hold while their sources do not change. Used only by the event loop."""

    def __init__(self) -> None:
        self._entries: dict[Hashable, _Entry[T]] = {}

    def get(self, key: Hashable) -> T | None:
        if (entry := self._entries.get(key)) is None or time.time() >= entry.until:
            return None
        for source, stamp in entry.reads.items():
            source.get()  # keeps it polling
            if source.stamp() != stamp:
                return None
        return entry.value

    def put(self, key: Hashable, entry: _Entry[T]) -> None:
        now = time.time()
        self._entries = {name: each for name, each in self._entries.items() if now < each.until}
        if len(self._entries) < MOST:
            self._entries[key] = entry


def _page_key(user: User, scope: Scope) -> Hashable:
    shared = scope["path"].split("/")[1] in SHARED
    return (
        replace(user, name="", id="", token="") if shared else user,
        scope["path"],
        scope["query_string"],
    )


class LiveUpdates:
    """ASGI middleware for the requests with which an open page polls."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._sessions = _Memo[tuple[User, bytes]]()
        self._pages = _Memo[tuple[Headers, bytes]]()
        self._rendering: set[Hashable] = set()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = dict(scope["headers"])
        if (
            scope["method"] != "GET"
            or not {VERSION, b"hx-request", b"cookie"} <= headers.keys()
            or b"authorization" in headers
        ):
            await self._app(scope, receive, send)
            if scope["method"] == "DELETE":  # a logout holds here even without Consul
                self._sessions = _Memo()
            return
        cookie, version = headers[b"cookie"], (VERSION, headers[VERSION])
        if WAIT in headers:
            with suppress(asyncio.CancelledError):  # the server is stopping
                await self._await_change(scope, cookie, version)
        session = self._sessions.get(cookie)
        key = session and _page_key(session[0], scope)
        if not (session and (page := self._pages.get(key))):
            self._rendering.add(key)
            try:
                await self._render(scope, receive, send, cookie)
            finally:
                self._rendering.discard(key)
            return
        status, body = (
            (HTTPStatus.NO_CONTENT, b"") if version in page[0] else (HTTPStatus.OK, page[1])
        )
        sent = [*page[0], (HANDOVER, session[1])]
        await send({"type": "http.response.start", "status": int(status), "headers": sent})
        await send({"type": "http.response.body", "body": body})

    async def _await_change(
        self, scope: Scope, cookie: bytes, version: tuple[bytes, bytes]
    ) -> None:
        """Hold a long poll while its page is unchanged, or another request is rendering it."""
        if not (session := self._sessions.get(cookie)):
            return
        key, end = _page_key(session[0], scope), time.monotonic() + HOLD_SECONDS
        while (now := time.monotonic()) < end:
            page = self._pages.get(key)
            if not (version in page[0] if page else key in self._rendering):
                return
            await asyncio.sleep(TICK_SECONDS - now % TICK_SECONDS)  # all wake up together

    async def _render(self, scope: Scope, receive: Receive, send: Send, cookie: bytes) -> None:
        reads: dict[Source[Any], object] = {}
        state, sessions, outer = scope.setdefault("state", {}), self._sessions, READS.set(reads)
        try:
            await self._app(scope, receive, send)
        finally:
            READS.reset(outer)
        if response := state.get("page"):
            visit = state["visit"]
            until = time.time() + SECONDS
            headers = dict(response.raw_headers)
            page = [(name, headers[name]) for name in KEPT_HEADERS], response.body
            self._pages.put(_page_key(visit.user, scope), _Entry(page, reads, until))
            session = visit.user, headers[HANDOVER]
            sessions.put(
                cookie, _Entry(session, state["admitted"], min(until, visit.session.expires))
            )
