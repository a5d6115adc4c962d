"""Requests that are in flight when the server stops."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import requests

from bob.web import app
from tests.fakes.fleet import serving


def test_a_cancelled_request_gets_503(fleet, tmp_path, monkeypatch):
    arrived = threading.Event()

    async def slow(scope, receive, send):
        arrived.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(app, "create", lambda _: slow)
    with ThreadPoolExecutor() as pool, requests.Session() as session:
        session.trust_env = False
        with serving(fleet, tmp_path) as (url, ca):
            answer = pool.submit(session.get, url, verify=ca, timeout=30)
            assert arrived.wait(30)
        assert answer.result().status_code == 503
        assert "restarting" in answer.result().json()["error"]
