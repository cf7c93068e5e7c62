"""A fake crash runner, so that a sweep's campaign gets the outcomes that a test has chosen."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import msgspec
import pytest

from splitbrain.harness.core.decisions.sweep import Case
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.points import CallPattern
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.verdicts.verdict import Reason, Verdict
from splitbrain.harness.store.crashes import LOG_FILE, Crash, SweepLog, SweepSettings
from splitbrain.harness.store.results import combine_verdicts
from splitbrain.harness.sweeps.crashes import campaign
from splitbrain.harness.sweeps.crashes.outcome import CrashOutcome

SYNC = CallPattern("fsync", "./log")
KILL, CUT, TEAR = (Crash("load", fault, before=SYNC) for fault in ("kill", "lost", "torn"))
POINT = KILL.describe_point()
NOT_REACHED = Reason("not-reached", "it never came")


def end(valid=True, missed=None, **fields):
    if valid is False:
        results = SimpleNamespace(valid=False, broken=["lost", "stale"], at_end=[SimpleNamespace(on_no_node=2)])
    else:
        verdict = Verdict(True) if valid is True else Verdict.unknown("no-final-read", "no read succeeded")
        results = combine_verdicts("history", {"set": verdict}, "", [])
    return CrashOutcome(missed, results, **{"calls": {"n1": ["a call"], "n2": []}} | fields)


class Runner:
    """Answers each crash with `respond`. `tried` has the crashes, and `sessions` the number of the session of each."""

    def __init__(self, folder):
        self.folder, self.serving, self.node, self.stop, self.checking_s = folder, ["n1"], "n1", asyncio.Event(), 0.0
        self.tried, self.sessions, self.outcomes, self.lacking, self.acknowledged = [], [], [], {}, 1
        self.setup = SimpleNamespace(plan=SimpleNamespace(time_limit=1.0, seed=1, stop_on_anomaly=False))
        self.target = Target({})
        self.watch = SimpleNamespace(untraced=set(), has_new_name=False, names=SimpleNamespace(generalize=str))
        self.events, self.wipe, self.start_empty, self.sync_disks = MagicMock(), AsyncMock(), AsyncMock(), AsyncMock()
        self.respond = lambda crash: self.outcomes.pop(0) if crash.fault and self.outcomes else end()

    def open_session(self, path):
        path.touch()
        self.session = SimpleNamespace(path=path, ops=[], invoked_at=[], acknowledged=self.acknowledged, close=AsyncMock())
        self.session.workload, self.session.describe_last_error = SimpleNamespace(read_only={"read"}), lambda: "; the last error was: full"

    def make_padder(self):
        return AsyncMock()

    async def check_faults(self, faults, required):
        self.required = required
        return {name: self.lacking.get(name, Mechanism("it")) for name in faults}

    async def try_crash(self, crash):
        self.tried.append(crash)
        self.sessions.append(int(self.session.path.stem))
        self.session.invoked_at += [0] * 10
        self.session.ops += [
            Op(0, 0, *each, None) for each in ((0, "ok", "add"), (0, "ok", "read"), (0, "fail", "add"), ("nemesis", "ok", "kill"))
        ]
        return self.respond(crash)

    @property
    def crashes(self):
        """The fault and the session of each crash that had a fault."""
        return [(crash.fault, session) for crash, session in zip(self.tried, self.sessions, strict=True) if crash.fault]


@pytest.fixture
def runner(tmp_path, monkeypatch):
    """`sweep` tries the given crashes, as if they had been planned, and returns the stored log."""
    runner = Runner(tmp_path)
    runner.planner = MagicMock(needs_new_data=set(), notes=["a note"])
    monkeypatch.setattr(campaign, "list_edge_tears", lambda calls, names, invoked_at: [])

    async def sweep(*crashes, faults=("kill",), limit_s=600.0, optional=False, **settings):
        def plan(cases, chosen, watch, seed, has_peers):
            runner.faults = chosen.faults
            cases.add(Case(crash.describe_point(), crash.fault, cost, crash, optional) for cost, crash in enumerate(crashes))
            return runner.planner

        monkeypatch.setattr(campaign, "Planner", plan)
        await campaign.Campaign(runner, SweepSettings(faults, limit_s, **settings)).run()
        return runner.read_log()

    runner.sweep, runner.read_log = sweep, lambda: msgspec.json.decode((tmp_path / LOG_FILE).read_bytes(), type=SweepLog)
    runner.list_histories = lambda: sorted(path.name for path in (tmp_path / "histories").iterdir())
    return runner
