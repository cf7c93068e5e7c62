"""What a row says about two primaries, stale reads and differing replicas is true, and fails it only where it should."""

import asyncio
import itertools
import json
from random import Random

import pytest
from msgspec.structs import replace

import splitbrain as sb
from splitbrain.harness.check.explanations.row_anomalies import DEPOSED_READS, LAGGING_READS, NEVER_DEMOTED
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.util import clock
from splitbrain.harness.run.load import observers, row_deadline
from splitbrain.harness.run.load.row_deadline import STEP_DOWN_S
from splitbrain.harness.store.events import read_events
from testkit.simulation import replication
from testkit.simulation.clock import VirtualClock
from testkit.simulation.comparison import compare_rivals, compare_staleness, list_mismatches
from testkit.simulation.random_runs import draw_store
from testkit.simulation.running import assess
from testkit.simulation.stores import COPY_LAG_S, Store
from tests.ci.sampling import list_seeds

STUBBORN = Store(steps_down=False)  # its isolated primary keeps the role, but can acknowledge nothing
SPLIT = Store(steps_down=False, waits_for_replicas=False)  # its isolated primary goes on acknowledging writes
LAGGING = Store(waits_for_replicas=False)
CURRENT_READS = ("--consistency", "linearizable", "-w", "readers=false")  # as for the built-in databases, whose load does not read
CI_SEEDS, SLOW_SEEDS = (8, 0, 5), range(12, 60)


def play_row(folder, store, failure, *words):
    assessment = assess(folder, store, "--nemesis", f"assess,{failure}", *words)
    return assessment, assessment.get_part(failure)


@pytest.mark.costly
@pytest.mark.parametrize("shards", [pytest.param(1, marks=pytest.mark.costly), 2])
def test_primaries_that_remain_fail_the_row(tmp_path, monkeypatch, shards):
    monkeypatch.setattr(replication, "NEWS_LAG_S", 1000.0)
    assessment, part = play_row(tmp_path, Store(steps_down=False, shards=shards), "primary-isolation", "--rate", "10")
    (anomaly,) = [anomaly for anomaly in part.results.anomalies if anomaly.type == "two-primaries"]
    lasting = [claim for claim in part.truth.claims if claim.to_s is None]
    rivals = [claim.node for claim in lasting if sum(other.shard == claim.shard for other in lasting) > 1]
    assert anomaly.witness["nodes"] == sorted(rivals)
    assert anomaly.witness["waited_s"] >= STEP_DOWN_S
    assert "two-primaries" in [finding.type for finding in assessment.rows["primary-isolation"].findings]
    assert NEVER_DEMOTED in part.results.fixes
    assert "two-primaries" in sb.check(part.folder).results.broken


@pytest.mark.costly
@pytest.mark.parametrize("words", [(), ("--final-wait", "31")], ids=["default", "the user's wait"])
def test_the_wait_for_replicas_ends_with_the_time_to_step_down(tmp_path, monkeypatch, words):
    monkeypatch.setattr(replication, "NEWS_LAG_S", 1000.0)
    _, part = play_row(tmp_path, STUBBORN, "primary-isolation", "--rate", "10", "-o", "T=7", *words)
    (anomaly,) = [anomaly for anomaly in part.results.anomalies if anomaly.type == "two-primaries"]
    assert anomaly.witness["waited_s"] >= STEP_DOWN_S
    assert (anomaly.witness["waited_s"] < STEP_DOWN_S + 3) == (not words)


@pytest.mark.costly
@pytest.mark.parametrize(("failover_s", "deadline_s"), [(19, STEP_DOWN_S), (40, 80)])
def test_a_slow_system_with_two_primaries_has_one_deadline(tmp_path, monkeypatch, failover_s, deadline_s):
    monkeypatch.setattr(replication, "NEWS_LAG_S", 1000.0)
    _, part = play_row(tmp_path, SPLIT, "primary-isolation", "--rate", "10", "-o", f"T={failover_s}")
    (anomaly,) = [anomaly for anomaly in part.results.anomalies if anomaly.type == "two-primaries"]
    assert deadline_s <= anomaly.witness["waited_s"] < deadline_s + 5
    assert "lost-write" in part.results.broken


@pytest.mark.costly
@pytest.mark.parametrize(
    ("step_down_s", "shards", "slowdown", "words", "is_found"),
    [
        pytest.param(50, 1, 1, (), False, id="in time"),
        pytest.param(90, 1, 1, (), True, id="too late"),
        pytest.param(90, 1, 2, (), False, id="on a busy machine"),
        pytest.param(90, 2, 1, (), False, id="with shards"),
        pytest.param(90, 1, 1, ("--final-wait", "100"), False, id="with the user's wait"),
    ],
)
def test_a_slow_system_may_step_down_late_only_where_its_waits_go_on(tmp_path, monkeypatch, step_down_s, shards, slowdown, words, is_found):
    monkeypatch.setattr(replication, "NEWS_LAG_S", step_down_s)
    monkeypatch.setattr(row_deadline, "scale_wait", lambda _events, _start_ns, limit_s: slowdown * limit_s)
    _, part = play_row(tmp_path, Store(steps_down=False, shards=shards), "primary-isolation", "--rate", "10", "-o", "T=19", *words)
    assert part.results.several_primaries
    assert ("two-primaries" in part.results.counts) == is_found


@pytest.mark.costly
@pytest.mark.parametrize(("words", "is_found"), [((), True), (("--final-wait", "90"), False)])
def test_a_longer_final_wait_allows_a_later_step_down(tmp_path, monkeypatch, words, is_found):
    monkeypatch.setattr(replication, "NEWS_LAG_S", 80.0)
    _, part = play_row(tmp_path, STUBBORN, "primary-isolation", "--rate", "10", "-o", "T=7", *words)
    assert ("two-primaries" in part.results.counts) == is_found


@pytest.mark.costly
def test_a_primary_that_steps_down_late_is_only_a_figure(tmp_path, monkeypatch):
    monkeypatch.setattr(replication, "NEWS_LAG_S", STEP_DOWN_S - 5)
    _, part = play_row(tmp_path, STUBBORN, "primary-isolation", "--final-wait", "1", "--rate", "10")
    (period,) = part.results.several_primaries
    assert period.to_s - period.from_s > STEP_DOWN_S - 5
    assert "two-primaries" not in part.results.counts


@pytest.mark.parametrize("seed", [*list_seeds(CI_SEEDS, quick=1), *(pytest.param(seed, marks=pytest.mark.slow) for seed in SLOW_SEEDS)])
def test_staleness_and_two_primaries_are_true(tmp_path, seed):
    rng = Random(seed)
    store = draw_store(rng)
    failures = ["primary-kill", "primary-isolation", "primary-isolation"]
    if store.nodes > 1 and store.fails_over:
        failures.append("primary-freeze")
    failure = rng.choice(failures)
    part = assess(tmp_path, store, "--nemesis", f"assess,{failure}", seed=seed).get_part(failure)
    assert part.results.staleness.reads > 0
    assert list_mismatches(part) == []


@pytest.fixture(scope="module")
def split(tmp_path_factory):
    return play_row(tmp_path_factory.mktemp("split"), SPLIT, "primary-isolation")


@pytest.mark.costly
def test_a_split_brain_is_in_the_table_and_in_the_results(split):
    assessment, part = split
    (row,) = json.loads((assessment.folder / "results.json").read_text())["assessment"]
    assert list_mismatches(part) == []
    assert (row["stale_reads"], row["stale_s"]) == (part.results.staleness.stale, part.results.staleness.max_s)
    figures = f"two primaries for {row['two_primaries_s']:.1f} s; reads were up to {row['stale_s']:.1f} s stale"
    assert "two primaries" in assessment.printed and figures in " ".join((assessment.folder / "report.md").read_text().split())
    assert [finding["type"] for finding in row["findings"]] == ["lost-write"]
    assert "no read under load" not in (part.folder / "report.md").read_text()
    assert sb.check(part.folder).results.staleness == part.results.staleness


def test_lost_writes_are_no_staleness(split):
    _, part = split
    (period,) = part.results.several_primaries
    assert part.results.staleness.max_s == pytest.approx(period.to_s - period.from_s, abs=0.7)
    assert min(write.acknowledged_s for write in part.truth.lost) < period.from_s - 1, "these would be older"


@pytest.mark.parametrize("change", [{"max_s": 9.0}, {"max_s": 1.0}, {"stale": 10**6}, {"reads": 10**6}])
def test_a_wrong_staleness_is_noticed(split, change):
    _, part = split
    results = replace(part.results, staleness=replace(part.results.staleness, **change))
    assert list(compare_staleness(part._replace(results=results), part.truth))


def test_two_primaries_that_go_unreported_are_noticed(split):
    _, part = split
    assert list(compare_rivals(part._replace(results=replace(part.results, several_primaries=[])), part.truth))


@pytest.mark.costly
def test_stale_reads_fail_a_row_only_on_demand(tmp_path):
    assessment, part = play_row(tmp_path, STUBBORN, "primary-isolation")
    assert (assessment.exit_code, part.results.fixes) == (0, [])
    assert part.results.staleness.max_s > 3
    assert sb.check(part.folder, consistency="sequential").results.valid is True
    assert sb.check(part.folder, consistency="linearizable").results.broken == ["stale-read"]


@pytest.mark.costly
def test_a_broken_promise_has_its_cause_and_can_be_accepted(tmp_path, monkeypatch):
    monkeypatch.setattr(observers, "promises_current_reads", lambda *_: True)
    assessment, part = play_row(tmp_path / "first", STUBBORN, "primary-isolation")
    (finding,) = assessment.rows["primary-isolation"].findings
    assert (assessment.exit_code, finding.type, part.results.fixes) == (1, "stale-read", [DEPOSED_READS])
    (tmp_path / "accepted.toml").write_text(f'accept."{finding.name}" = "only a cache"')
    accepted, _ = play_row(tmp_path / "second", STUBBORN, "primary-isolation", "--accept", str(tmp_path / "accepted.toml"))
    assert accepted.exit_code == 0


@pytest.mark.costly
def test_a_lagging_replica_breaks_the_model_that_the_user_gives(tmp_path):
    assessment, part = play_row(tmp_path, LAGGING, "replica-restart", *CURRENT_READS)
    assert (assessment.exit_code, part.results.broken, part.results.fixes) == (1, ["stale-read"], [LAGGING_READS])
    assert part.results.staleness.max_s == pytest.approx(COPY_LAG_S, abs=0.1)


@pytest.mark.costly
def test_the_reads_of_the_load_are_measured_too(tmp_path):
    _, part = play_row(tmp_path, STUBBORN, "primary-isolation", "--consistency", "linearizable")
    assert not list_side_reads(part.folder)
    assert part.results.broken == ["stale-read"]
    assert part.results.staleness.max_s > 3
    assert list(compare_staleness(part, part.truth)) == []


def list_side_reads(folder):
    return [event for event in read_events(folder / "events.jsonl").for_users() if event["event"] == "side-read"]


class OrderedTimer(asyncio.TimerHandle):
    """Timers of one moment fire in the order of their creation. Otherwise any further timer would shuffle the clients."""

    numbers = itertools.count()

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.number = next(self.numbers)

    def __lt__(self, other):
        return (self.when(), self.number) < (other.when(), other.number)


@pytest.mark.costly
def test_the_reads_change_no_other_figure(tmp_path, monkeypatch):
    monkeypatch.setattr(asyncio.events, "TimerHandle", OrderedTimer)
    _, with_reads = play_row(tmp_path / "with", LAGGING, "primary-isolation")
    monkeypatch.setattr(observers, "needs_side_readers", lambda *_: False)
    _, without = play_row(tmp_path / "without", LAGGING, "primary-isolation")
    assert with_reads.truth.lost and with_reads.truth.outages
    assert (with_reads.results.staleness.reads > 0, without.results.staleness) == (True, None)
    assert with_reads.results.availability == without.results.availability


def test_the_stored_reads_grow_only_with_the_writes(split):
    _, part = split
    stored = sum(len(read.get("gained", ())) + len(read.get("dropped", ())) for read in list_side_reads(part.folder))
    assert 0 < stored <= 2 * SPLIT.nodes * part.truth.acknowledged


@pytest.mark.costly
@pytest.mark.parametrize(
    ("style", "has_reads"), [pytest.param("row", True, marks=pytest.mark.costly), ("", False)], ids=["this release", "an earlier release"]
)
def test_a_stored_row_replays_as_it_was_played(split, tmp_path, style, has_reads):
    _, part = split
    plan = tmp_path / "plan.toml"
    plan.write_text((part.folder / "plan.toml").read_text().replace('load_style = "row"', f'load_style = "{style}"'))
    with clock.use(VirtualClock()):
        main(["run", str(plan), "--store", str(tmp_path / "store"), "--no-html"])
    results = sb.check(tmp_path / "store" / "latest").results
    assert results.broken == ["lost-write"]
    assert (results.staleness is not None, "two-primaries" in results.checkers) == (has_reads, has_reads)
