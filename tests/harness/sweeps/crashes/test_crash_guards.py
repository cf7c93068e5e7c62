"""Both sides of each reason for which a crash, or a whole sweep of crashes, has no verdict."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import msgspec
import pytest

from splitbrain.harness.compiled.policy import NotCompiled
from splitbrain.harness.core.decisions.sweep import Coverage, Missed
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.nemesis.fault import Outcome
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT, Reason, Verdict
from splitbrain.harness.store.crashes import NOT_INJECTED, NOT_PRODUCED, Aim, Crash, Finding, SweepLog, SweepResult, SweepSettings
from splitbrain.harness.store.kinds import SWEEP_FILE
from splitbrain.harness.store.results import combine_verdicts
from splitbrain.harness.sweeps.crashes import checks, runner
from splitbrain.harness.sweeps.crashes.campaign import Campaign
from splitbrain.harness.sweeps.crashes.outcome import CrashOutcome, explain_miss, explain_other_state
from splitbrain.harness.sweeps.verdict import check_sweep
from tests.harness.failed_sweep import decide_verdict

READS_BEGAN = 100
NODES = ["n1", "n2"]


def make_results(valid):
    return combine_verdicts("run", {"set": Verdict(valid)}, "", [])


def list_codes(reasons):
    return [reason.code for reason in reasons]


@pytest.fixture
def verdicts(monkeypatch):
    """The verdict of each checker of a session, or what it raises. Those without an entry find nothing wrong."""
    verdicts = {}

    def check(name, history, context):
        if isinstance(verdict := verdicts.get(name, Verdict(True)), BaseException):
            raise verdict
        return verdict

    monkeypatch.setattr(checks, "make_checker", lambda spec, request: spec.name)
    monkeypatch.setattr(checks, "check_and_verify", check)
    return verdicts


def check_session(type_="ok", f="read", time=READS_BEGAN, node="n2", per_node=1):
    """Check a session in which two final reads of n1 succeeded, and which has one more completion with these fields."""
    ops = [Op(0, time, 1, type_, f, [], None if type_ == "ok" else "refused", node)]
    ops += [Op(index, READS_BEGAN + index, 0, "ok", "read", [], node="n1") for index in (1, 2)]
    workload = SimpleNamespace(
        model="",
        context=SimpleNamespace(nodes=NODES),
        judges=lambda: [CheckerSpec("set"), CheckerSpec("stats", informs=True)],
        requires=lambda: [Require("remove"), Require("read", "final", per_node=per_node)],
    )
    target = SimpleNamespace(judges=lambda options: [CheckerSpec("of-target")])
    setup = SimpleNamespace(plan=SimpleNamespace(expected="", target_options={}), target=target)
    return checks.check_session(setup, SimpleNamespace(workload=workload, ops=ops, path=Path("history.jsonl")), Events(), READS_BEGAN)


def test_a_session_with_a_final_read_of_each_node_is_valid(verdicts):
    assert check_session().valid is True


@pytest.mark.parametrize(
    ("read", "error"),
    [
        ({"type_": "fail"}, ": refused"),
        ({"type_": "info"}, ": refused"),
        ({"f": "add"}, ""),
        ({"time": READS_BEGAN - 1}, ""),
        ({"node": "n1"}, ""),
        ({"per_node": 2}, ""),
    ],
)
def test_only_a_successful_read_of_the_node_after_the_crash_is_its_final_read(verdicts, read, error):
    results = check_session(**read)
    assert (results.valid, results.reasons) == ("unknown", [Reason("no-final-read", f"no read succeeded on n2{error}")])


def test_a_missing_final_read_does_not_hide_a_violation(verdicts):
    verdicts["set"] = Verdict(False)
    assert check_session(type_="fail").valid is False


@pytest.mark.parametrize(
    ("checker", "its_verdict", "valid"),
    [
        ("set", "unknown", "unknown"),
        ("of-target", False, False),
        ("stats", False, True),
        ("not-recovered", False, False),
        ("unexpected-exit", False, False),
        ("not-recovered", "unknown", True),
    ],
)
def test_which_checkers_decide_about_a_session(verdicts, checker, its_verdict, valid):
    verdicts[checker] = Verdict(its_verdict)
    assert check_session().valid == valid


def test_a_session_that_needs_the_compiler_is_unknown(verdicts):
    verdicts["set"] = NotCompiled()
    results = check_session()
    assert (results.valid, list_codes(results.reasons)) == ("unknown", ["not-compiled"])


@pytest.mark.parametrize(
    ("outcome", "has_passed"),
    [
        (CrashOutcome(results=make_results(True)), True),
        (CrashOutcome(NOT_INJECTED, make_results(True)), False),
        (CrashOutcome(results=make_results("unknown")), False),
        (CrashOutcome(results=make_results(False)), False),
        (CrashOutcome(), False),
    ],
)
def test_a_crash_has_passed_only_if_it_took_place_and_was_valid(outcome, has_passed):
    assert outcome.has_passed is has_passed


def test_only_a_verified_fault_counts_as_injected():
    assert explain_miss(Outcome("injected")) is None
    for result in ("failed", "skipped", "unknown"):
        assert explain_miss(Outcome(result, "why")) == NOT_INJECTED.with_detail("why")


@pytest.mark.parametrize(
    ("crash", "state", "is_produced"),
    [
        (Crash(fault="torn", aim=Aim()), {"partial": True}, True),
        (Crash(fault="torn", aim=Aim()), {}, False),
        (Crash(fault="reordered", aim=Aim()), {"partial": False}, False),
        (Crash(fault="torn"), {}, True),  # as earlier releases stored it
        (Crash(fault="lost", aim=Aim()), {}, True),
        (Crash(fault="dropped"), {"dropped_bytes": 1}, True),
        (Crash(fault="dropped"), {"dropped_bytes": 0}, False),
    ],
)
def test_a_crash_counts_only_if_it_left_the_state_that_it_names(crash, state, is_produced):
    reason = explain_other_state(crash, state)
    assert (reason and reason.code) == (None if is_produced else NOT_PRODUCED.code)


@pytest.mark.parametrize(
    ("acknowledged", "data", "valid", "codes"), [(1, True, True, []), (0, True, "unknown", ["node-not-working"]), (0, False, False, [])]
)
async def test_a_node_that_accepts_no_write_after_a_crash_has_not_passed(monkeypatch, acknowledged, data, valid, codes):
    session = SimpleNamespace(acknowledged=0, describe_last_error=str)

    async def load(ops):
        session.acknowledged = acknowledged
        clock.now += 1000

    clock, session.load = SimpleNamespace(now=0, monotonic=lambda: clock.now), load
    monkeypatch.setattr(runner, "time", clock)
    monkeypatch.setattr(runner, "WRITE_POLL_S", 0)
    crashes = object.__new__(runner.CrashRunner)
    crashes.session, crashes.serving, crashes.stop = session, ["n1"], asyncio.Event()
    crashes._read_and_check = AsyncMock(return_value=make_results(data))
    outcome = CrashOutcome(results=make_results(True))
    await crashes._check_writes(outcome)
    assert (outcome.results.valid, list_codes(outcome.results.reasons)) == (valid, codes)


@pytest.mark.parametrize(("works", "faults", "codes"), [(True, ("kill", "lost"), []), (False, ("kill",), ["fault-not-tested"])])
async def test_a_fault_that_the_cluster_cannot_inject_is_left_out_and_casts_doubt(works, faults, codes):
    mechanisms = {"kill": SimpleNamespace(works=True), "lost": SimpleNamespace(works=works, why="no loop devices", mend="")}
    crashes = MagicMock(check_faults=AsyncMock(return_value=mechanisms), **{"setup.plan.seed": 0})
    campaign = Campaign(crashes, SweepSettings(("kill", "lost"), 60))
    await campaign._choose_faults()
    assert (campaign._settings.faults, list_codes(campaign._log.blind)) == (faults, codes)


def cover(points_tried=10, cases_tried=10, **fields):
    return Coverage(points=10, points_tried=points_tried, cases=10, cases_tried=cases_tried, **fields)


def find(**fields):
    return Finding("kill: lost", "lost", [], **fields)


@pytest.mark.parametrize(
    ("log", "findings", "codes"),
    [
        (SweepLog(cover()), [], []),
        (SweepLog(cover(8, 8)), [], []),
        (SweepLog(cover(7, 8)), [], ["not-reached"]),
        (SweepLog(cover(8, 7)), [], ["not-reached"]),
        (SweepLog(cover(10, 9, not_reached=[Missed("p", "torn", "why", NOT_PRODUCED.code)])), [], []),
        (SweepLog(cover(10, 9, not_reached=[Missed("p", "torn", "why", NOT_INJECTED.code)])), [], ["not-injected"]),
        (SweepLog(cover(10, 9, not_tried=[Missed("p", "torn", "the time was up")])), [], ["not-tried"]),
        (SweepLog(cover(), cut_short="it was interrupted"), [], [CUT_SHORT]),
        (SweepLog(cover(), silent=True), [], ["nothing-observed"]),
        (SweepLog(cover(), blind=[Reason("untraced-writes", "it uses io_uring")]), [], ["untraced-writes"]),
        (SweepLog(cover(), unchecked={"kill": "no read succeeded"}), [], ["inconclusive"]),
        (SweepLog(), [], ["fault-not-tested"]),
        (SweepLog(unchecked={"kill": "no read succeeded"}), [], ["inconclusive"]),
        (SweepLog(cover()), [find()], ["not-confirmed"]),
        (SweepLog(cover()), [find(run="repeated")], ["not-confirmed"]),
        (SweepLog(cover()), [find(unpromised="nothing was acknowledged yet")], []),
    ],
)
def test_a_sweep_is_valid_only_without_any_doubt(log, findings, codes):
    valid, reasons = decide_verdict(log, findings)
    assert (valid, list_codes(reasons)) == ("unknown" if codes else True, codes)
    assert decide_verdict(log, [*findings, find(confirmed=True)]) == (False, [])


def test_a_sweep_without_its_result_is_unknown(tmp_path):
    results = check_sweep(tmp_path)
    assert (results.valid, list_codes(results.reasons)) == ("unknown", [CUT_SHORT])


@pytest.mark.parametrize(
    ("again", "valid", "bugs"),
    [([True, True], "unknown", 0), ([True, False], False, 1), ([True, "unknown"], False, 1), ([True, None], False, 1)],
)
def test_a_stored_sweep_is_withdrawn_only_if_all_its_runs_are_valid_now(tmp_path, again, valid, bugs):
    """None stands for a run that was deleted."""
    for number, verdict in enumerate(again):
        if verdict is not None:
            (tmp_path / str(number)).mkdir()
            (tmp_path / str(number) / "history.jsonl").touch()
            (tmp_path / str(number) / "plan.toml").touch()
    findings = [find(confirmed=True, run=f"moved/{number}") for number in range(len(again))]
    (tmp_path / SWEEP_FILE).write_bytes(msgspec.json.encode(SweepResult("moved", False, "", 1.0, cover(), findings, {}, [])))
    results = check_sweep(tmp_path, lambda run: make_results(again[int(run.name)]))
    assert (results.valid, len(results.anomalies)) == (valid, bugs)
    assert list_codes(results.reasons) == ([] if bugs else ["not-confirmed"])
