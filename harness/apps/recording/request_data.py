"""Tells the masker of names (scenarios/origins.py) which words a recorded request shows to be users' data."""

from __future__ import annotations

import base64
import contextlib
import re
from collections.abc import Iterator
from urllib.parse import unquote

from splitbrain.harness.apps.recording import fields
from splitbrain.harness.apps.recording.operations import read_operation
from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.recording.routes import NAME_COLUMN
from splitbrain.harness.apps.scenarios.cells import flatten, is_sensitive, is_status
from splitbrain.harness.apps.scenarios.origins import NameMasker, Origin
from splitbrain.harness.apps.verdict.roles import has_name

JWT_CLAIMS = re.compile(r"\beyJ[\w-]+\.(eyJ[\w-]+)\.")
SINGLE_WORD_ROUTE = re.compile(r"POST (?:/api)?(?:/v\d+)?/([\w-]+)/?")
KEY_SEPARATOR = r"[:/.{}|,#_-]"


def note_request(names: NameMasker, request: RecordedRequest) -> None:
    """Learn from a request whose effects are complete."""
    names.note_identifiers([read_operation(request).name, *_list_logged_operations(request)])
    names.note_value([value for _, value in fields.list_fields(request)], Origin.USER)
    body = request.data if request.is_http2 else request.data.partition(b"\r\n\r\n")[2]
    names.note_value(body[: fields.MAX_SEARCHED_BYTES].decode(errors="replace").strip(), Origin.USER)
    note_sender(names, request)


def note_sender(names: NameMasker, request: RecordedRequest) -> None:
    """Learn who sent a request, and about whom. That is all for a read, whose query and answer hold many of the application's own words."""
    names.note_value(list(_list_header_values(request)), Origin.PASSING)
    names.note_value(list(_list_path_arguments(request)), Origin.PASSING)


def note_answer(names: NameMasker, request: RecordedRequest) -> None:
    """Learn from a request that has its final route and its whole answer."""
    names.note_quotable(request.route, request.shape)
    if not request.answer.is_data:
        return
    for field, value in flatten({"answer": request.answer.value}):
        is_outcome = is_status(field, value) or field.endswith((".error", ".code"))
        if not is_outcome:
            names.note_value(value, Origin.PASSING)


def _list_header_values(request: RecordedRequest) -> Iterator[str]:
    """Yield what may say who sent a request: custom headers, cookies, the user of a basic login, and the claims of a token."""
    for name, raw in request.headers:
        value = raw.decode(errors="replace")
        if name.startswith(b"x-") or b"user" in name:
            yield value
        if name == b"cookie":
            yield from (unquote(pair.partition("=")[2]) for pair in value.split(";"))
        with contextlib.suppress(ValueError):
            if name == b"authorization" and value.lower().startswith("basic "):
                yield base64.b64decode(value.partition(" ")[2]).decode().partition(":")[0]
            for claims in JWT_CLAIMS.findall(value):
                yield base64.urlsafe_b64decode(claims + "==").decode()


def _list_path_arguments(request: RecordedRequest) -> Iterator[str]:
    """Yield the segments of the path from which the application has built a key or a field, as `score:ann` for `POST /vote/ann`."""
    keys = {key for message in request.messages for key in (*message.reads, *message.writes)}
    for row in request.ledger.rows.values():
        keys.add(row.table)
        keys.update(field for field, _ in flatten(row.after or row.before or {}))
    # The first segment says what kind of thing is meant, and often begins its keys too.
    segments = re.sub(r"^(/api)?(/v\d+)?/[^/]*", "", request.target.partition("?")[0]).split("/")
    for segment in filter(None, map(unquote, segments)):
        part = re.compile(rf"(^|{KEY_SEPARATOR}){re.escape(segment)}($|{KEY_SEPARATOR})", re.IGNORECASE)
        if any(map(part.search, keys)):
            yield segment


def _list_logged_operations(request: RecordedRequest) -> Iterator[str]:
    """Yield the only word of a route if the request stores it to say what it did, as `reason = 'recharge'` for `POST /recharge`."""
    route = SINGLE_WORD_ROUTE.fullmatch(request.route)
    if route is None:
        return
    for row in request.ledger.rows.values():
        if row.before is not None or route[1] in row.key:
            continue
        for column, value in (row.after or {}).items():
            if value == route[1] and not has_name(NAME_COLUMN, column) and not is_sensitive(column):
                yield value
