"""Keeps the token and the cookies that `login` gives, and logs in again when a node no longer accepts them.

Some applications end a user's session at the next login, and others keep sessions in each node's memory. So a node first tries the
latest session of any node, and gets one of its own only if it refuses that.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.steps.answers import LOGIN_PATH
from splitbrain.harness.steps.sending import MIN_SECRET_COOKIE, SECRET_HEADER
from splitbrain.harness.steps.templates import StepError
from splitbrain.targets.system_file.placeholders import encode_base64
from splitbrain.targets.system_file.replies import EXPIRED, FAIL, OK, UNDECLARED, Reply
from splitbrain.targets.system_file.steps import Step

LOGIN_INTERVAL_S = 0.25  # between two logins on one node, so that an outage does not cause one for each request
REFUSING_STATUSES = (401, 403)


class LoginFailed(Definite):
    """There is no session, so the step that needs one was not sent."""

    def __init__(self, problem: str, hint: str = "") -> None:
        super().__init__(f"not sent: `login` {problem}")
        self.problem, self.hint = problem, hint


@dataclass
class Session:
    """The result of one login, which began at the monotonic time `began`."""

    began: float = field(default_factory=time.monotonic)
    token: str = ""
    cookies: dict[str, str] = field(default_factory=dict)

    def take_reply(self, step: Step, outcome: str, reply: Reply, values: Mapping[str, Any]) -> None:
        """Keep and mask what a step of `login` got. Raise LoginFailed if it did not succeed."""
        for line in reply.headers.get("Set-Cookie", "").splitlines():
            name, _, value = line.partition(";")[0].strip().partition("=")
            self.cookies[name] = value
            if _is_secret_cookie(name, value):
                register_secrets([value.strip('"')])
        # Only an error is quoted. Any other answer may hold a token that is not masked yet.
        is_error = reply.code >= 400 if reply.unit == "status" else reply.code != 0
        if outcome != OK and is_error:
            raise LoginFailed(f"got {reply.describe()}")
        if outcome != OK:
            raise LoginFailed(f"got {reply.unit} {reply.code}, which does not fit its `ok`", "if that is a success, declare it as `ok`")
        if "token" in step.finds:
            self.token = _extract_token(step, reply, values)
            register_secrets([self.token, self.token.rpartition(" ")[2], encode_base64(self.token)])

    def add_cookies(self, headers: Mapping[str, str]) -> Mapping[str, str]:
        """Return a request's headers with the session's cookies."""
        if not self.cookies:
            return headers
        cookies = [headers.get("Cookie"), *(f"{name}={value}" for name, value in self.cookies.items())]
        return {**headers, "Cookie": "; ".join(filter(None, cookies))}


def _is_secret_cookie(name: str, value: str) -> bool:
    """Return False for a cookie such as `lang=en`, whose value also occurs in ordinary text."""
    return len(value) >= MIN_SECRET_COOKIE or bool(SECRET_HEADER.search(name)) or "sess" in name.lower() or "sid" in name.lower()


def _extract_token(step: Step, reply: Reply, values: Mapping[str, Any]) -> str:
    try:
        token = step.finds["token"].extract(reply, values)
    except StepError:  # its text may quote the token
        token = None
    if isinstance(token, str) and token:
        return token
    fields = f"; the answer's fields: {', '.join(reply.document)}" if isinstance(reply.document, dict) else ""
    raise LoginFailed("succeeds, but its `token` finds no text", f"""set token = "JSON.PATH", token.header or token.regex{fields}""")


def is_session_refused(login: Step, outcome: str, reply: Reply, values: Mapping[str, Any]) -> bool:
    """Return whether a reply to another step says that the session has ended."""
    if any(pattern.matches(reply, values) for pattern in login.outcomes[EXPIRED]):
        return True
    if reply.code in range(300, 400):
        return bool(LOGIN_PATH.fullmatch(reply.headers.get("Location", "").partition("?")[0]))
    return reply.code in REFUSING_STATUSES and outcome in (UNDECLARED, FAIL)


class Sessions:
    """The session of each node. All clients of a node share it, and wait for the same login."""

    def __init__(self, log_in: Callable[[Access], Awaitable[Session]]) -> None:
        self._log_in = log_in
        self._by_node: dict[str, Session] = {}
        self._latest: Session | None = None
        self._ended: dict[str, float] = {}  # node -> the time up to which sessions are not used there
        self._logins: dict[str, asyncio.Task[Session]] = {}
        self._next_login: dict[str, float] = {}

    async def obtain(self, access: Access) -> Session:
        """Return a session for the node. Raise LoginFailed if there is none."""
        node = access.node.name
        for session in (self._by_node.get(node), self._latest):
            if session is not None and session.began > self._ended.get(node, 0.0):
                self._by_node[node] = session
                return session
        if node not in self._logins or self._logins[node].done():
            self._logins[node] = asyncio.create_task(self._renew(access))
            self._logins[node].add_done_callback(lambda task: task.cancelled() or task.exception())  # all who wait may have timed out
        return await asyncio.shield(self._logins[node])

    def discard(self, access: Access, began_until: float) -> None:
        """Stop using, on this node, the sessions that began up to that time."""
        self._ended[access.node.name] = max(began_until, self._ended.get(access.node.name, 0.0))

    async def _renew(self, access: Access) -> Session:
        node = access.node.name
        await asyncio.sleep(max(0.0, self._next_login.get(node, 0.0) - time.monotonic()))
        self._next_login[node] = time.monotonic() + LOGIN_INTERVAL_S
        self._latest = self._by_node[node] = await self._log_in(access)
        return self._latest
