"""What each fault cost, as users see it: in the verdict, results.json, JUnit and pytest, and from a schedule's limit."""

import asyncio
import json
import subprocess
import sys

import pytest

import splitbrain as sb
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.fault_costs import MAX_TABLE_CHARS, describe_longest_outage, format_cost_table
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.report.page.costs import build_cost_table
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun, isolate


def store(folder, *troubles, **plan):
    """Store a run in which n1 is isolated from 5 to 12 s, and all nodes are killed from 18 to 20 s."""
    run = SimulatedRun().inject("partition", 5, 12, rejoins={"n1": 14}, **isolate("n1")).inject("kill", 18, 20, nodes=NODES)
    run.add_load(lambda at, *_: next((what for start, end, what in troubles if start <= at < end), None))
    return run.store(folder / "run", **plan)


def run_check(*words):
    return subprocess.run([sys.executable, "-m", "splitbrain", "check", *map(str, words)], capture_output=True, text=True)


def test_a_valid_verdict_states_the_longest_outage_and_the_healthy_majority(tmp_path):
    verdict = sb.check(store(tmp_path, (5, 11, REFUSE), (18, 20, REFUSE)))
    assert verdict.valid
    text = " ".join(str(verdict).split())
    assert "longest: writes down for 6.0 s (±0.1) when n1 was isolated, with a healthy majority" in text
    assert "fault writes down failed p99 latency rejoined lost writes n1 isolated, 7 s 6.0 s 86 % 10 ms 2 s 0 all nodes killed, 2 s" in text


def test_a_verdict_says_so_if_there_was_no_outage(tmp_path):
    assert "none: writes succeeded at least every 0.1 s" in str(sb.check(store(tmp_path)))


def test_writes_that_never_resume_are_invalid(tmp_path):
    verdict = sb.check(store(tmp_path, (18, 99, REFUSE)))
    assert verdict.results.broken == ["not-recovered"]
    assert "writes (add) were still failing 10 s after the last fault was lifted" in str(verdict)


@pytest.mark.costly
def test_the_limit_applies_in_check_and_junit(tmp_path):
    done = run_check(store(tmp_path, (5, 11, REFUSE)), "--max-outage", "5s", "--json", "--junit", tmp_path / "junit.xml")
    results = json.loads(done.stdout)
    assert (done.returncode, results["broken"], results["not"]) == (1, ["outage-too-long"], [])
    assert [row.get("too_long") for row in results["availability"]] == [True, None]
    assert "over the limit of 5 s" in (tmp_path / "junit.xml").read_text().partition("<failure")[2]


def test_a_run_keeps_its_limit_unless_the_check_has_another(tmp_path):
    folder = store(tmp_path, (5, 11, REFUSE), max_outage="5s")
    assert "6.0 s (!)" in str(sb.check(folder))
    assert sb.check(folder, max_outage=7).valid


@pytest.mark.parametrize(
    ("limit", "problem"), [("soon", "not a valid duration"), (-1, "not a valid duration"), ("5s", "no times"), ("2T", "failover time")]
)
def test_a_limit_that_cannot_apply_is_refused(limit, problem):
    with pytest.raises(sb.UsageError, match=problem):
        sb.check("examples/write-skew.edn", max_outage=limit)


@pytest.mark.parametrize("name", ["max_outage", "max_latency", "max_loss"])
def test_only_the_hint_for_a_limit_on_losses_offers_any(name):
    with pytest.raises(sb.UsageError) as refused:
        sb.check("examples/write-skew.edn", **{name: "all"})
    assert ("`any`" in str(refused.value)) == (name == "max_loss")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("troubles", "expected"),
    [
        ([(5, 9, LOSE), (16, 18, LOSE)], [4, 2]),
        ([(5, 19, LOSE)], [14, 0]),  # the old primary went on beyond the next fault
        ([(5, 9, REFUSE), (0, 18, LOSE)], [0, 14]),  # the crash erased everything
        ([(1, 3, LOSE)], [2, 0, 0]),
    ],
)
def test_lost_writes_are_assigned_to_their_faults(tmp_path, troubles, expected):
    results = sb.check(store(tmp_path, *troubles)).results
    assert [round(row.lost / 50) for row in results.availability] == expected
    assert sum(row.lost for row in results.availability) == results.at_end[0].on_no_node


@pytest.mark.parametrize("limit", ["outage", "latency", "loss"])
def test_the_limit_of_a_line_reaches_the_history_and_the_replay(limit):
    from splitbrain.harness.core.generators.core import Context
    from splitbrain.nemeses.kill import Kill
    from splitbrain.nemeses.schedule.generator import schedule_generator
    from splitbrain.nemeses.schedule.line import ScheduleContext, read_line
    from splitbrain.nemeses.schedule.record import record_schedule

    faults, thread = {"kill": Kill()}, "nemesis:0"
    line = read_line({"at": 0, "fault": "kill", f"max-{limit}": "2T"}, "line 1", 0, {}, 1, ScheduleContext(faults, 1.5, 30, NODES))
    op, _ = schedule_generator([line], frozenset(), 0, 10**9).op(Context(0, frozenset([thread]), (thread,), {thread: thread}, 0))
    assert f'max_{limit} = "3s"' in record_schedule([op, sb.Op(1, 1, thread, "ok", "kill", {"nodes": ["n1"]})], 0, faults)


async def test_a_run_waits_until_each_shard_serves_again():
    from splitbrain.harness.run.recovery.client_recovery import ClientRecovery

    recovery = ClientRecovery(lambda: 5, 2.0, 1.0)
    for time, process, type_, key in [(1, 0, "ok", "a"), (2, "nemesis:0", "ok", ""), (6, 0, "fail", "a"), (7, 0, "ok", "b")]:
        recovery.observe(sb.Op(0, time, process, type_, "add", {"key": key}, "timeout"))
    waiting = asyncio.create_task(recovery.wait(0, print, asyncio.Event()))  # it waits at least as long as the checker requires
    await asyncio.sleep(0.01)
    assert not waiting.done()
    recovery.observe(sb.Op(0, 8, 0, "ok", "add", {"key": "a"}))
    await asyncio.wait_for(waiting, 10)


async def test_a_stall_of_the_harness_is_recorded(tmp_path):
    import time

    from splitbrain.harness.run.watchers.stalls import watch_stalls
    from splitbrain.harness.store.events import EventLog

    events = EventLog(tmp_path / "events.jsonl")
    watcher = asyncio.create_task(watch_stalls(events))
    await asyncio.sleep(0)
    asyncio.get_running_loop().call_soon(time.sleep, 0.3)
    async with asyncio.timeout(10):
        while not any(event["event"] == "stalled" for event in events.log.for_users()):
            await asyncio.sleep(0)
    watcher.cancel()
    assert max(event["time"] - event["since"] for event in events.log.for_users() if event["event"] == "stalled") >= 0.24e9


def test_a_crash_that_erases_everything_is_not_blamed_on_an_earlier_failover(tmp_path):
    run = SimulatedRun().inject("partition", 5, 12, **isolate("n1")).inject("kill", 18, 20, nodes=NODES)
    run.add_load(lambda at, node, *_: REFUSE if node != ("n1" if at < 5 else "n2") else LOSE if at < 18 else None)
    assert [bool(row.lost) for row in sb.check(run.store(tmp_path / "run")).results.availability] == [False, True]


def test_a_read_that_still_shows_the_writes_clears_the_earlier_fault(tmp_path):
    run = SimulatedRun().inject("partition", 5, 12, **isolate("n1")).inject("kill", 18, 20, nodes=NODES)
    run.add_load(lambda at, *_: LOSE if 5 <= at < 9 else None)
    run.add_call(
        16, 16.1, 999, "read", None, "n1", result=[op.value for op in run.ops if (op.f, op.type) == ("add", "ok") and op.time <= 16e9]
    )
    assert [bool(row.lost) for row in sb.check(run.store(tmp_path / "run")).results.availability] == [False, True]


def test_the_workload_says_which_operations_are_reads(tmp_path):
    from splitbrain.harness.check.jobs.case import CheckRequest, read_case

    plan = store(tmp_path) / "plan.toml"
    plan.write_text(plan.read_text().replace('"set"', '"set-object"'))
    assert "contains" in read_case(plan.parent, CheckRequest()).context.read_only


def store_dense_run(folder, lost_from, lost_to):
    """Store a run with ten episodes of three overlapping faults, one every 2 s. The episode `third` lasts from 7 to 8.2 s."""
    run = SimulatedRun()
    for number in range(10):
        start, name = 3 + 2 * number, "third" if number == 2 else f"other{number}"
        for position, kind in enumerate(("pause", "clock", "slow_cpu")):
            run.inject(kind, start + position / 10, start + 1.2, nodes=["n2"], episode=name)
    run.add_load(lambda at, *_: LOSE if lost_from <= at < lost_to else None)
    return run.store(folder / "run")


def test_the_verdict_on_thirty_faults_is_short_and_names_the_episode(tmp_path):
    verdict = sb.check(store_dense_run(tmp_path, 8.05, 8.15))  # the next episode begins within a second
    assert [row.fault for row in verdict.results.availability if row.lost] == ["episode third"]
    text = " ".join(str(verdict).split())
    assert "the episode third (7.0 to 8.2 s): n2 paused, then n2 on a skewed clock, then n2 short of CPU" in text
    assert len(str(verdict).splitlines()) <= 20


def test_the_whole_table_says_what_an_episode_did(tmp_path):
    results = sb.check(store_dense_run(tmp_path, 8.05, 8.15)).results
    steps = "n2 paused, then n2 on a skewed clock, then n2 short of CPU"
    assert steps in "".join(format_cost_table(results)) and steps in build_cost_table(results).steps
    assert "pause, clock, slow_cpu" in next(row.occasion for row in results.availability if row.lost)


def test_a_long_name_of_a_fault_is_not_cut(tmp_path):
    results = sb.check(store(tmp_path, (5, 9, REFUSE))).results
    name = results.availability[0].fault = f"{'very-' * 17}long isolated"
    lines = format_cost_table(results, 3)
    assert name in "".join(lines) and max(map(len, lines)) <= MAX_TABLE_CHARS


@pytest.mark.costly
@pytest.mark.parametrize("others", [[], ["duplicate", "unexpected", "stale-read", "dirty-read"]])
def test_a_broken_invariant_is_quoted_beside_worse_findings(tmp_path, others):
    results = sb.check(store(tmp_path, (5, 6, LOSE))).results
    results.anomalies.append(Anomaly("broken-invariant", "n1 reported term=4, and term=0", witness={"headline": "n1 broke it"}))
    results.broken += [*others, "broken-invariant"]
    results.counts |= dict.fromkeys([*others, "broken-invariant"], 4)
    report = make_report(results)
    assert all("term=4, and term=0" in str(parts) for parts in (report.list_brief_parts(), report.list_parts()))


@pytest.mark.parametrize(("beginnings", "name"), [([2], "part of episode long"), ([2, 11], "episode long")])
def test_a_row_says_if_it_covers_only_part_of_an_episode(tmp_path, beginnings, name):
    run = SimulatedRun()
    for at in beginnings:
        run.emit(at, "episode", name="long", T=1)
    for start in (3, 12):
        for kind in ("pause", "clock", "slow_cpu"):
            run.inject(kind, start, start + 2, nodes=["n2"], episode="long")
    results = sb.check(run.add_load(lambda *_: None).store(tmp_path / "run")).results
    assert [row.fault for row in results.availability if row.ops] == [name, name]


def test_an_imprecise_outage_does_not_count_wholly_as_one_with_a_healthy_majority(tmp_path):
    results = sb.check(store(tmp_path, (5, 11, REFUSE))).results
    row = results.availability[0]
    row.majority_down_s, row.writes.precision_s = 1.7, 4.5
    assert "1.7 s" in describe_longest_outage(results)[0]
