"""The tracer's main loop. It speaks the agent's protocol (`../json_lines.py`), but is a separate process: every watched call waits for it.

If the harness goes silent, all points are released. If stdin closes, the traced services are killed, so none stays stopped or filtered.
"""

from __future__ import annotations

import base64
import os
import select
import signal
import time
from typing import Any

from ..busy import scale_timeout, set_slowdown
from ..errors import Refused, format_error
from ..json_lines import STDIN, LineReader, LineWriter, encode_line, run_command
from .armed import ArmedPoint, RarePoint
from .launcher import build_launcher, seccomp_mechanism
from .places import Places
from .syscalls import build_filter
from .tracer import Tracer

MAX_SILENCE_S, TICK_S = 6.0, 0.5
RECORDS_PER_REPLY = 2000  # encoding them delays the services


class Session:
    """Executes the harness's commands, each in the method `do_NAME`."""

    def __init__(self, poller: select.poll) -> None:
        self.poller = poller
        self.tracer = Tracer((), poller)
        self.polling: int | None = None  # the id of the command `poll`, which is answered at the next hit or tick
        self.requests, self._replies = LineReader(), LineWriter()  # a harness that does not read must not block the services

    def read_commands(self) -> bool:
        """Execute the commands that have arrived. Return False if stdin is closed."""
        for request in self.requests.read():
            if request["do"] == "poll":
                self.polling = request["id"]
            else:
                self._replies.send(run_command(request, lambda each: getattr(self, f"do_{each['do']}")(each) or {}, format_error))
        return not self.requests.closed

    def answer_poll(self) -> None:
        """Send the new hits, if the harness is waiting for them."""
        if self.polling is not None:
            self._replies.send(encode_line({"id": self.polling, "ok": {"hits": self.tracer.hits, "unseen": self.tracer.unseen}}))
            self.polling, self.tracer.hits = None, []

    def do_open(self, request: dict[str, Any]) -> dict[str, Any]:
        """Choose the calls to watch, and return the launcher for them."""
        if not (mechanism := seccomp_mechanism())["works"]:
            raise Refused("; ".join(filter(None, (mechanism["why"], mechanism.get("mend")))))
        set_slowdown(float(request["slowdown"]))
        self.tracer = Tracer(request["calls"], self.poller)
        return {"launcher": base64.b64encode(build_launcher(build_filter(self.tracer.syscalls))).decode()}

    def do_adopt(self, request: dict[str, Any]) -> dict[str, Any]:
        """Trace the service of a launcher. "done" is false until that is possible, and true also if it was killed first."""
        try:
            return {"done": self.tracer.adopt(request["node"], request["start"], request["pid"], request["data"])}
        except (ProcessLookupError, FileNotFoundError):
            return {"done": True}

    def do_record(self, request: dict[str, Any]) -> None:
        """Choose the calls to record."""
        self.tracer.recorded = frozenset(request["calls"])

    def do_take(self, request: dict[str, Any]) -> dict[str, Any]:
        """Remove and return the oldest records, with the number of those that are left, and the time."""
        records = self.tracer.records[:RECORDS_PER_REPLY]
        del self.tracer.records[:RECORDS_PER_REPLY]
        return {"records": records, "left": len(self.tracer.records), "now": time.monotonic_ns(), "unseen": self.tracer.unseen}

    def do_arm(self, request: dict[str, Any]) -> None:
        """Arm a point."""
        self.tracer.release(request["key"])
        self.tracer.points[request["key"]] = RarePoint(request) if "ranks" in request else ArmedPoint(request)

    def do_places(self, request: dict[str, Any]) -> dict[str, Any]:
        """Return the places of the rare calls since the first such command."""
        if self.tracer.places is None:
            self.tracer.places = Places(time.monotonic(), {service.node: service.start for service in self.tracer.services.values()})
        return {"places": sorted(self.tracer.places.seen)}

    def do_held(self, request: dict[str, Any]) -> dict[str, Any]:
        """Say whether a point still holds its thread."""
        self.tracer.collect_stops()
        return {"held": self._is_held(request["key"])}

    def do_release(self, request: dict[str, Any]) -> dict[str, Any]:
        """Disarm or release a point."""
        return self.tracer.release(request["key"])

    def do_finish(self, request: dict[str, Any]) -> None:
        """Release all held threads, and hold no more."""
        self.tracer.suspended = True
        for point in list(self.tracer.held.values()):
            self.tracer.release(point.key)

    def do_fail(self, request: dict[str, Any]) -> dict[str, Any]:
        """Make the call that is held at a point fail when it is released."""
        if is_held := self._is_held(request["key"]):
            self.tracer.failures.planned[request["key"]] = request["errno"], request["effect"]
        return {"held": is_held}

    def do_failed(self, request: dict[str, Any]) -> dict[str, Any]:
        """Say whether a point's call has failed. If it has not, it no longer will."""
        return {"failed": self.tracer.failures.end(request["key"])}

    def do_begin(self, request: dict[str, Any]) -> dict[str, Any]:
        """Begin the write that is held at a point. "why" says why that was not possible."""
        if not self._is_held(request["key"]):
            return {"why": "the thread is no longer held"}
        try:
            self.tracer.begin_write(self.tracer.points[request["key"]])
        except OSError as error:
            return {"why": f"the write could not be begun: {error.strerror}"}
        return {"why": ""}

    def _is_held(self, key: str) -> bool:
        point = self.tracer.points.get(key)
        return point is not None and point.stopped and point.thread in self.tracer.held

    def do_suspend(self, request: dict[str, Any]) -> dict[str, Any]:
        """Stop or resume holding new threads, and return how many are held."""
        self.tracer.suspended = request["on"]
        return {"held": len(self.tracer.held)}


def _serve(session: Session, wakeups: int) -> None:
    """Answer notifications and commands until stdin closes. `wakeups` becomes readable on SIGCHLD: a seized thread has stopped or died."""
    next_tick = 0.0
    while True:
        for fd, events in session.poller.poll(TICK_S * 1000):
            tracer = session.tracer
            if (service := tracer.services.get(fd)) is not None:
                if events & select.POLLIN:
                    tracer.handle_call(service)
                elif events & select.POLLHUP:
                    tracer.forget(service)
            elif fd == wakeups:
                os.read(wakeups, 4096)
                tracer.collect_stops()
            elif not session.read_commands():
                return
        if (now := time.monotonic()) >= next_tick:
            next_tick = now + TICK_S
            session.answer_poll()
            for key in list(session.tracer.points) if session.requests.is_silent(scale_timeout(MAX_SILENCE_S)) else ():
                session.tracer.release(key)
        elif session.tracer.hits:
            session.answer_poll()


def main() -> int:
    """Run the tracer until its stdin closes or it gets SIGTERM."""
    wakeups, on_signal = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    signal.set_wakeup_fd(on_signal, warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for number in (signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    session = Session(select.poll())  # epoll does not pass on the request to wake us on the caller's CPU, which makes a call slower
    for fd in (STDIN, wakeups):
        session.poller.register(fd, select.POLLIN)
    try:
        _serve(session, wakeups)
    except KeyboardInterrupt:
        return 1
    finally:
        session.tracer.kill_services()
    return 0
