"""Security checks and headers that apply to every request, ahead of routing."""

from __future__ import annotations

from http import HTTPStatus

from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

BODY_BYTES = 128 * 1024
UPLOADS = "/api/v1/uploads"  # streams its body, and only for a user who is logged in
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; base-uri 'none'; "
    "form-action 'self'; frame-ancestors 'none'; connect-src 'self'"
)
CSP = "Content-Security-Policy"
HEADERS = {
    CSP: POLICY,
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
}


class Protection:
    """ASGI middleware that rejects unsafe requests and sets security and cache headers."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def protected(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                static = scope["path"].startswith("/static/") and message["status"] == HTTPStatus.OK
                headers["Cache-Control"] = "max-age=31536000, immutable" if static else "no-store"
                for name, value in HEADERS.items():
                    headers.setdefault(name, value)
            await send(message)

        refusal = _refusal(scope["method"], scope["path"], Headers(scope=scope))
        app = JSONResponse({"error": refusal[1], "cure": ""}, refusal[0]) if refusal else self._app
        await app(scope, receive, protected)


def _refusal(method: str, path: str, headers: Headers) -> tuple[int, str] | None:
    if "transfer-encoding" in headers:
        return HTTPStatus.LENGTH_REQUIRED, "the request needs a Content-Length"
    length = 0 if path == UPLOADS else int(headers.get("content-length", 0))
    if length > BODY_BYTES:
        return HTTPStatus.REQUEST_ENTITY_TOO_LARGE, f"a request has at most {BODY_BYTES} bytes"
    own = f"https://{headers.get('host')}"
    if method != "GET" and headers.get("origin", own) != own:
        return HTTPStatus.FORBIDDEN, "the request comes from another site"
    if length and headers.get("content-type", "").partition(";")[0].strip() != "application/json":
        return HTTPStatus.UNSUPPORTED_MEDIA_TYPE, "send Content-Type: application/json"
    return None
