"""How a step ended, and the values that later steps can take from its redirect, its page and its cookies."""

from __future__ import annotations

import http.client
import json
import re
import time
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any
from urllib.parse import parse_qsl, unquote

from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.steps.pages import CSRF_NAME, Page, resolve_path
from splitbrain.harness.steps.templates import StepError
from splitbrain.harness.store.trials import Outcome

MAX_BODY_BYTES = 10_000_000
ID_FIELD = re.compile(r"(?i:(.*[_-])?(id|uuid|guid|key|slug|pk))|.*[a-z]Id")
# A UUID or a number; Rails's 17-title and django-oscar's title_17; any other long word with a digit, such as a hash.
ID_SEGMENT = re.compile(r"(?i)([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d+)(?:\.[a-z]+)?|(\d+)-[a-z].*|.*_(\d+)|((?=.*\d).{7,})")
LOGIN_PATH = re.compile(r"(?i).*/(wp-|user_?)?(log[_-]?[io]n|sign[_-]?in|sessions?/new)(\.\w+)?/?")
# After these, the login page is where a successful request leads.
ACCOUNT_PATH = re.compile(r"(?i)log[_-]?(in|on|out|off)|sign[_-]?(in|out|up)|regist|passw|activat|confirm|verif|invit|install|setup|join")


@dataclass
class Answer:
    """How a step ended. `summary` is its status or error, `text` the start of its body; `status` is 0 without an HTTP answer."""

    outcome: Outcome
    summary: str
    value: Any = None
    status: int = 0
    text: str = ""
    is_data: bool = True  # False for a body that is neither JSON nor plain text
    headers: dict[str, str] = field(default_factory=dict)
    cookies: dict[str, str] = field(default_factory=dict)
    names: set[str] = field(default_factory=set)  # of people, in the request, in lower case
    method: str = ""  # of the request; "SQL" or "REDIS" for a query
    path: str = ""  # of the request, with its query
    user: str = ""  # who sent it, with `as USER:`
    form_errors: str = ""  # what the page says, if it shows the submitted form again with errors

    @cached_property
    def page(self) -> Page:
        """The body as HTML; empty if it is something else."""
        return Page("" if self.is_data else self.value, self.path)

    @property
    def location(self) -> str:
        """The path and query to which the answer leads, or "". Pages that post by script get it in JSON (Gitea) or from htmx."""
        scripted = self.value.get("redirect") if isinstance(self.value, dict) else None
        url = self.headers.get("Location") or self.headers.get("Hx-Redirect") or scripted
        return resolve_path(self.path, url) if url and isinstance(url, str) else ""

    def find_id(self) -> int | str | None:
        """Return the last id in `location`."""
        path, _, query = self.location.partition("?")
        found = [match[match.lastindex or 0] for each in path.split("/") if (match := ID_SEGMENT.fullmatch(unquote(each)))]
        found += [value for name, value in parse_qsl(query) if ID_FIELD.fullmatch(name)]
        return None if not found else int(found[-1]) if re.fullmatch(r"[1-9][0-9]{,17}", found[-1]) else found[-1]

    def find_csrf_token(self) -> str:
        """Return the CSRF token in the page, or else in a header or a cookie, or ""."""
        found = (unquote(value) for name, value in (*self.headers.items(), *self.cookies.items()) if value and CSRF_NAME.fullmatch(name))
        return self.page.find_csrf_token() or next(found, "")

    def asks_for_login(self) -> bool:
        """Return True if the request was redirected to a login page instead of being carried out."""
        target, _, query = self.location.partition("?")
        path = self.path.partition("?")[0]
        if self.status not in (302, 303, 307) or not LOGIN_PATH.fullmatch(target):
            return False
        if any(
            path != "/" and resolve_path("/", value).partition("?")[0] == unquote(path) for _, value in parse_qsl(query) if "/" in value
        ):
            return True  # it is to come back afterwards: ?next=/orders/
        if self.method == "GET" and self.cookies and not self.user and path == "/":  # a visit that only fetches a cookie
            return False
        return not ACCOUNT_PATH.search(path) and not re.search(r"/(users?|accounts?|sessions?)/?$", path)

    def describe(self) -> str:
        """Return what the answer was, for an error about a value that it lacks."""
        if self.location:
            return f"{self.summary} to {mask(self.location.partition('?')[0])}"
        errors = self.page.describe_errors()
        return self.summary + (f' with a page that says "{mask(errors)}"' if errors else "" if self.is_data else " with a page")


def read_answer(response: http.client.HTTPResponse, deadline: float) -> Answer:
    """Read a response to its end. Raise OSError or HTTPException if it is incomplete at `deadline`."""
    body = bytearray()
    while part := response.read1(1 << 16):
        body += part
        if len(body) > MAX_BODY_BYTES:
            raise StepError(f"got an answer of more than {MAX_BODY_BYTES // 10**6} MB", "ask only for this trial's data, by its id")
        if time.monotonic() > deadline:
            raise TimeoutError("the body did not end")
    if response.length:
        raise http.client.IncompleteRead(bytes(body), response.length)
    status = response.status
    text = body.decode(errors="replace")
    answer = Answer(
        classify_status(status), f"{status} {response.reason}".strip(), status=status, text=" ".join(mask(text[:8000]).split())[:160]
    )
    try:
        answer.value = json.loads(body) if body.strip() else None
    except (ValueError, RecursionError):
        answer.value = text
        answer.is_data = response.headers.get("Content-Type", "").startswith("text/plain")
    answer.headers = {name.title(): value for name, value in response.getheaders()}
    pairs = (line.partition(";")[0].strip().partition("=") for line in response.headers.get_all("Set-Cookie") or ())
    answer.cookies = {name: value for name, _, value in pairs}
    return answer


def classify_status(status: int) -> Outcome:
    """Return what an HTTP status says about a request's effect. A 302 may lead to the result or to a login page, so it is unsure."""
    if 200 <= status < 300 or status == 303:
        return "ok"
    return "refused" if status in (301, 304, 307, 308) or (400 <= status < 500 and status not in (408, 499)) else "unsure"
