"""How the failures of a sweep become findings: which are grouped, which crashes are repeated, and what the verdict then says."""

import re
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from splitbrain.harness.check.interface.inside import FAILED_ASSERTION
from splitbrain.harness.core.decisions.sweep import Coverage, Missed
from splitbrain.harness.core.errors import EXIT_INTERNAL, EXIT_INTERRUPTED, EXIT_USAGE, SetupError
from splitbrain.harness.core.protocols.points import CallPattern
from splitbrain.harness.core.verdicts.rulings import decide
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.run.supervise import ProcessExit
from splitbrain.harness.store.assertions import ASSERTIONS_FILE
from splitbrain.harness.store.crashes import LOG_FILE, Covered, Crash, Failure, Finding, SweepLog, SweepSettings
from splitbrain.harness.store.kinds import SWEEP_PREFIX
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.sweeps import runs
from splitbrain.harness.sweeps.runs import SweepRun, group_failures
from tests.harness.failed_sweep import decide_verdict, sweep

__all__ = ["sweep"]  # a fixture
A, B, C, D = (CallPattern("write", f"./{name}") for name in "abcd")
IDLE_KILL, IDLE_CUT = Crash(fault="kill"), Crash(fault="lost")
UNBORN = "the crash came during the first start, before any write was acknowledged"


def at(fault, after=A, before=B, during="load", **fields):
    return Crash(during, fault, after, before, **fields)


def fail(crash, anomaly="lost", **fields):
    return Failure(crash.describe(), crash, anomaly, "it is gone", "histories/1.jsonl", **fields)


def group(*crashes):
    return [[failure.crash for failure in each] for each in group_failures([fail(crash) for crash in crashes])]


@pytest.mark.parametrize(
    ("simpler", "other"),
    [
        (at("eio", then="lost"), at("kill", during="first start")),
        (at("torn"), at("kill", during="recovery", cause=IDLE_KILL)),
        (Crash("shutdown"), IDLE_KILL),
        (at("kill"), IDLE_CUT),
        (IDLE_CUT, at("lost", max_ops=16)),
        (at("lost", before=None), Crash("shutdown", "lost")),
        (at("lost"), at("lost", before=None, max_ops=16)),
        (at("lost", after=None), at("lost", before=None)),
        (at("lost", max_ops=16), at("lost", max_ops=15)),
        (at("lost", during="shutdown"), at("lost")),
    ],
)
def test_the_finding_with_the_simpler_crash_comes_first(simpler, other):
    first, second = fail(simpler, "stale"), fail(other)
    assert group_failures([second, first]) == group_failures([first, second]) == [[first], [second]]


@pytest.mark.parametrize(
    ("simpler", "other", "is_one_bug"),
    [
        # Without a fault, a shutdown and a start-up are both a restart.
        (Crash("shutdown"), at("kill", during="start-up"), True),
        (Crash("shutdown"), at("kill", during="maintenance"), False),
        (Crash("shutdown", "kill"), at("lost", during="start-up"), False),
        # A crash soon after an activity explains only the plain crashes of that activity.
        (Crash("maintenance", "kill", action="merge"), at("lost", during="maintenance", action="merge"), True),
        (Crash("maintenance", "kill", action="merge"), at("lost", during="maintenance", action="flush"), False),
        (Crash("maintenance", "kill", action="merge"), at("eio", during="maintenance", action="merge", then="kill"), False),
        (Crash("shutdown", "kill"), at("lost"), False),
        (at("kill", during="maintenance", action="merge"), Crash("maintenance", "lost", action="merge"), True),
        (at("kill", during="maintenance", action="merge"), Crash("maintenance", "lost", action="flush"), False),
        (at("kill"), Crash("shutdown", "lost"), False),
        (at("kill"), IDLE_CUT, False),
        # Whatever a kill destroys, a power cut does too, but not the other way round.
        (Crash(), at("kill"), True),
        (IDLE_KILL, at("kill"), True),
        (IDLE_KILL, at("eio", then="kill"), True),
        (IDLE_CUT, at("eio", then="lost"), True),
        (IDLE_CUT, at("eio", then="kill"), False),
        (IDLE_KILL, at("kill", during="first start"), False),
        # The crash that follows a failed call comes near that call.
        (at("lost"), at("eio", C, B, then="lost"), True),
        (at("lost"), at("eio", C, A, then="lost"), True),
        (at("lost"), at("eio", B, C, then="lost"), False),
        (at("kill"), at("eio", then="lost"), False),
        (at("eio", then="kill"), at("enospc", then="lost"), False),
        # A harsher fault at the same point, or a recovery from that point.
        (at("kill"), at("torn"), True),
        (at("kill"), at("torn", A, C), False),
        (at("kill"), at("torn", C, D, "recovery", cause=at("lost")), True),
        (at("kill"), at("torn", C, D, "recovery", cause=at("lost", A, C)), False),
        # The same kind of fault at points that share a call.
        (at("lost"), at("torn", B, C), True),
        (at("lost"), at("torn", C, D), False),
        (at("lost", A, None), at("torn", C, None), False),
        (at("eio", then="lost"), at("enospc", B, C, then="lost"), True),
        (at("lost", during="first start"), at("torn", B, C, "first start"), True),
    ],
)
def test_two_failures_are_one_finding_if_one_bug_is_enough_for_both(simpler, other, is_one_bug):
    assert group(other, simpler) == ([[simpler, other]] if is_one_bug else [[simpler], [other]])


def test_a_failure_between_two_groups_joins_them_and_an_explained_one_goes_to_its_own():
    left, right, between = at("lost"), at("journal", C, D), at("torn", B, C)
    assert group(between, right, left) == [[left, right, between]]
    kill, far_kill, far_cut = at("kill"), at("kill", C, D), at("lost", C, D)
    assert group(far_cut, kill, far_kill) == [[kill], [far_kill, far_cut]]


def store_failures(sweep, *failures, faults=("kill", "lost"), repeats=()):
    sweep.run = SweepRun(Plan(target="store"), SweepSettings(faults, 1), "name", [], True, sweep.said.append)
    sweep.log.failures, sweep.repeats = list(failures), list(repeats)


def reseed(crash, *seeds):
    return [replace(crash, seed=seed) for seed in seeds]


CUT, KILL, NEXT_CUT, TEAR = at("lost"), at("kill"), at("lost", B, C), at("torn")
MERGE = at("kill", during="maintenance", action="merge")
AFTER_MERGE = Crash("maintenance", "kill", action="merge")
RECOVERY = at("kill", during="recovery", cause=IDLE_CUT)


@pytest.mark.parametrize(
    ("failures", "faults", "repeated"),
    [
        ([fail(CUT)], ("lost",), reseed(CUT, 0, 1, 2, 3, 4, 5)),
        ([fail(CUT)], ("metadata",), [CUT, replace(CUT, noauto_da_alloc=True), *reseed(CUT, 1, 2, 3, 4)]),
        ([fail(KILL)], ("metadata",), reseed(KILL, 0, 1, 2, 3, 4, 5)),
        ([fail(at("metadata"))], ("metadata",), reseed(at("metadata"), 0, 1, 2, 3, 4, 5)),
        ([fail(RECOVERY)], ("lost",), [IDLE_CUT, *reseed(RECOVERY, 0, 1, 2, 3, 4)]),
        ([fail(MERGE)], ("kill",), [MERGE, replace(MERGE, restarted=True), *reseed(MERGE, 1, 2, 3, 4)]),
        ([fail(AFTER_MERGE)], ("kill",), reseed(AFTER_MERGE, 0, 1, 2, 3, 4, 5)),
        (
            [fail(CUT, previous=KILL), fail(NEXT_CUT), fail(at("lost", C, D)), fail(TEAR), fail(at("reordered"))],
            ("lost",),
            [CUT, NEXT_CUT, TEAR, KILL, *reseed(NEXT_CUT, 1), *reseed(at("lost", C, D), 2)],
        ),
    ],
)
def test_six_suspects_are_repeated_from_the_simplest_on(sweep, failures, faults, repeated):
    store_failures(sweep, *failures, faults=faults)
    sweep.check()
    assert sweep.crashes == repeated
    assert sweep.said == [f"confirming: {crash.describe()}" for crash in repeated]


@pytest.mark.parametrize(
    ("failure", "unpromised"),
    [
        (fail(at("kill", during="first start"), "not-recovered"), UNBORN),
        (fail(at("kill", during="first start"), "unexpected-exit"), UNBORN),
        (fail(at("kill", during="first start"), "unreadable-store"), UNBORN),
        (fail(at("kill", during="first start"), "not-recovered", has_data=True), ""),
        (fail(at("kill", during="first start")), ""),
        (fail(Crash("first start"), "not-recovered"), ""),
        (fail(KILL, "not-recovered"), ""),
        (fail(KILL), ""),
        (fail(Crash("shutdown")), ""),
        (fail(Crash("start-up")), ""),
        (fail(Crash()), ""),
    ],
)
def test_a_finding_breaks_no_promise_only_before_the_first_write(sweep, failure, unpromised):
    store_failures(sweep, failure)
    stored = replace(failure, history=str(sweep.folder / failure.history))
    summary = f"{failure.description}: it is gone"
    assert sweep.check(EXIT_INTERRUPTED).findings == [
        Finding(summary, failure.anomaly, [stored], failure.description, unpromised=unpromised, effect="it is gone")
    ]


BIRTH = at("kill", during="first start")


def store_and_confirm(sweep):
    (sweep.folder / LOG_FILE).write_bytes(msgspec.json.encode(sweep.log))
    sweep.run.confirm_new(sweep.folder)


@pytest.mark.parametrize("is_early", [False, True])
def test_a_finding_that_breaks_no_promise_is_repeated_once_and_not_announced(sweep, is_early):
    store_failures(sweep, fail(BIRTH, "not-recovered"), repeats=["not-recovered"])
    if is_early:
        store_and_confirm(sweep)
    result = sweep.check()
    assert (sweep.crashes, sweep.said, result.findings[0].confirmed) == ([BIRTH], [f"confirming: {BIRTH.describe()}"], True)
    assert result.valid is True


def test_a_loss_in_a_confirming_run_is_not_excused_with_the_finding_that_it_was_to_confirm(sweep):
    store_failures(sweep, fail(BIRTH, "not-recovered"), repeats=["lost", "not-recovered"])
    assert sweep.check().valid == "unknown"


def test_a_loss_that_no_run_repeats_denies_a_complete_sweep_its_pass(sweep):
    store_failures(sweep, fail(CUT))
    result = sweep.check()
    assert (result.valid, [finding.reason.code for finding in decide(result.rulings).voided]) == ("unknown", ["lost"])


def test_a_bug_is_announced_with_its_command_while_the_sweep_goes_on(sweep, tmp_path):
    store_failures(sweep, fail(CUT), repeats=["lost", "lost"])
    store_and_confirm(sweep)
    assert sweep.said[1:] == [f"confirmed: {CUT.describe()}: 2 acknowledged writes lost; run again: splitbrain run {tmp_path / '1'}"]


@pytest.mark.parametrize(
    ("early", "joined", "late", "runs", "proof", "run"),
    [
        (["lost", "lost"], TEAR, [], 2, CUT, "1"),  # a harsher crash adds nothing
        (["lost", "lost"], KILL, ["lost", "lost"], 4, KILL, "3"),  # a simpler one is the better proof
        (["lost", "lost"], KILL, [], 8, CUT, "1"),  # unless it does not repeat
        (["lost", "lost"], KILL, ["lost"], 9, CUT, "1"),  # or only sometimes
        (["valid"] * 6, TEAR, ["valid", "lost", "lost"], 9, TEAR, "8"),
    ],
)
def test_a_group_that_has_grown_gets_the_best_proof_of_its_members(sweep, tmp_path, early, joined, late, runs, proof, run):
    store_failures(sweep, fail(CUT), repeats=[*early, *late])
    store_and_confirm(sweep)
    sweep.log.failures.append(fail(joined))
    store_and_confirm(sweep)
    assert len(sweep.crashes) == len(early)
    (finding,) = sweep.check().findings
    assert (len(sweep.crashes), finding.crash, finding.run) == (runs, proof.describe(), str(tmp_path / run))
    assert (finding.confirmed, finding.intermittent, finding.effect) == (True, False, "2 acknowledged writes lost")
    assert {failure.crash for failure in finding.failures} == {CUT, joined}


def test_a_group_that_did_not_repeat_and_has_not_grown_is_not_tried_again(sweep, tmp_path):
    store_failures(sweep, fail(CUT))
    store_and_confirm(sweep)
    (finding,) = sweep.check().findings
    assert (len(sweep.crashes), finding.confirmed, finding.run) == (6, False, str(tmp_path / "1"))


def test_a_finding_that_repeats_only_sometimes_keeps_its_first_proof(sweep, tmp_path):
    store_failures(sweep, fail(CUT), repeats=["valid", "lost", "valid", "lost"])
    (finding,) = sweep.check().findings
    assert (finding.intermittent, finding.run) == (True, str(tmp_path / "2"))


def test_two_findings_that_one_crash_confirms_become_one_with_the_reliable_proof(sweep, tmp_path):
    other = at("lost", C, D)
    store_failures(sweep, fail(CUT), fail(other, previous=CUT), repeats=["lost", *["valid"] * 7, "lost", "lost"])
    (finding,) = sweep.check().findings
    assert (finding.crash, finding.intermittent, finding.run) == (CUT.describe(), False, str(tmp_path / "9"))
    assert [failure.crash for failure in finding.failures] == [CUT, other]


@pytest.mark.parametrize(
    ("crash", "ending", "is_confirmed"),
    [
        (IDLE_CUT, "elsewhere", True),  # it has no point to miss
        (at(""), "elsewhere", True),
        (CUT, "elsewhere", False),
        (at("kill", during="recovery", cause=CUT), "lost", False),  # only one of its two points was hit
        (RECOVERY, "lost", True),
    ],
)
def test_a_run_confirms_a_crash_only_if_it_hit_each_of_its_points(sweep, crash, ending, is_confirmed):
    first_crash_alone = ["valid"] if crash.cause else []
    store_failures(sweep, fail(crash), repeats=[*first_crash_alone, ending, ending])
    assert sweep.check().findings[0].confirmed is is_confirmed


def test_confirming_runs_without_a_verdict_are_counted(sweep, tmp_path):
    store_failures(sweep, fail(CUT), repeats=["stale", "unknown", "valid", "unknown", SetupError("no disk")])
    assert sweep.check().notes == [f"3 of 5 confirming runs had no verdict, 2 of them because: no read (see {tmp_path / '2'})"]
    assert sweep.said[-1] == "no disk."


def test_a_confirming_run_is_quiet_and_its_error_is_noted(sweep, monkeypatch):
    def run_plan(plan, quiet):
        assert (plan.target, quiet) == ("store", True)
        return SimpleNamespace(exit_code=EXIT_USAGE, results=None, error="no port", folder=Path("failed"))

    monkeypatch.setattr(runs, "run_plan", run_plan)
    store_failures(sweep, fail(CUT))
    assert sweep.check().notes == ["6 of 6 confirming runs had no verdict: no port (see failed)"]


def test_the_result_has_what_was_covered_and_how_long_it_took(sweep, monkeypatch):
    clock = iter([100.0, 112.34])
    monkeypatch.setattr(runs, "time", SimpleNamespace(monotonic=clock.__next__, strftime=lambda *_: "then", gmtime=tuple))
    store_failures(sweep)
    sweep.log.covered = Covered({"kill": 3})
    result = sweep.check()
    assert (result.valid, result.reason, result.seconds, result.covered) == (True, "", 12.3, Covered({"kill": 3}))
    runs.check_sweep.assert_called_once_with(sweep.folder.parent)
    runs.make_report.assert_called_once_with(runs.check_sweep.return_value)
    sweep.report.format_summary.return_value, sweep.report.format_details.return_value = ["VALID"], ["details"]
    folder, files = runs.write_files.call_args.args
    assert (folder, {name: make() for name, make in files.items()}) == (sweep.folder.parent, {"report.txt": "VALID\ndetails\n"})


@pytest.mark.parametrize(
    ("code", "cases_tried", "failures", "has_report"),
    [(EXIT_USAGE, 0, 0, False), (EXIT_INTERNAL, 0, 0, False), (EXIT_USAGE, 1, 0, True), (EXIT_USAGE, 0, 1, True), (0, 0, 0, True)],
)
def test_only_a_sweep_that_failed_before_any_crash_has_no_report(sweep, code, cases_tried, failures, has_report):
    store_failures(sweep, *[fail(CUT)] * failures)
    sweep.log.coverage.cases_tried = cases_tried
    sweep.check(code)
    assert (sweep.report is not None, sweep.code) == (has_report, code)


def test_a_sweep_whose_process_was_interrupted_confirms_nothing_more(sweep):
    (sweep.folder / LOG_FILE).write_bytes(msgspec.json.encode(sweep.log))
    assert (sweep.run.check(sweep.folder, ProcessExit(None, interrupted=True))[1], sweep.crashes) == (EXIT_INTERRUPTED, [])


def test_a_sweep_without_a_log_gives_the_first_line_of_its_error(sweep, monkeypatch):
    monkeypatch.setattr(runs, "RunEnd", lambda folder, results, code: SimpleNamespace(error=f"{folder.name} {code}\nmore\nhint"))
    sweep.log = None
    assert sweep.check(EXIT_USAGE).reasons == [Reason("cut-short", "the sweep was cut short", f"run {EXIT_USAGE}")]


@pytest.mark.parametrize(("source", "place"), [("db.c:7", "db.c:7"), ("", "an unknown line")])
def test_a_failed_assertion_leaves_the_verdict_of_a_sweep_open(sweep, monkeypatch, source, place):
    records = [SimpleNamespace(is_failure=False), SimpleNamespace(is_failure=True, source=source, message="sorted")]
    monkeypatch.setattr(runs, "read_assertions", {sweep.folder: SimpleNamespace(records=records)}.get)
    store_failures(sweep)
    detail = f"at {place}; {sweep.folder / ASSERTIONS_FILE} has the details"
    assert sweep.check().reasons == [Reason(FAILED_ASSERTION, 'the assertion "sorted" failed during the sweep', detail)]


def test_a_sweep_has_a_folder_of_its_own_in_the_store(sweep, tmp_path):
    assert re.fullmatch(rf"{re.escape(str(tmp_path))}/{SWEEP_PREFIX}\d{{8}}T\d{{6}}-name-[0-9a-f]{{4}}", sweep.run.setup.plan.store)


def cover(cases_tried=10, **fields):
    return Coverage(10, 10, 10, cases_tried, **fields)


def find(run="", **fields):
    return Finding("kill: lost", "lost", [], run=run, **fields)


NOT_AGAIN = "did not appear again in a run with only that crash"
REFUSED = [Missed(point, "EIO", why, "not-injected") for point, why in (("at a", "no loop"), ("at b", "busy"), ("at c", "busy"))]
BLIND = Reason("untraced-writes", "it uses io_uring")


@pytest.mark.parametrize(
    ("log", "findings", "reasons"),
    [
        (
            SweepLog(cover()),
            [find("a"), find(), find()],
            [Reason("not-confirmed", f"1 anomaly {NOT_AGAIN}"), Reason("not-confirmed", "2 anomalies were not confirmed yet")],
        ),
        (
            SweepLog(cover()),
            [find("a"), find("b"), find()],
            [Reason("not-confirmed", f"2 anomalies {NOT_AGAIN}"), Reason("not-confirmed", "1 anomaly was not confirmed yet")],
        ),
        (
            SweepLog(cover(), unchecked={"kill": "no read"}),
            [],
            [Reason("inconclusive", "the check was inconclusive after 1 crash, such as kill", "no read")],
        ),
        (
            SweepLog(cover(), unchecked={"kill": "no read", "EIO": "no write", "ENOSPC": "no write"}),
            [],
            [Reason("inconclusive", "the check was inconclusive after 3 crashes, such as EIO", "no write")],
        ),
        (SweepLog(cover(not_reached=REFUSED[:1])), [], [Reason("not-injected", "1 crash failed, such as EIO at a", "no loop")]),
        (SweepLog(cover(not_reached=REFUSED)), [], [Reason("not-injected", "3 crashes failed, such as EIO at b", "busy")]),
        (
            SweepLog(cover(1, not_tried=REFUSED), cut_short="no disk", silent=True),
            [],
            [Reason("cut-short", "the sweep was cut short", "no disk")],
        ),
        (
            SweepLog(cover(4, not_tried=[Missed("p", "kill", "the time was up")]), silent=True),
            [],
            [Reason("not-tried", "the time was up after 4 of 10 crashes")],
        ),
        (
            SweepLog(silent=True),
            [],
            [Reason("nothing-observed", "the node made no call on a file in its data folder under load", "mmap and io_uring are not seen")],
        ),
        (SweepLog(), [], [Reason("fault-not-tested", "none of the chosen faults applies at any point")]),
        (SweepLog(blind=[BLIND]), [], [BLIND]),
        (SweepLog(), [find()], [Reason("not-confirmed", "1 anomaly was not confirmed yet")]),
        (SweepLog(cover(7)), [], [Reason("not-reached", "only 7 of 10 crashes were injected")]),
        (
            SweepLog(cover(7, not_reached=[Missed("at a", "kill", "it never came")])),
            [],
            [Reason("not-reached", "only 7 of 10 crashes were injected", "one that was not is at a: it never came")],
        ),
    ],
)
def test_each_doubt_about_a_sweep_is_given_in_full(log, findings, reasons):
    assert decide_verdict(log, findings) == ("unknown", reasons)
