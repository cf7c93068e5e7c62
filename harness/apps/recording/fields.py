"""Reads the named values of a request: its fields, and the secrets among them."""

from __future__ import annotations

import base64
import contextlib
import json
import re
from collections.abc import Iterator
from urllib.parse import parse_qsl

from splitbrain.harness.apps.recording.recorded import Headers, RecordedRequest
from splitbrain.harness.apps.scenarios.cells import SECRET_COLUMN
from splitbrain.harness.apps.verdict.roles import has_name
from splitbrain.harness.steps.sending import MIN_SECRET_COOKIE, SECRET_HEADER

MAX_SEARCHED_BYTES = 1 << 18
MIN_SECRET = 4
MAX_SECRET = 4096
# In JSON, in the arguments of GraphQL, and in a multipart form.
QUOTED_FIELD = re.compile(r'(?<![\w.-])"?([\w.-]{1,60})"?\s*:\s*("(?:[^"\\]|\\.){0,4096}")')
PART_FIELD = re.compile(r'; name="([^"\r\n]{1,100})"\r\n(?:[^\r\n]{1,200}\r\n){,4}\r\n([^\r\n]{,4096})\r\n--')
PASSWORD_FIELD = re.compile(r"(?i)pass(word|wd|code|phrase)|(^|[_\W])(pass|pwd)([_\W]|$)")
NOT_SECRET = ("true", "false", "null", "none", "bearer", "basic")


def list_fields(request: RecordedRequest) -> Iterator[tuple[str, str]]:
    """Yield the names and texts in a request's query and in the start of its body."""
    data = request.data[:MAX_SEARCHED_BYTES]
    body = (data if request.is_http2 else data.partition(b"\r\n\r\n")[2]).decode(errors="replace")
    kind = dict(request.headers).get(b"content-type", b"").lower()
    yield from parse_qsl(request.target.partition("?")[2])
    if kind.startswith(b"multipart/"):
        yield from PART_FIELD.findall(body)
    elif body.lstrip().startswith(("{", "[")) or b"json" in kind:
        for name, text in _list_quoted(body):
            yield name, text
            yield from _list_quoted(text) if name == "query" else ()
    elif b"urlencoded" in kind:
        yield from parse_qsl(body.strip())


def _list_quoted(text: str) -> Iterator[tuple[str, str]]:
    for name, quoted in QUOTED_FIELD.findall(text):
        with contextlib.suppress(ValueError):
            yield name, json.loads(quoted, strict=False)


def list_passwords(request: RecordedRequest) -> set[str]:
    """Return the passwords in a request's fields and in its basic authentication."""
    found = {value for name, value in list_fields(request) if PASSWORD_FIELD.search(name)}
    scheme, _, credentials = dict(request.headers).get(b"authorization", b"").partition(b" ")
    if scheme.lower() == b"basic":
        with contextlib.suppress(ValueError):
            found.add(base64.b64decode(credentials).decode().partition(":")[2])
    return {each for each in found if MIN_SECRET <= len(each) <= MAX_SECRET and each.lower() not in NOT_SECRET}


def list_tokens(request: RecordedRequest, answer_headers: Headers) -> set[str]:
    """Return the keys, tokens and cookies in a request and in its answer's headers. Short values are settings, such as a language."""
    found = {value for name, value in list_fields(request) if has_name(SECRET_COLUMN, name) or SECRET_HEADER.search(name)}
    for name, value in ((name.decode("latin-1"), value.decode("latin-1")) for name, value in (*request.headers, *answer_headers)):
        if name.endswith("cookie"):
            found |= {pair.partition("=")[2].strip('" ') for pair in value.split(";")[: 1 if name == "set-cookie" else None]}
        elif SECRET_HEADER.search(name) and name not in (":authority", "www-authenticate"):
            found.add(value.rpartition(" ")[2])
    return {each for each in found if MIN_SECRET_COOKIE <= len(each) <= MAX_SECRET}
