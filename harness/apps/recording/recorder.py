"""Records the requests of a command or a browser, with the state before each and its effects.

The relay lets one request in at a time (nemeses/intercept/entrance/). For each:

1. Save a checkpoint. For a GET, the previous one serves if nothing has changed.
2. Let it in, and wait for its answer. A long poll or a slow request loses its turn if others wait.
3. Read its changes and messages, and only then deliver the answer.
4. If it may have late work, wait for that (watching.py).
"""

from __future__ import annotations

import asyncio
import base64
import time
from collections import Counter
from collections.abc import Sequence
from typing import Any

from splitbrain.harness.apps.recording import fields
from splitbrain.harness.apps.recording.command import check_command, read_line, run_command
from splitbrain.harness.apps.recording.operations import read_operation
from splitbrain.harness.apps.recording.recorded import RecordedRequest, Recording
from splitbrain.harness.apps.recording.request_data import note_answer, note_request, note_sender
from splitbrain.harness.apps.recording.routes import RouteNamer
from splitbrain.harness.apps.recording.selection import Observed, select_requests
from splitbrain.harness.apps.recording.sending import build_answer, encode_headers
from splitbrain.harness.apps.recording.state.project import ProjectState
from splitbrain.harness.apps.recording.watching import ENOUGH_OF_A_KIND, SAFE_METHODS, EffectWatcher
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.observer import call_in_thread
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.core.util.deadlines import scale_limit

# How long a request may be silent before others overtake it.
READ_PATIENCE_S = 1.5
WRITE_PATIENCE_S = 5.0
MIN_PATIENCE_S = 0.2
PATIENCE_DIVISOR = 5  # for each time in a row that a route was overtaken
CALL_S = 0.2
DRAIN_S = 3.0
# The relay's start resets pooled connections, and each may fail one of the first requests.
MAX_REPEATS = 20
REPEATED_REQUESTS = 100
MAX_KEPT_BYTES = 1 << 29
MAX_READ_BYTES = 1 << 28
MAX_TOKENS = 300  # each slows down all masking, and pages renew them all the time; passwords have no limit


async def record(
    application: Application, state: ProjectState, tracker: ChangeTracker, command: Sequence[str] | None, say: Say
) -> Recording:
    """Record while the command runs, or without one until Enter is pressed. Raise UsageError if no request arrives.

    `state` must have begun, and `tracker` must watch its stores. The tracker learns the background work here.
    """
    if command is not None:
        check_command(command)
    return await Recorder(application, state, tracker, say).run(command)


class Recorder:
    """One recording."""

    def __init__(self, application: Application, state: ProjectState, tracker: ChangeTracker, say: Say) -> None:
        self._application = application
        self._state = state
        self._tracker = tracker
        self._say = say
        self._watcher = EffectWatcher(application, tracker)
        self._routes = RouteNamer()
        self._recording = Recording()
        self._observed: list[Observed] = []  # those that may count
        self._passwords: set[str] = set()
        self._tokens: set[str] = set()
        self._checkpoint: int | None = None  # while it is still the present state
        self._overtaken: Counter[str] = Counter()  # by route
        self._kept: Counter[str] = Counter()  # by route
        self._number = self._repeats_left = self._kept_bytes = self._read_bytes = 0
        self._is_live = False

    async def run(self, command: Sequence[str] | None) -> Recording:
        """Record until the command or the user has finished."""
        application = self._application
        recording = self._recording
        self._is_live = command is None
        was_connected = any(each["was_connected"] for each in (await application.call("refresh")).values())
        self._repeats_left = MAX_REPEATS if was_connected or application.withholds_tls else 0
        await self._watcher.listen()
        await application.call("record", direct=list(self._tracker.stores), proxies=list(self._watcher.proxies), end_visits=self._is_live)
        if self._is_live:
            self._say("recording: use the application at its usual address, then close its tabs and press Enter")
        else:
            self._say("recording")
        user = asyncio.ensure_future(read_line() if command is None else run_command(command))
        try:
            await self._serve(user)
            missed = await application.call("stop")
        finally:
            register_secrets(self._passwords | self._tokens)
            user.cancel()
            await asyncio.wait([user])
        await self._watcher.catch_up()
        recording.exit_code = code if isinstance(code := user.result(), int) else None
        recording.others["static"] += missed["static"]
        if not self._number:
            raise self._explain_silence(missed["encrypted"], has_input=code != "")
        select_requests(recording, self._observed, self._routes, missed)
        for request in recording.requests:
            note_answer(self._tracker.names, request)
        for request in recording.reads:
            self._tracker.names.note_quotable(request.route, request.shape)
        return recording

    async def _serve(self, user: asyncio.Future[Any]) -> None:
        """Take the requests in turn. Some may still be waiting when their sender has finished."""
        end = float("inf")
        while time.monotonic() < end:
            is_over = user.done()
            end = min(end, time.monotonic() + DRAIN_S) if is_over else end
            if head := await self._application.call("next", timeout=0 if is_over else CALL_S):
                await self._take_turn(head, user)
            elif is_over:
                return

    async def _take_turn(self, head: dict[str, Any], user: asyncio.Future[Any]) -> None:
        request = RecordedRequest(self._number + 1, head["service"], head["port"], head["method"], head["target"], head["route"])
        request.is_http2 = head["is_http2"]
        is_safe = request.method in SAFE_METHODS
        if not is_safe and self._kept[self._routes.name(request.route)] < ENOUGH_OF_A_KIND:
            await self._watcher.catch_up()
        is_mixed = self._watcher.is_behind
        request.before = request.after = await self._save(may_reuse=is_safe)
        self._routes.note_path(request.route)
        turn = await self._admit(request, user)
        request.is_query = read_operation(request).is_query
        is_safe = is_safe or request.is_query
        await self._watcher.read(request, turn["admitted_at"])
        if not is_safe or request.ledger.rows:
            self._checkpoint = None
        has_writes = self._watcher.has_writes(request)
        is_repeated = self._should_repeat(turn, has_writes)
        is_static = head["is_static"] and turn["ending"] == "answered" and self._is_served_alone(request)
        await self._application.call("deliver", is_static=is_static and turn["status"] < 400, is_repeated=is_repeated)
        if is_repeated:
            return
        self._number += 1
        self._passwords |= fields.list_passwords(request)
        if is_static:
            self._recording.others["static"] += 1
        elif is_mixed:  # its effects cannot be told from those of earlier requests
            self._recording.others["repeated"] += 1
        elif not is_safe or has_writes or turn["status"] >= 400:
            await self._keep(request, turn, has_writes)
        else:
            self._note_read(request, turn)

    def _is_served_alone(self, request: RecordedRequest) -> bool:
        """Return True if a request changed no row, and caused no message except those with which a proxy passes it on."""
        return not request.ledger.rows and all(message.point.sender in self._watcher.proxies for message in request.messages)

    def _note_read(self, request: RecordedRequest, turn: dict[str, Any]) -> None:
        """Keep a read that has a whole answer, and only count any other."""
        if turn["ending"] == "upgrade":
            self._recording.others["WebSocket"] += 1
        elif turn["ending"] in ("stream", "overtaken"):
            self._recording.others["stream"] += 1
        else:
            self._keep_read(request, turn)

    def _keep_read(self, request: RecordedRequest, turn: dict[str, Any]) -> None:
        """Keep a request that only asks. Reads have a budget of their own, so that they never displace a write."""
        if self._read_bytes > MAX_READ_BYTES or self._explain_problem(request, turn, has_writes=True):
            self._recording.others["read"] += 1
            return
        headers = encode_headers(turn["answer_headers"])
        body = base64.b64decode(turn["body"])
        self._read_bytes += len(request.data) + len(body)
        note_sender(self._tracker.names, request)
        self._observed.append(Observed(request, read_operation(request).name, False, headers, body))

    async def _save(self, may_reuse: bool) -> int:
        """Return a checkpoint of the present state. Changes up to it are no request's."""
        if may_reuse and self._checkpoint is not None:
            self._routes.note_rows(others := await self._watcher.take_others())
            if others.is_complete and not others.rows:
                return self._checkpoint
        self._checkpoint = await call_in_thread(self._state.save)
        self._routes.note_rows(await self._watcher.take_others())
        return self._checkpoint

    async def _admit(self, request: RecordedRequest, user: asyncio.Future[Any]) -> dict[str, Any]:
        """Let a request in, fill in its bytes, and return the relay's account of its turn."""
        patience_s = scale_limit(READ_PATIENCE_S if request.method in SAFE_METHODS else WRITE_PATIENCE_S)
        patience_s = max(MIN_PATIENCE_S, patience_s / PATIENCE_DIVISOR ** min(self._overtaken[request.route], 5))
        while not (turn := await self._application.call("admit", patience=patience_s, timeout=CALL_S, is_last=user.done())):
            pass
        self._overtaken[request.route] = self._overtaken[request.route] + 1 if turn["ending"] == "overtaken" else 0
        request.data = base64.b64decode(turn["data"])
        request.headers = encode_headers(turn["headers"])
        request.duration_s = round(turn["ended_at"] - turn["admitted_at"], 4)
        request.answer = build_answer(request, turn["status"], [], b"") if turn["status"] else request.answer
        return turn

    def _should_repeat(self, turn: dict[str, Any], has_writes: bool) -> bool:
        """Return True if a request may have failed only because the relay's start has reset a pooled connection."""
        is_repeated = turn["can_repeat"] and not has_writes and self._repeats_left > 0 and self._number < REPEATED_REQUESTS
        self._repeats_left -= is_repeated
        return bool(is_repeated)

    async def _keep(self, request: RecordedRequest, turn: dict[str, Any], has_writes: bool) -> None:
        """Wait for the late work of a request that may count, and keep it."""
        operation = read_operation(request).name
        route = self._routes.name(request.route, operation)
        may_be_late = has_writes or (request.method not in SAFE_METHODS and request.answer.outcome != "refused")
        if may_be_late and turn["ending"] == "answered":
            if not await self._watcher.follow(request, turn["admitted_at"], route):
                self._recording.others["repeated"] += 1
                return
            has_writes = self._watcher.has_writes(request)
        self._kept[route] += 1
        self._routes.note_rows(request.ledger)
        note_request(self._tracker.names, request)
        request.problem = self._explain_problem(request, turn, has_writes)
        if has_writes:
            request.after = await self._save(may_reuse=False)
        if has_writes and self._is_live:
            shown = self._tracker.names.mask_route(self._routes.name(request.route, operation))
            self._say(f"  {shown}: {request.answer.summary}")
        headers = encode_headers(turn["answer_headers"])
        body = base64.b64decode(turn["body"])
        if self._kept[route] <= ENOUGH_OF_A_KIND and len(self._tokens) < MAX_TOKENS:
            self._tokens |= fields.list_tokens(request, headers)
        if request.problem:
            request.data = b""
            body = b""
        self._kept_bytes += len(request.data) + len(body)
        is_unsure = bool(request.problem) and may_be_late and (turn["ending"] != "answered" or bool(self._explain_unseen(request)))
        self._observed.append(Observed(request, operation, has_writes or is_unsure, headers, body))

    def _explain_problem(self, request: RecordedRequest, turn: dict[str, Any], has_writes: bool) -> str:
        if turn["is_huge"]:
            return f"it is an upload of {turn['size'] / 1e6:.0f} MB, which is more than is kept"
        if turn["ending"] != "answered":
            return {
                "upgrade": "it opens a WebSocket, whose messages are not recorded",
                "stream": "its answer is a stream without an end",
                "overtaken": f"it had not ended after {request.duration_s:.1f} s, when its turn was over",
                "broken": "it got no whole answer",
            }[turn["ending"]]
        if not turn["is_sent"]:
            return "it was answered before all of it had been sent"
        if self._kept_bytes > MAX_KEPT_BYTES:
            return f"the recording had already reached {MAX_KEPT_BYTES >> 20} MiB"
        if not request.ledger.is_complete:
            return "a database did not answer while its changes were read"
        return "" if has_writes or request.answer.outcome == "refused" else self._explain_unseen(request)

    def _explain_unseen(self, request: RecordedRequest) -> str:
        """Return why a request may have written what is not observed, or ""."""
        services = {request.service, *(each.point.receiver for each in request.messages)}
        return next((each.reason for service, each in self._state.opened.unseen.items() if service in services), "")

    def _explain_silence(self, encrypted: list[str], has_input: bool) -> UsageError:
        if encrypted:
            problem = f"the requests to {encrypted[0]} use TLS, and it passed none on in plain HTTP"
            return UsageError(problem, way_out="use its plain HTTP port, or let a proxy of the project end TLS")
        address = "a published port or a container's address"
        if self._is_live:
            if not has_input:
                return UsageError("the input ended before any request had arrived", way_out="run it in a terminal, or give -- COMMAND")
            return UsageError("no request reached the project before Enter was pressed", way_out=f"open {address} in the browser")
        if code := self._recording.exit_code:
            return UsageError(f"the command failed with exit code {code} before it had sent a request", way_out="read its output above")
        return UsageError("the command sent no HTTP request to the project", way_out=f"let the tests use {address}")
