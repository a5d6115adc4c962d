"""Receives a file for the actions add-image and import-vm."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Annotated

from fastapi import FastAPI, Query, Request
from fastapi.concurrency import run_in_threadpool
from starlette.requests import ClientDisconnect

from bob.actions import staging
from bob.errors import UsageError
from bob.identity.accounts import is_storable
from bob.web.protection import UPLOADS
from bob.web.routes.actions import scene_of
from bob.web.visit import AsMember

STALL_SECONDS, SLOWEST = 60.0, 50_000  # bytes a second, on average
FileName = Annotated[str, Query(min_length=1, max_length=200, description="Like debian.iso.")]
BODY = {
    "requestBody": {
        "content": {"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}}
    }
}


def _check_name(name: str) -> None:
    if not is_storable(name) or "/" in name or name.startswith(".") or len(name.encode()) > 240:
        raise UsageError(f"{name!r} is not a usable file name", cure="Rename the file.")


def check_upload(request: Request, visit: AsMember, name: FileName, size: int) -> None:
    """Refuses a file of `size` bytes as its upload would, but before it is sent."""
    _check_name(name)
    with request.app.state.slots.taken():
        staging.check(scene_of(request, visit, dry_run=True), size)


async def upload(request: Request, visit: AsMember, name: FileName) -> staging.Upload:
    """Stores the request's body for an hour. An interrupted upload leaves nothing."""
    _check_name(name)
    loop = asyncio.get_running_loop()
    stream = request.stream()
    size = int(request.headers.get("content-length", 0))

    async def read(until: float) -> bytes:
        try:
            return await asyncio.wait_for(
                anext(stream, b""), min(STALL_SECONDS, until - loop.time())
            )
        except (ClientDisconnect, TimeoutError):
            raise UsageError("the upload was interrupted", cure="Start it again.") from None

    def chunks() -> Iterator[bytes]:
        until = loop.time() + STALL_SECONDS
        while chunk := asyncio.run_coroutine_threadsafe(read(until), loop).result(
            2 * STALL_SECONDS
        ):
            until += len(chunk) / SLOWEST
            yield chunk

    with request.app.state.uploads.taken():
        scene = scene_of(request, visit, dry_run=False)
        return await run_in_threadpool(staging.receive, scene, name, size, chunks())


def register(app: FastAPI) -> None:
    """Add the upload routes to the app."""
    app.get(f"{UPLOADS}/check", tags=["actions"])(check_upload)
    app.put(UPLOADS, tags=["actions"], openapi_extra=BODY)(upload)
