"""An application, its database and its relay in one process, on a simulated clock: a whole campaign takes a fraction of a second."""

import asyncio
import contextlib
import inspect
import selectors
import sys
import threading
import time
from collections import Counter

import msgspec
import pytest

from splitbrain.harness.apps.scenarios import campaign, observer
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.scenario import Suite
from splitbrain.harness.apps.scenarios.steps import Session
from splitbrain.harness.apps.scenarios.stored_log import mask_log
from splitbrain.harness.apps.scenarios.stores.discovery import Opened
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.steps.answers import Answer
from splitbrain.harness.store.trials import INTERRUPTED, TrialLog
from tests.harness.memory_shop import Database

MESSAGE_S, MAX_RUN_S = 0.005, 3600
OUTCOMES = {2: "ok", 3: "unsure", 4: "refused", 5: "unsure"}


class Clock(selectors.DefaultSelector):
    """A selector that moves the time on instead of waiting."""

    now = 1000.0

    def select(self, timeout=None):
        self.now += max(timeout, 1e-6) if timeout else 0
        return []


async def call_inline(function, *arguments):
    return await result if inspect.isawaitable(result := function(*arguments)) else result


def replace_threads(patch):
    """Make every module call its blocking functions inline. While a thread works, the simulated clock would jump to the next timeout."""
    in_thread = observer.call_in_thread
    for name, module in list(sys.modules.items()):
        if name.startswith("splitbrain.") and vars(module).get("call_in_thread") is in_thread:
            patch.setattr(module, "call_in_thread", call_inline)

    # Any other thread that the campaign starts fails the test always, and not only on a busy machine.
    start, simulating = threading.Thread.start, threading.current_thread()

    def start_unless_simulated(thread):
        if threading.current_thread() is simulating:
            pytest.fail(f"the thread {thread.name!r} would race with the simulated clock")
        start(thread)

    patch.setattr(threading.Thread, "start", start_unless_simulated)


class SimulatedApplication(Application):
    """`POST /NAME` calls `handlers[NAME](application, wallet)`, which returns a status or a `Location`. `POST /wallets` makes one."""

    def __init__(self, **handlers):
        super().__init__({}, {}, [])
        self.db, self.handlers, self.said, self.on_say, self.unseen = Database(), handlers, [], lambda line: None, {}
        self._messages, self._traps, self._counts, self._active_at, self._jobs = [], [], Counter(), 0.0, []
        self._values, self._earlier = [], []

    def list_proxies(self):
        return set()

    def explain_no_crash(self, service):
        return "it is simulated"

    def describe_logs(self, service):
        return f"logs {service}"

    async def send(self, route, name, wallet, apply=lambda: None, is_pending=False, is_recognizable=True):
        """Send a message such as `UPDATE wallets`, and return what `apply` does at its receiver. Raise ConnectionError at a fault."""
        await asyncio.sleep(MESSAGE_S)
        (sender, receiver), (verb, table), now = route.split(), name.split()[:2], time.monotonic()
        is_read, tables = verb == "SELECT", ["*" if verb == "POST" else table]
        has_effect, meaning = not (is_read or is_pending), {"SELECT": "read", "COMMIT": "commit"}.get(verb, "write")
        entry = {"at": now, "sender": sender, "receiver": receiver, "name": name, "on": "request", "values": [wallet["key"]]}
        entry["values"] = [each for each in entry["values"] if each in (*self._values, *self._earlier) and is_recognizable]
        entry |= {"background": False, "answer": "", "answered": now, "traits": ["expects_answer", *["effect"] * has_effect]}
        entry |= {"meanings": [meaning], "reads": tables, "writes": tables * (not is_read), "delivery_id": ""}
        self._messages.append(entry)
        self._counts[name, wallet["key"]] += 1
        self._active_at, trap = now, next((each for each in self._traps if not each["fired"].is_set()), None)
        if trap and trap["name"] == name and wallet["key"] in self._values and self._counts[name, wallet["key"]] == trap["occurrence"]:
            entry["fault"], trap["state"] = trap["fault"], {"at": now, "container": sender, "answer": "", "verified": True}
            self._counts.clear()
            trap["fired"].set()
            await trap["released"].wait()
        result = None if entry.get("fault") == "lost-request" else apply()
        entry |= {"digest": repr(result), "statement": f"{name} WHERE id = ?"}
        if entry.get("fault", "").startswith("lost"):
            raise ConnectionError(entry["fault"])
        return result

    def is_armed(self, fault):
        return any(each["fault"] == fault for each in self._traps)

    def start_job(self, job):
        self._jobs.append(asyncio.create_task(job))

    async def call(self, do, /, **fields):
        if do in ("begin", "disarm"):
            for trap in self._traps:
                trap["released"].set()
            self._traps = [{**each, "fired": asyncio.Event(), "released": asyncio.Event(), "state": {}} for each in fields.get("traps", ())]
            self._values, self._earlier = fields.get("values", self._values), fields.get("earlier", self._earlier)
        elif do == "wait":
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._traps[fields["trap"]]["fired"].wait(), fields["timeout"])
            return self._traps[fields["trap"]]["state"]
        elif do == "release":
            self._traps[fields["trap"]]["released"].set()
            self._active_at = time.monotonic()
        elif do == "quiet":
            await asyncio.sleep(min(fields["timeout"], self._active_at + fields["seconds"] - time.monotonic()))
        elif do == "messages":
            messages, self._messages = self._messages, []
            return {"messages": messages}
        return {} if do == "refresh" else {"now": time.monotonic(), "quiet": True, "blocked": []}

    async def _perform(self, step, trial):
        if (name := step.split()[1][1:]) == "wallets":
            return Answer("ok", "201", self.db.add("wallets", balance=10, key=trial.unique), 201)
        try:
            answer = await self.handlers[name](self, trial.wallet)
        except ConnectionError:
            answer = 500
        status, headers = (302, {"Location": answer}) if isinstance(answer, str) else (answer, {})
        return Answer(OUTCOMES[status // 100], str(status), None, status, headers=headers)

    def run(self, monkeypatch, *scenarios, **settings):
        """Run a campaign, and return its results. `log` has its trials, and `said` its lines."""
        clock, self.log = Clock(), TrialLog("shop.toml", [], only=settings.get("only", ""))

        def say(line):
            self.said.append(line)
            self.on_say(line)

        async def run_campaign():
            suite = Suite(list(scenarios), "api:80", source="shop.toml")
            running = campaign.Campaign(suite, self, campaign.Settings(**settings), self.log, say, lambda *_: None)
            async with asyncio.timeout(MAX_RUN_S):
                await running.run()
            self.log = mask_log(self.log, running.names)

        with monkeypatch.context() as patch:
            patch.setenv("SPLITBRAIN_SLOWDOWN", "1")
            patch.setattr(time, "monotonic", lambda: clock.now)
            patch.setattr(campaign, "open_stores", lambda _: Opened([self.db], self.unseen))
            patch.setattr(Session, "perform", lambda session, step, _: self._perform(step, session.trial))
            replace_threads(patch)
            try:
                with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(clock)) as runner:
                    runner.run(run_campaign())
            except asyncio.CancelledError:
                self.log.cut_short = INTERRUPTED
        return check_trials(msgspec.json.decode(msgspec.json.encode(self.log), type=TrialLog), "run")


SimulatedApplication.__abstractmethods__ = frozenset()
