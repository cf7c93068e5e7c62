"""The schedule search: feature extraction, mutation of schedules, and resuming a search."""

import json
import time
from pathlib import Path
from random import Random

import pytest
import tomli_w

from splitbrain.harness.cli.commands import search_command
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.core.util.log_templates import make_log_template
from splitbrain.harness.experiments import shrink_run
from splitbrain.harness.experiments.batch import ChildResult
from splitbrain.harness.experiments.result_rows import add_row
from splitbrain.harness.experiments.search import loop
from splitbrain.harness.experiments.search.availability import extract_availability_features
from splitbrain.harness.experiments.search.behaviour import bucket_count, extract_features
from splitbrain.harness.experiments.search.corpus import Corpus, SearchRun
from splitbrain.harness.experiments.search.mutation import MAX_FAULTS, mutate_schedule
from splitbrain.harness.history.read import read_history
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import Plan, read_plan
from splitbrain.harness.store.toml_file import load_toml
from splitbrain.nemeses.schedule.schedule_file import ScheduleContext, read_schedule
from testkit.harness.stored_runs import S, write_stored_run
from testkit.simulation.running import write_system
from testkit.simulation.series import run_series
from testkit.simulation.stores import Store
from tests.harness.runs import find_only_run

NODES = ["n1", "n2", "n3"]
PARTITION = {
    "at": "1902ms",
    "fault": "partition",
    "target": ["n1"],
    "shape": "custom",
    "pairs": [["n1", "n2"], ["n2", "n1"]],
    "for": "2364ms",
}
KILL = {"at": "9.1s", "fault": "kill", "target": ["n2"], "for": "1.5s"}


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("1:M 22 Dec 2026 12:09:07.963 * Replica 198.19.9.13:6379 asks", "7:M 3 Jan 2027 01:00:00.001 * Replica 10.0.0.2:7000 asks"),
        ("raft: a1b2c3d4e5 became leader at term 7", "raft: 99aabbccdd became leader at term 12"),
        ('took 1.5ms to write "k1"', 'took 230µs to write "k2"'),
        ('{"ts":"2026-01-01T00:00:01Z","msg":"lost leader","term":3}', '{"ts":"2027-02-03T04:05:06Z","msg":"lost leader","term":9}'),
    ],
)
def test_lines_that_differ_in_numbers_and_names_share_a_template(one, other):
    assert make_log_template(one) != one and len(make_log_template(one)) > 5
    assert make_log_template(one) == make_log_template(other)


def test_template_keeps_the_words_of_a_line():
    assert make_log_template("n1 became leader") == "# became leader" != make_log_template("n1 became follower")
    assert make_log_template('{"level":"info","msg":"elected leader"}') != make_log_template('{"level":"info","msg":"lost leader"}')
    assert (
        make_log_template('level=info msg="elected leader"') != make_log_template('level=info msg="lost leader"')
        and make_log_template("{no json") == "{no json"
    )
    assert [bucket_count(count) for count in (0, 1, 3, 4, 17)] == ["0", "1+", "1+", "4+", "16+"]


def test_runs_that_behave_alike_have_equal_features(tmp_path):
    def of(name, lines):
        folder = write_stored_run(tmp_path / name, 500)
        (folder / "logs" / "n1").mkdir(parents=True, exist_ok=True)
        (folder / "logs" / "n1" / "service.log").write_text("".join(f"00:00:0{at}.000 {line}\n" for at, line in enumerate(lines, 2)))
        return extract_features(folder, read_history(folder / "history.jsonl"), read_events(folder / "events.jsonl"))

    first = of("a", ["became leader at term 2", "lost 3 peers"])
    assert first == of("b", ["became leader at term 9", "lost 2 peers"])
    assert any("lost # peers > became" in feature for feature in of("c", ["lost 3 peers", "became leader at term 2"]) - first)


@pytest.mark.slow
def test_every_mutant_is_a_valid_schedule(tmp_path):
    faults = {name: find("faults", name)() for name in list_registered("faults")}
    frame, rng, lines, seen = ScheduleContext(faults, 2.0, 15.0, NODES), Random(1), [PARTITION, KILL], set()
    for _ in range(300):
        made = mutate_schedule(lines, [[KILL], [PARTITION]], NODES, 15.0, rng)
        lines = made.lines or [PARTITION]
        path = tmp_path / "schedule.toml"
        path.write_text(tomli_w.dumps({"line": [dict(line) for line in lines]}))
        assert len(read_schedule(path, frame)) <= MAX_FAULTS
        seen.add(made.how.split(", ")[0].split()[-1])
    assert len(seen) > 6
    assert mutate_schedule([PARTITION, KILL], [], NODES, 15.0, Random(7)) == mutate_schedule([PARTITION, KILL], [], NODES, 15.0, Random(7))


def test_startup_lines_and_order_within_a_burst_are_not_features(tmp_path):
    def of(name, n1, n2):
        folder = write_stored_run(tmp_path / name, 50)
        for node, lines in (("n1", n1), ("n2", n2)):
            (folder / "logs" / node).mkdir(exist_ok=True)
            (folder / "logs" / node / "service.log").write_text("".join(f"00:00:{line}\n" for line in lines))
        return extract_features(folder, read_history(folder / "history.jsonl"), read_events(folder / "events.jsonl"))

    first = of("a", ["00.500 starts slowly", "03.000 cut", "03.010 votes"], ["03.020 leads"])
    assert first == of("b", ["03.000 cut", "03.020 votes"], ["03.010 leads"])
    assert "order cut > leads: other node" in of("c", ["03.000 cut", "03.010 votes"], ["05.000 leads"]) - first


def test_order_of_outages_is_a_feature_but_node_names_are_not(tmp_path):
    def of(**away):
        ops = [
            {"time": tenth * S // 10, "process": at, "type": type_, "f": "read", "value": None, "node": node}
            for tenth in range(90)
            for at, node in enumerate(NODES)
            for type_ in ("invoke", "fail" if away.get(node, (0, 0))[0] <= tenth / 10 < away.get(node, (0, 0))[1] else "ok")
        ]
        (tmp_path / "history.jsonl").write_text("".join(json.dumps(op) + "\n" for op in ops))
        return set(extract_availability_features(read_history(tmp_path / "history.jsonl"), 0, 9 * S))

    assert of() == set() == of(n1=(2, 2.3))
    assert of(n1=(2, 4)) == of(n3=(1, 6)) == {"service ++ ++ +-", "service ++ ++ -+", "service +++ +++ +-+"}
    apart, meeting, inside = of(n1=(1, 3), n2=(5, 7)), of(n1=(1, 3), n2=(3, 7)), of(n1=(1, 7), n2=(3, 5))
    assert meeting - apart - inside and inside - apart - meeting


def test_mutation_moves_a_fault_among_nodes_of_the_same_role():
    roles, rng = {"db-a": "db", "db-b": "db", "proxy": "proxy"}, Random(1)
    flip = {"at": "1s", "fault": "bit_flip", "target": ["db-a"], "exact": {"db-a": ["an act"]}}
    lines = [line for _ in range(200) for line in mutate_schedule([flip], [], roles, 15.0, rng).lines]
    assert {(*line["target"], *line["exact"]) for line in lines} == {("db-a", "db-a"), ("db-b", "db-b")}
    kills = [line["target"] for _ in range(200) for line in mutate_schedule([{**KILL, "target": ["db-a"]}], [], roles, 15.0, rng).lines]
    assert sorted(roles) in kills and "primary-or-one" in kills


class FakeRuns:
    """A stand-in for real runs, without a cluster. If `finds`, a kill loses a write."""

    def __init__(self, finds):
        self.finds, self.plans = finds, []

    def __call__(self, plan, html=False, confirmed=False):
        self.plans.append(plan)
        folder = write_stored_run(Path(plan.store) / f"run-{len(self.plans)}-{plan.seed}", 20)
        lines = load_toml(Path(plan.schedule))["line"] if plan.schedule else [PARTITION, KILL]
        (folder / "schedule.toml").write_text(tomli_w.dumps({"line": lines}))
        broken = ["lost-write"] if self.finds and any(line["fault"] == "kill" for line in lines) else []
        results = {"schema": 1, "path": str(folder), "valid": not broken, "broken": broken, "counts": dict.fromkeys(broken, 1)}
        (folder / "results.json").write_text(json.dumps({**results, "seed": plan.seed}))
        return ChildResult(len(broken), results, "")


def run_search(tmp_path, monkeypatch, runs, for_, stop=False):
    monkeypatch.setattr(loop, "run_in_subprocess", runs)
    monkeypatch.setattr(shrink_run, "run_in_subprocess", runs)
    monkeypatch.setattr(search_command, "_build_plan", lambda *given: Plan("quorum_store", time_limit=15.0, store=str(tmp_path)))
    return search_command.search_command({}, search_command.SearchOptions(for_, 1, "", False, True, stop))


@pytest.mark.timing
@pytest.mark.slow
def test_with_nothing_to_shrink_all_the_time_is_searched(tmp_path, monkeypatch):
    begun = time.monotonic()
    assert run_search(tmp_path, monkeypatch, FakeRuns(finds=False), "1s") == 0
    assert time.monotonic() - begun >= 1


def test_printed_command_repeats_the_shrunk_case(tmp_path, monkeypatch, capsys):
    runs = FakeRuns(finds=True)
    assert run_search(tmp_path, monkeypatch, runs, "1h", stop=True) == 1
    said = capsys.readouterr().out
    assert "lost-write in 1 of 1 run" in said and "faults  kill of n2 at 1.0 s for 0.2 s\n  occurs  in 5 of 5 runs\n" in said
    again = read_plan(Path(said.rpartition("splitbrain run ")[2].strip()))
    assert (again.time_limit, again.rate, again.concurrency) == (runs.plans[-1].time_limit, 25, runs.plans[-1].concurrency)
    assert again.time_limit < 5 and not again.nemesis and len(load_toml(Path(again.schedule))["line"]) == 1


@pytest.mark.costly
def test_a_run_that_outlived_its_search_is_kept_once(tmp_path, monkeypatch):
    folder = tmp_path / "search-quorum_store"
    FakeRuns(finds=True)(Plan("quorum_store", seed=7, store=str(folder / "runs")))
    for _ in range(2):
        assert run_search(tmp_path, monkeypatch, FakeRuns(finds=True), "1h", stop=True) == 1
    assert [(run.number, run.how, run.broken) for run in Corpus(folder / "runs.jsonl").runs] == [
        (7, "left by an earlier search", ["lost-write"])
    ]


def test_two_searches_do_not_share_a_folder(tmp_path):
    (tmp_path / "plan.toml").touch()
    with (
        search_command._lock_folder(tmp_path),
        pytest.raises(UsageError, match="another search is running in"),
        search_command._lock_folder(tmp_path),
    ):
        pass


def test_an_error_in_one_job_ends_the_others(tmp_path, monkeypatch):
    runs = FakeRuns(finds=False)

    def run(plan, html, confirmed):
        if plan.seed == 3:
            raise SetupError("the disk is full", way_out="free some space")
        return runs(plan)

    monkeypatch.setattr(loop, "run_in_subprocess", run)
    with pytest.raises(SetupError, match="disk is full"):
        loop.SearchLoop(loop.SearchSettings(Plan("x"), tmp_path, 2), lambda *_: None).run(time.monotonic() + 3600)


def make_search_run(number, features, new, parent=0):
    return SearchRun(number, parent, "drawn", [dict(KILL)], number, features, new, float(number), True)


def test_corpus_resumes_from_its_file_and_prefers_rare_features(tmp_path):
    path = tmp_path / "runs.jsonl"
    for number in range(1, 9):
        add_row(path, make_search_run(number, ["usual"], int(number == 1)))
    add_row(path, make_search_run(9, ["usual", "odd", "odder"], 2))
    path.write_bytes(path.read_bytes() + b'{"number": 10, "par')  # killed meanwhile
    book = Corpus(path)
    assert len(book.runs) == 9 and book.find_new(["odd", "never"]) == ["never"]
    rng = Random(1)
    chosen = [book.choose_parent(rng).number for _ in range(200)]
    assert set(chosen) == {1, 9} and chosen.count(9) > 150
    assert 0.1 < book.novelty_rate < 0.3


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.timing
def test_a_search_finds_a_loss_and_continues(tmp_path):
    system, store = write_system(tmp_path, Store(waits_for_replicas=False, steps_down=False)), tmp_path / "store"
    search = ["search", *system, "--nemesis", "partition", "--time-limit", 8, "--name", "lossy", "--store", store]
    done = run_series(*search, "--rate", 20, "--for", "3s", jobs=2)
    assert done.exit_code == 1 and "lost-write in" in done.stdout, done
    rows = (store / "search-lossy" / "runs.jsonl").read_text().count("\n")
    assert rows >= 2 and find_only_run(store).name == "search-lossy"
    (kept,) = (store / "search-lossy" / "runs").glob("2*")
    assert (kept / "report.md").is_file() and not (kept / "report.html").exists()
    again = run_series(*search, "--rate", 20, "--for", "1s", "--no-shrink")
    assert f"resuming after {rows} runs" in again.stdout
    other = run_series(*search, "--rate", 30)
    assert other.exit_code == 254 and "holds a search with different settings: rate is 20" in other.stderr
