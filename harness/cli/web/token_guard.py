"""Refuses every request whose path does not begin with the server's token, since all users of the machine can connect to its port.

The token stays in the path, where relative links keep it. A cookie would also be sent to the other ports of 127.0.0.1, on which any user
may listen.
"""

from __future__ import annotations

import hmac

from starlette.datastructures import MutableHeaders
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

# A Referer or a cache would pass the token on.
HEADERS = {
    "Referrer-Policy": "no-referrer",
    "Cache-Control": "no-store",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "SAMEORIGIN",
}
REFUSAL = "Open the whole address that `splitbrain serve` has printed. It changes with each start.\n"


class TokenGuard:
    """ASGI middleware that lets only the requests with the token through, and adds the HEADERS to every response."""

    def __init__(self, app: ASGIApp, token: str) -> None:
        self._app, self._token = app, token.encode()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(HEADERS)
            await send(message)

        given = scope["path"].removeprefix("/").partition("/")[0]
        app = self._app if hmac.compare_digest(given.encode(errors="replace"), self._token) else PlainTextResponse(REFUSAL, 403)
        await app(scope, receive, send_with_headers)
