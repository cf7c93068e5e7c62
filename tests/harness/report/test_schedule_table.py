"""The verdict of a schedule: a row for each fault under its name, and an anomaly with its nodes, its time and its fault."""

import re
from types import SimpleNamespace

import numpy as np
import pytest

import splitbrain as sb
from splitbrain.harness.report.fault_costs import list_cost_rows
from splitbrain.harness.report.page.plots import _locate_anomaly
from splitbrain.harness.report.schedule_table import list_schedule_rows
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun, isolate


def near(seconds):
    return pytest.approx(seconds, abs=0.25)


def check(folder, run, *outages, lost=(0, 0), **plan):
    def behave(at, *_):
        return REFUSE if any(start <= at < end for start, end in outages) else LOSE if lost[0] <= at < lost[1] else None

    return sb.check(run.add_load(behave, rate=25).store(folder / "run", schedule="faults.toml", **plan))


def list_outages(verdict):
    return {" + ".join(row.names): row.writes.down_s for row in verdict.results.availability if row.ops}


def list_cells(verdict, column):
    position = ("outage", "lost writes", "anomalies", "recovered", "verdict").index(column)
    return {re.split(":| at ", row.says)[0]: row.cells[position] if row.cells else row.why for row in list_schedule_rows(verdict.results)}


def under_a_long_skew():
    run = SimulatedRun().inject("clock", 3, 27, nodes=["n1"], name="skew")
    return run.inject("partition", 5, 12, name="cut", **isolate("n1")).inject("kill", 18, 20, nodes=["n2"], name="crash")


@pytest.mark.parametrize(
    ("outages", "expected"),
    [
        ([(5, 9), (18, 21)], {"skew": 0, "cut": near(4), "crash": near(3)}),
        ([(7, 9), (20.5, 22)], {"skew": 0, "cut": near(2), "crash": near(1.5)}),  # each begins late
        ([(3, 4), (5, 9)], {"skew": near(1), "cut": near(4), "crash": 0}),
        ([(15, 17)], {"skew": near(2), "cut": 0, "crash": 0}),  # nothing else was in effect
        ([(5, 19)], {"skew": 0, "cut + crash": near(14)}),
        ([(3, 9)], {"skew + cut": near(6), "crash": 0}),
    ],
)
def test_faults_share_a_row_only_if_they_share_an_outage(tmp_path, outages, expected):
    assert list_outages(check(tmp_path, under_a_long_skew(), *outages)) == expected


def test_a_fault_whose_node_is_back_shares_no_outage_that_begins_with_another_heal(tmp_path):
    run = SimulatedRun().inject("clock", 3, 27, nodes=["n1"], name="skew")
    run.inject("partition", 5, 12, name="cut", rejoins={"n1": 15.5}, **isolate("n1")).inject("kill", 13, 16.5, nodes=["n2"], name="crash")
    assert list_outages(check(tmp_path, run, (5, 9), (13, 15), (16.5, 17.2))) == {"skew": 0, "cut": near(4), "crash": near(2)}


@pytest.mark.parametrize(("error", "cell"), [("NotLeader: n1 leads", "none"), ("Definite: connection refused", "unknown")])
def test_followers_that_refuse_the_final_read_leave_no_doubt_about_losses(tmp_path, error, cell):
    run = SimulatedRun().inject("kill", 5, 8, nodes=["n1"], name="crash").add_load(lambda *_: None, rate=25)
    begin_s = run.seconds + 3.1
    run.add_call(begin_s, begin_s + 0.1, 1000, "read", None, "n1", result=run.kept)
    for process, node in enumerate(["n2", "n3"], 1001):
        run.add_call(begin_s, begin_s + 0.1, process, "read", None, node, "fail", error)
    assert list_cells(sb.check(run.store_as("set", tmp_path / "run", schedule="faults.toml")), "lost writes") == {"crash": cell}


def test_the_table_is_no_wider_than_the_screen(tmp_path):
    run = SimulatedRun().inject("clock", 3, 27, nodes=["n1"], name="a-slow-clock-on-the-leader")
    run = run.inject("partition", 5, 12, name="cut-off-the-first-leader", **isolate("n1"))
    lines = str(check(tmp_path, run, (9, 11), lost=(6, 8))).splitlines()
    table = [line for line in lines if line.endswith(("verdict", "unknown", "invalid"))]
    assert len(table) == 3 and max(map(len, table)) <= 100


def test_faults_that_begin_together_share_their_outage(tmp_path):
    run = SimulatedRun().inject("clock", 5, 20, nodes=["n1"], name="skew").inject("kill", 5.05, 9, nodes=["n2"], name="crash")
    assert list_outages(check(tmp_path, run, (5.05, 8))) == {"skew + crash": near(3)}


def test_only_the_row_that_broke_a_limit_is_invalid(tmp_path):
    verdict = check(tmp_path, under_a_long_skew(), (5, 11), (18, 20), max_outage="4s")
    cells = list_cells(verdict, "verdict")
    assert verdict.invalid and [name for name, cell in cells.items() if cell == "invalid"] == ["cut"]


def test_a_loss_that_two_faults_may_have_caused_clears_neither(tmp_path):
    verdict = check(tmp_path, under_a_long_skew(), lost=(6, 8))
    lost = verdict.results.at_end[0].on_no_node
    losses, verdicts = list_cells(verdict, "lost writes"), list_cells(verdict, "verdict")
    assert (losses["cut"].split()[:2], losses["skew"]) == (["likely", str(lost)], f"up to {lost}")
    assert (verdicts["cut"], verdicts["skew"]) == ("invalid", "unknown")


def test_a_partition_that_cut_nothing_is_not_shown_as_survived(tmp_path):
    run = SimulatedRun().inject("partition", 5, 8, name="cut", **isolate("n1"))
    run.inject("partition", 15, 21, name="bridge", pairs=[["n2", "n3"], ["n3", "n2"]])
    run.ops[-1].value["evidence"]["exercised"] = False
    verdict = check(tmp_path, run.inject("clock", 15, 20, nodes=["n1"], name="strobe"), (5, 7), (15, 17))
    assert list_outages(verdict) == {"cut": near(2), "bridge": 0, "strobe": near(2)}
    assert list_cells(verdict, "verdict")["bridge"].startswith("not tested: no traffic")
    assert re.search(r"\n  not tested .*bridge at 15\.0 s", str(verdict))
    assert "degraded" not in str(verdict), "the failed requests are those of another row's outage"


def test_a_line_that_never_began_has_a_row(tmp_path):
    run = SimulatedRun().inject("kill", 5, 8, nodes=["n1"], name="crash")
    run.emit(30, "idle-line", line=2, fault="pause", name="freeze", says="line 2 (pause, freeze) waited in vain")
    verdict = check(tmp_path, run)
    assert list_cells(verdict, "verdict")["freeze"].startswith("not tested")
    assert str(verdict).count("waited in vain") == 1


def test_a_node_that_another_fault_keeps_away_does_not_delay_a_recovery(tmp_path):
    run = SimulatedRun().inject("pause", 3, 25, nodes=["n3"], name="freeze", rejoins={"n3": 26})
    run.inject("partition", 5, 8, name="cut", rejoins={"n1": 10, "n3": 26}, **isolate("n1"))
    assert list_cells(check(tmp_path, run), "recovered") == {"freeze": "1 s", "cut": "2 s"}


def test_a_long_schedule_fits_the_screen_with_its_worst_row(tmp_path):
    run = SimulatedRun(seconds=70)
    for number in range(60):
        run.inject("pause", 3 + number, 3.3 + number, nodes=[NODES[number % 3]], name=f"pause{number}")
    text = str(check(tmp_path, run, (60, 60.8), max_outage="300ms"))
    assert 35 < len(text.splitlines()) <= 50
    assert "pause57" in text and "more failures" in text


def test_all_stale_transactions_are_counted_under_their_faults(tmp_path):
    run = under_a_long_skew()
    times = [1.0, 1.5, *(6 + number / 4 for number in range(12))]  # more than are kept as examples
    for key, at in enumerate(times):
        run.add_call(at, at + 0.01, 3 * key, "txn", [["append", key, 1]], "n2")
        run.add_call(at + 0.11, at + 0.12, 3 * key + 1, "txn", [["r", key, None]], "n1", result=[["r", key, []]])
        run.add_call(at + 0.15, at + 0.16, 3 * key + 2, "txn", [["r", key, None]], "n2", result=[["r", key, [1]]])
    folder = run.store_as("list-append", tmp_path / "run", schedule="faults.toml", consistency="strict-serializable")
    verdict = sb.check(folder)
    counts = {"".join(row.names): sum(row.violations.values()) for row in verdict.results.availability}
    assert counts == {"": 2, "skew": 0, "cut": 12, "crash": 0}
    text = " ".join(str(verdict).split())
    assert re.search(r"2 of the 14 violations that were counted \(.*\) happened before the first fault", text)
    assert "a stale read on n1 missed a write that n2 had acknowledged 100 ms earlier" in text
    assert re.search(r"T\d \(process \d+ on n1, request #\d+ at \d\.\d+ s", text)
    assert "happened at 1.1 s, before any fault" in text


def assert_no_row_is_cleared(verdict):
    anomalies, verdicts = list_cells(verdict, "anomalies"), list_cells(verdict, "verdict")
    assert list(verdicts) == ["before the first fault", "skew", "cut", "crash"]
    assert "invalid" in verdicts.values()
    for name, cell in verdicts.items():
        assert anomalies[name].startswith("at least" if cell == "invalid" else "unknown")
        assert cell.startswith(("invalid", "unknown"))
    heading, *rows = list_cost_rows(verdict.results)
    assert all(row[heading.index("violations")].startswith(("at least", "unknown")) for row in rows)


def test_one_cycle_that_stands_for_stale_reads_in_all_rows_clears_none(tmp_path):
    run = under_a_long_skew()
    run.add_call(1, 1.01, 0, "txn", [["append", 0, 1]], "n2")
    for process, at in enumerate([2, 4, 6, 19, 25], 1):
        run.add_call(at, at + 0.01, process, "txn", [["r", 0, None]], "n1", result=[["r", 0, []]])
    run.add_call(28, 28.01, 9, "txn", [["r", 0, None]], "n2", result=[["r", 0, [1]]])
    verdict = sb.check(run.store_as("list-append", tmp_path / "run", schedule="faults.toml", consistency="strict-serializable"))
    assert verdict.results.counts == {"G-single-item-realtime": 1}
    assert_no_row_is_cleared(verdict)
    assert "such as --consistency serializable" in " ".join(str(verdict).split())


def test_one_key_that_is_stale_in_all_rows_clears_none(tmp_path):
    run = under_a_long_skew()
    run.add_call(0.5, 0.51, 0, "write", 1, "n2")
    for at in (tick / 5 for tick in range(5, 150)):
        run.add_call(at, at + 0.01, 0, "write", 2, "n2")
        run.add_call(at + 0.1, at + 0.11, 1, "read", None, "n1", result=1)
    verdict = sb.check(run.store_as("register", tmp_path / "run", schedule="faults.toml", consistency="linearizable"))
    assert verdict.results.counts["nonlinearizable"] == 1
    assert sum(row.stale_reads for row in verdict.results.availability) == 145
    verdicts = list_cells(verdict, "verdict")
    assert verdicts["before the first fault"] == "invalid" and "valid" not in verdicts.values()


def check_two_cuts(folder, stale_at):
    """Check a run of registers, in which one more key is written and read at each of these times, and all are read at the end."""
    run = SimulatedRun().inject("partition", 5, 8, name="first", **isolate("n1"))
    run.inject("partition", 11, 14, name="second", **isolate("n3")).inject("clock", 18, 20, nodes=["n2"], name="skew")
    times = [1.0, *stale_at]
    for key, at in enumerate(times):
        run.add_call(at, at + 0.01, 0, "write", {"key": key, "value": 1}, "n2")
        asked, seen = ({"key": key, "value": value} for value in (None, None if key else 1))
        run.add_call(at + 0.02, at + 0.03, 1, "read", asked, "n1" if at < 9 else "n3", result=seen)
        for process, node in enumerate(NODES, 2):
            run.add_call(33.1 + key / 50, 33.11 + key / 50, process, "read", asked, node, result={"key": key, "value": 1})
    return sb.check(run.store_as("register", folder / "run", schedule="faults.toml", consistency="linearizable"))


def test_all_stale_reads_of_registers_are_counted_and_marked_where_they_happened(tmp_path):
    stale_at = [*(5.5 + number / 10 for number in range(21)), *(11.5 + number / 4 for number in range(9))]  # more than the examples
    verdict = check_two_cuts(tmp_path, stale_at)
    assert list_cells(verdict, "anomalies") == {"first": "21 stale reads", "second": "9 stale reads", "skew": "no stale read"}
    assert list_cells(verdict, "verdict") == {"first": "invalid", "second": "invalid", "skew": "unknown"}
    heading, *rows = list_cost_rows(verdict.results)
    assert [row[heading.index("violations")] for row in rows] == ["21", "9", "-"]
    late = SimpleNamespace(at=np.full(10_000, 33.5))
    assert all(5.5 < _locate_anomaly(anomaly, late) < 14 for anomaly in verdict.results.anomalies)


def test_a_table_of_registers_has_no_column_of_lost_writes(tmp_path):
    verdict = check_two_cuts(tmp_path, [])
    assert verdict.results.at_end and "anomalies" in str(verdict) and "lost writes" not in str(verdict)


def test_the_cause_is_that_of_the_example_shown(tmp_path):
    run = under_a_long_skew()
    run.add_call(1, 1.01, 0, "txn", [["append", 0, 1]], "n2")  # a stale read, which is the earlier and lesser violation
    run.add_call(1.1, 1.11, 1, "txn", [["r", 0, None]], "n1", result=[["r", 0, []]])
    run.add_call(1.2, 1.21, 2, "txn", [["r", 0, None]], "n2", result=[["r", 0, [1]]])
    run.add_call(6, 6.01, 3, "txn", [["append", 1, 1]], "n1")
    run.add_call(6.1, 6.11, 4, "txn", [["r", 1, None]], "n3", result=[["r", 1, [1, 1]]])
    verdict = sb.check(run.store_as("list-append", tmp_path / "run", schedule="faults.toml", consistency="strict-serializable"))
    text = " ".join(str(verdict).split())
    assert re.search(r"happened on .*n3 at 6\.1 s, during cut \(n1 isolated\) and skew", text)
    assert re.search(r"when the example went wrong \(by 6\.1 s\): partition [^;]* \(cut, ", text)
    assert re.search(r"1 of the 2 violations .* happened before the first fault", text)


def test_the_refusals_of_followers_are_counted_apart(tmp_path):
    run = SimulatedRun().inject("kill", 5, 8, nodes=["n1"])
    for number, error in enumerate(["NotLeader: n1 leads"] * 7 + ["Definite: busy"] * 2):
        run.add_call(1, 1.1, 500 + number, "add", 9000 + number, "n2", "fail", error)
    assert "succeeded, 7 refused by followers)" in str(check(tmp_path, run))


def test_anomalies_that_leave_the_verdict_unknown_are_not_shown_as_none(tmp_path):
    verdict = check(tmp_path, under_a_long_skew())
    verdict.results.valid, verdict.results.counts = "unknown", {"G-single-item-realtime": 75}
    assert set(list_cells(verdict, "anomalies").values()) == {"unknown"}


def test_an_outage_s_upper_bound_is_not_above_the_gap_between_two_writes(tmp_path):
    verdict = check(tmp_path, under_a_long_skew(), (5, 9))
    (outage,) = [row.writes for row in verdict.results.availability if row.names == ["cut"]]
    outage.precision_s = outage.down_s  # as if nothing proved that it lasted
    bound = re.fullmatch(r"up to (.*) s", list_cells(verdict, "outage")["cut"])
    assert float(bound[1]) == near(4)


def test_anomalies_are_unknown_if_their_checker_has_no_verdict(tmp_path):
    run = under_a_long_skew()
    for at in range(1, 29):
        run.add_call(at, at + 0.01, 0, "txn", [["r", 0, None]], "n1", "fail", "Definite: busy")
    verdict = sb.check(run.store_as("list-append", tmp_path / "run", schedule="faults.toml"))
    assert verdict.results.checkers["list-append"]["valid"] == "unknown"
    assert set(list_cells(verdict, "anomalies").values()) == {"unknown"}


def test_anomalies_that_the_model_permits_are_not_shown_as_none(tmp_path):
    verdict = check(tmp_path, under_a_long_skew())
    assert set(list_cells(verdict, "anomalies").values()) == {"none"}
    verdict.results.counts = {"stale-read": 75}
    assert set(list_cells(verdict, "anomalies").values()) == {"none forbidden"}
