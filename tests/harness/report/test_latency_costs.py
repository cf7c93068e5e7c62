"""The latency and the failed requests of each fault, against simulated systems; and the table that shows them."""

from random import Random

import numpy as np
import pytest

import splitbrain as sb
from splitbrain.checkers.availability import Availability
from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.generators.simulate import simulate as simulate_generator
from splitbrain.harness.core.generators.spare_clients import SpareClients, count_spare_clients
from splitbrain.harness.report.fault_costs import format_cost_table
from splitbrain.harness.report.page.costs import build_cost_table
from splitbrain.harness.report.summary import format_summary
from testkit.checkers.histories_availability import HANG, LOSE, NODES, REFUSE, SimulatedRun, isolate, to_ns

START, END = 5, 20
SYSTEMS = {
    "slow": lambda at, node, rng: 0.52,
    "unevenly slow": lambda at, node, rng: rng.uniform(0.3, 0.7),
    "slow for a moment": lambda at, node, rng: 0.3 if 8 <= at < 9 else 0.01,
    "one slow node": lambda at, node, rng: 0.9 if node == "n1" else 0.01,
    "one stall": lambda at, node, rng: 9.51 - at if 8 <= at < 9.5 else 0.01,
    "many stalls": lambda at, node, rng: max(0.01, 0.41 - at % 2),
    "one node hangs": lambda at, node, rng: HANG if node == "n1" else 0.01,
    "all hang": lambda at, node, rng: HANG if 8 <= at < 12 else 0.01,
    "some refusals": lambda at, node, rng: REFUSE if rng.random() < 0.2 else 0.01,
}


def simulate(name, seed=1, **line):
    rng = Random(seed)
    run = SimulatedRun().inject("delay", START, END, nodes=["n1"], **line)
    return run.add_load(lambda at, node, *_: SYSTEMS[name](at, node, rng) if START <= at < END else None, rate=100, seed=seed)


def check(run, folder, **limits):
    return sb.check(run.store(folder / "run"), **limits).results


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("name", SYSTEMS)
def test_the_figures_are_those_of_clients_that_never_wait(tmp_path, name, seed):
    rng = Random(seed)
    fates = [SYSTEMS[name](rng.uniform(START, END), rng.choice(NODES), rng) for _ in range(20_000)]
    truth = np.quantile([2.0 if fate == HANG else fate for fate in fates if fate != REFUSE], [0.5, 0.99])
    (row,) = check(simulate(name, seed), tmp_path).availability
    assert row.failed_share == pytest.approx(np.mean([fate in (HANG, REFUSE) for fate in fates]), abs=0.03)
    assert [row.latency.median_s, row.latency.p99_s] == pytest.approx(truth, rel=0.1)
    assert (row.healthy_failed_share, row.latency.healthy_p99_s) == (0, 0.01)


@pytest.mark.slow
@pytest.mark.parametrize(("name", "down_s"), [("slow", 0), ("unevenly slow", 0), ("one stall", 1.5), ("many stalls", 0.4)])
def test_slow_answers_are_no_outage_but_a_stall_is(tmp_path, name, down_s):
    assert check(simulate(name), tmp_path).availability[0].writes.down_s == pytest.approx(down_s, abs=0.05)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "limits", "valid"),
    [
        ("slow", {"max_latency": "600ms"}, True),
        ("slow", {"max_latency": "400ms", "max_outage": 10}, False),
        ("one stall", {"max_latency": "400ms"}, False),
        ("one stall", {"max_latency": "400ms", "max_outage": 2}, True),
        ("all hang", {"max_latency": "400ms", "max_outage": 9}, True),
        ("one node hangs", {"max_latency": 1}, False),
        ("one node hangs", {"max_latency": 5}, "unknown"),
    ],
)
def test_the_latency_limit(tmp_path, name, limits, valid):
    results = check(simulate(name), tmp_path, **limits)
    assert (results.valid, results.broken, results.incomplete) == (valid, [] if valid else ["latency-too-high"], [])


def test_a_line_overrides_the_latency_limit(tmp_path):
    assert check(simulate("slow", max_latency_s=1), tmp_path, max_latency="50ms").valid is True


def test_a_fault_without_answers_does_not_pass_the_latency_limit(tmp_path):
    run = SimulatedRun().inject("kill", START, END, nodes=NODES).add_load(lambda at, *_: REFUSE if START <= at < END else None)
    assert check(run, tmp_path, max_latency=1).valid == "unknown"


def test_a_stall_of_the_harness_is_no_latency(tmp_path):
    assert check(simulate("one stall").emit(9.5, "stalled", since=to_ns(8)), tmp_path, max_latency="50ms").valid is True


@pytest.mark.parametrize(("limit", "valid"), [("400ms", False), ("600ms", True)])
def test_the_latency_limit_applies_to_a_plain_history(tmp_path, limit, valid):
    run = simulate("slow")
    run.store(tmp_path / "run")
    assert sb.check(run.ops, max_latency=limit).results.valid is valid


def test_a_rolling_restart_has_a_row_for_each_node(tmp_path):
    turns = {node: {"began_after_s": 5 * turn, "ended_after_s": 5 * turn + 5} for turn, node in enumerate(NODES)}
    run = SimulatedRun().inject("rolling", START, END, nodes=NODES, evidence={"nodes": turns})
    rows = check(run.add_load(lambda at, *_: LOSE if 9.5 <= at < 10 else REFUSE if 10 <= at < 13 else None), tmp_path).availability
    assert [(row.fault[:2], round(row.writes.down_s), bool(row.lost)) for row in rows] == [("n1", 0, 0), ("n2", 3, 1), ("n3", 0, 0)]


def test_every_row_of_an_episode_names_it_and_the_verdict_says_what_it_does(tmp_path):
    run = SimulatedRun().emit(2, "episode", name="longest-log", says="a deposed primary returns", T=1)
    for kind, start in [("pause", 3), ("clock", 3), ("slow_cpu", 3), ("kill", 12)]:
        run.inject(kind, start, start + 2, nodes=["n2"], episode="longest-log")
    verdict = sb.check(run.add_load(lambda at, *_: REFUSE if 3 <= at < 5 else None).store(tmp_path / "run"))
    assert ["longest-log" in row.fault for row in verdict.results.availability] == [True, True]
    assert "a deposed primary returns" in str(verdict) and "a deposed primary returns" in build_cost_table(verdict.results).steps[0]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("primaries", "target", "has_remark"),
    [([], "primary-or-one", True), ([], "primary-or-one of others of lag", True), (["n2"], "primary-or-one", False), ([], "one", False)],
)
def test_an_episode_says_if_a_random_node_stood_in_for_the_primary(tmp_path, primaries, target, has_remark):
    says = "the primary is paused"
    run = SimulatedRun().emit(0, "primary-changed", primaries=primaries).emit(2, "episode", name="freeze", says=says, T=1)
    run.inject("pause", 3, 5, nodes=["n2"], episode="freeze", target=target)
    [row] = sb.check(run.add_load(lambda *_: None).store(tmp_path / "run")).results.availability
    assert row.says.startswith(says) and (row.says != says) is has_remark


def test_one_fault_for_the_primary_is_enough_for_that_remark(tmp_path):
    says = "the primary is paused on slow links"
    run = (
        SimulatedRun().emit(2, "episode", name="freeze", says=says, T=1).inject("delay", 3, 6, nodes=NODES, episode="freeze", target="all")
    )
    run.inject("pause", 3.5, 5, nodes=["n2"], episode="freeze", target="primary-or-one")
    rows = sb.check(run.add_load(lambda *_: None).store(tmp_path / "run")).results.availability
    assert rows and all(row.says.startswith(says) and row.says != says for row in rows)


def simulate_application():
    """The database is down from 5 to 11 s, and the application until 15 s."""
    run = SimulatedRun().inject("partition", 5, 12, rejoins={"n1": 14}, **isolate("n1")).inject("delay", 20, 25, nodes=["n2"])
    starts = np.arange(0, 30, 0.25).tolist()
    probes = [[to_ns(at), to_ns(at + (2 if 5 <= at < 11 else 0.7 if 20 <= at < 25 else 0.01)), not 5 <= at < 11] for at in starts]
    run.emit(0, "nodes", nodes=NODES, serving=NODES)
    run.emit(0, "behind", application="api", database="PostgreSQL", nodes=NODES).emit(30, "database-probed", probes=probes)
    return run.add_load(lambda at, *_: REFUSE if 5 <= at < 15 else 0.7 if 20 <= at < 25 else None)


def test_the_application_and_the_database_have_a_column_each(tmp_path):
    results = check(simulate_application(), tmp_path)
    assert [(round(row.writes.down_s), round(row.database.down_s)) for row in results.availability] == [(10, 6), (0, 0)]
    assert {"api down", "database down", "failed", "p99 latency"} <= set(build_cost_table(results).heading)


@pytest.mark.parametrize("width", [60, 80, 120])
def test_the_table_fits_the_terminal_and_cuts_no_name(tmp_path, width):
    results = check(simulate_application(), tmp_path)
    name = results.availability[0].fault = "etcd-zone-a, balancer-zone-a isolated + etcd-zone-a, balancer-zone-a killed"
    for most in (3, None):
        lines = format_cost_table(results, most, width - 2)
        assert max(map(len, lines)) <= width - 2
        assert name in " ".join(lines) and "700 ms" in " ".join(lines)
    assert {f"  {line}" for line in lines} <= set(format_summary(results, width))


@pytest.mark.slow
@pytest.mark.parametrize("timeout_s", [2, 10])
@pytest.mark.parametrize("down_s", [0.6, 4.2, 11])
def test_spare_clients_see_the_end_of_an_outage_in_which_requests_hang(tmp_path, down_s, timeout_s):
    def complete(op):
        hangs = to_ns(START) <= op.time < to_ns(START + down_s)
        return sb.Op(-1, op.time + to_ns(timeout_s if hangs else 0.01), op.process, "info" if hangs else "ok", op.f, op.value, node=op.node)

    load = gen.time_limit(30, gen.clients(gen.stagger(0.02, gen.repeat({"f": "add", "value": 1, "node": "n1"}))))
    run = SimulatedRun().inject("pause", START, END, nodes=["n2"])
    run.ops += simulate_generator(SpareClients(load, timeout_s), complete, clients=2 + count_spare_clients(timeout_s))
    outage = check(run, tmp_path).availability[-1].writes
    assert abs(outage.down_s - down_s) <= outage.precision_s < 0.5


@pytest.mark.costly
@pytest.mark.parametrize("fate", [12.0, HANG])
def test_requests_that_wait_until_the_load_has_ended_count(tmp_path, fate):
    run = SimulatedRun().inject("delay", START, 28, nodes=["n1"])
    run.add_load(lambda at, *_: fate if at >= 20 else None, rate=200, timeout_s=12.0)
    assert check(run, tmp_path, max_latency="500ms").valid is False


@pytest.mark.parametrize(("start", "end", "valid"), [(8, 9, True), (18, 19, "unknown")])
def test_a_higher_latency_limit_covers_only_the_time_of_its_own_fault(tmp_path, start, end, valid):
    run = simulate("slow for a moment", max_latency_s=0.1).inject("slow_cpu", start, end, nodes=["n2"], max_latency_s=2)
    assert check(run, tmp_path).valid == valid


def test_refusals_between_slow_answers_are_an_outage(tmp_path):
    run = SimulatedRun().inject("delay", START, END, nodes=["n1"])
    run.add_load(lambda at, *_: REFUSE if 10 <= at < 12 else 1.0 if START <= at < END else None)
    assert check(run, tmp_path).availability[0].writes.down_s > 1.5


def test_slowness_on_an_overloaded_machine_is_no_violation(tmp_path):
    run = simulate("slow").emit(END, "overloaded", since=to_ns(START), lacks="CPU")
    assert check(run, tmp_path, max_latency="50ms").valid == "unknown"


def stall_then_crawl(at, *_):
    """Nothing is answered from 8 to 13 s, and then answers take 1.8 s."""
    return 13.01 - at if 8 <= at < 13 else 1.8 if 13 <= at < 24 else None


@pytest.mark.parametrize(("promised_s", "valid"), [(3, "unknown"), (8, True)])
def test_a_long_wait_between_slow_answers_does_not_keep_a_promise(promised_s, valid):
    run = SimulatedRun(promised_s=promised_s).inject("kill", START, END, nodes=["n1"]).add_load(stall_then_crawl)
    assert Availability().check(*run.finish()).valid == valid


@pytest.mark.parametrize(("limit_s", "valid"), [(3, "unknown"), (8, True)])
def test_a_long_wait_between_slow_reads_does_not_keep_a_limit(limit_s, valid):
    run = SimulatedRun().inject("delay", START, END, nodes=["n1"]).add_load(lambda *_: None)
    at = 0.0
    while at < run.seconds:
        end = at + (stall_then_crawl(at) or 0.05)
        run.add_call(at, end, 1000, "read", [], "n1", "ok", None)
        at = end + 0.01
    history, context = run.finish()
    context.max_outage = str(limit_s)
    assert Availability().check(history, context).valid == valid


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(1, 7))
@pytest.mark.parametrize(("share", "is_invalid"), [(0.003, False), (0.05, True)])
def test_rare_slow_requests_do_not_break_a_latency_limit(tmp_path, share, is_invalid, seed):
    rng = Random(seed)
    run = SimulatedRun().inject("delay", START, END, nodes=["n1"])
    run.add_load(lambda at, *_: 1.0 if START <= at < END and rng.random() < share else None, rate=200, seed=seed)
    assert (check(run, tmp_path, max_latency="100ms").valid is False) == is_invalid
