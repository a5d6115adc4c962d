"""Requests in the background, for changes that must drop none."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

import requests

EVERY = 0.05


@contextmanager
def asking(*urls: str, ca: str | bool = True, seconds: float = 5) -> Iterator[list[str]]:
    """Ask each URL in turn, until the end; yields what did not succeed."""
    failed: list[str] = []
    over = threading.Event()

    def ask() -> None:
        while not over.is_set():
            for url in urls:
                try:
                    requests.get(url, timeout=seconds, verify=ca).raise_for_status()
                except requests.RequestException as error:
                    failed.append(f"{url}: {error}")
            over.wait(EVERY)

    thread = threading.Thread(target=ask)
    thread.start()
    try:
        yield failed
    finally:
        over.set()
        thread.join()
