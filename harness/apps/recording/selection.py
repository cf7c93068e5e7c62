"""Decides which recorded requests count, and says what was left out."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from splitbrain.harness.apps.recording.recorded import Headers, RecordedRequest, Recording
from splitbrain.harness.apps.recording.routes import RouteNamer
from splitbrain.harness.apps.recording.sending import build_answer, describe_answer
from splitbrain.harness.apps.recording.watching import SAFE_METHODS
from splitbrain.harness.core.util.formatting import format_count

MAX_LISTED_ROUTES = 5


class Observed(NamedTuple):
    """A request that may count, with its answer's headers and body. It `writes` also if that could not be ruled out."""

    request: RecordedRequest
    operation: str
    writes: bool
    headers: Headers
    body: bytes


def select_requests(recording: Recording, observed: list[Observed], routes: RouteNamer, missed: Mapping[str, Any]) -> None:
    """Add each request to `requests` or to `reads`. All secrets must be registered by now."""
    for each in observed:
        each.request.route = routes.name(each.request.route, each.operation)
    writing = {(each.request.service, each.request.route) for each in observed if each.writes and not each.request.problem}
    idle: dict[str, None] = {}
    for request, _, writes, headers, body in observed:
        if request.answer.status:
            request.answer = build_answer(request, request.answer.status, headers, body)
            request.shape = describe_answer(request.answer)
        is_read = (request.method in SAFE_METHODS or request.is_query) and request.answer.status < 400
        if writes or (not is_read and (request.service, request.route) in writing):
            request.is_refused = not writes
            recording.requests.append(request)
            continue
        if not request.problem:
            recording.reads.append(request)
        if request.method in SAFE_METHODS or request.is_query:
            recording.others["read"] += 1
        else:
            recording.others["without an effect"] += 1
            if request.answer.outcome != "refused":
                idle[request.route] = None
    recording.others = +recording.others
    recording.notes += _list_notes(recording, list(idle), missed)


def _list_notes(recording: Recording, idle: list[str], missed: Mapping[str, Any]) -> Iterator[str]:
    others = recording.others
    if recording.exit_code:
        yield f"the command failed with exit code {recording.exit_code}; what it had sent is used all the same"
    if not recording.requests:
        yield f"{format_count(others.total(), 'request')} arrived, and none changed the application's data"
    if idle:
        listed = ", ".join(idle[:MAX_LISTED_ROUTES])
        if len(idle) > MAX_LISTED_ROUTES:
            listed += f" and {len(idle) - MAX_LISTED_ROUTES} more"
        yield f"these routes changed nothing in an observed database, and are not tested: {listed}"
    if count := others["WebSocket"]:
        yield f"the messages of {format_count(count, 'WebSocket')} were passed on, but not recorded"
    if count := others["repeated"]:
        yield f"the recording leaves out {format_count(count, 'request')}, since waiting for late work again would have taken too long"
    if count := missed["unreadable"]:
        yield f"{format_count(count, 'connection')} with malformed HTTP passed without being recorded"
    for service in missed["encrypted"]:
        yield f"the requests to {service} that use TLS were not recorded, since it passed none on in plain HTTP"
    for service in missed["other"]:
        yield f"the tests reached {service} in another protocol than HTTP; what they sent there was not recorded, and is not tested"
