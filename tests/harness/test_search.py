"""The schedule search: feature extraction, mutation of schedules, and resuming a search."""

import json
import time
from pathlib import Path
from random import Random

import pytest
import tomli_w

from splitbrain.harness.cli import search_command
from splitbrain.harness.errors import SetupError, UsageError
from splitbrain.harness.experiments import shrink_run
from splitbrain.harness.experiments.batch import Ended
from splitbrain.harness.experiments.figure_rows import add_row
from splitbrain.harness.history.read import read_history
from splitbrain.harness.registry import find, names
from splitbrain.harness.search import searching
from splitbrain.harness.search.behaviour import about, features, shape
from splitbrain.harness.search.book import Book, Tried
from splitbrain.harness.search.service import courses
from splitbrain.harness.search.variation import MOST_FAULTS, varied
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import Plan, read_plan
from splitbrain.harness.store.toml_file import load_toml
from splitbrain.nemeses.schedule.lines import Frame, read_schedule
from testkit.harness.stored_runs import S, stored
from tests.harness.runs import folder_of, splitbrain

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

NODES = ["n1", "n2", "n3"]
CUT = {"at": "1902ms", "fault": "partition", "target": ["n1"], "shape": "custom", "pairs": [["n1", "n2"], ["n2", "n1"]], "for": "2364ms"}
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
def test_lines_that_differ_in_numbers_and_names_have_one_shape(one, other):
    assert shape(one) != one and len(shape(one)) > 5
    assert shape(one) == shape(other)


def test_a_line_keeps_its_words():
    assert shape("n1 became leader") == "# became leader" != shape("n1 became follower")
    assert shape('{"level":"info","msg":"elected leader"}') != shape('{"level":"info","msg":"lost leader"}')
    assert shape('level=info msg="elected leader"') != shape('level=info msg="lost leader"') and shape("{no json") == "{no json"
    assert [about(count) for count in (0, 1, 3, 4, 17)] == ["0", "1+", "1+", "4+", "16+"]


def test_runs_that_behave_alike_have_equal_features(tmp_path):
    def of(name, lines):
        folder = stored(tmp_path / name, 500)
        (folder / "logs" / "n1").mkdir(parents=True, exist_ok=True)
        (folder / "logs" / "n1" / "service.log").write_text("".join(f"00:00:0{at}.000 {line}\n" for at, line in enumerate(lines, 2)))
        return features(folder, read_history(folder / "history.jsonl"), read_events(folder / "events.jsonl"))

    first = of("a", ["became leader at term 2", "lost 3 peers"])
    assert first == of("b", ["became leader at term 9", "lost 2 peers"])
    assert any("lost # peers > became" in feature for feature in of("c", ["lost 3 peers", "became leader at term 2"]) - first)


def test_every_variant_is_a_schedule(tmp_path):
    faults = {name: find("faults", name)() for name in names("faults")}
    frame, rng, lines, seen = Frame(faults, 2.0, 15.0, NODES), Random(1), [CUT, KILL], set()
    for _ in range(300):
        made = varied(lines, [[KILL], [CUT]], NODES, 15.0, rng)
        lines = made.lines or [CUT]
        path = tmp_path / "schedule.toml"
        path.write_text(tomli_w.dumps({"line": [dict(line) for line in lines]}))
        assert len(read_schedule(path, frame)) <= MOST_FAULTS
        seen.add(made.how.split(", ")[0].split()[-1])
    assert len(seen) > 6
    assert varied([CUT, KILL], [], NODES, 15.0, Random(7)) == varied([CUT, KILL], [], NODES, 15.0, Random(7))


def test_lines_of_the_start_and_the_order_of_lines_at_one_moment_are_no_behaviour(tmp_path):
    def of(name, n1, n2):
        folder = stored(tmp_path / name, 50)
        for node, lines in (("n1", n1), ("n2", n2)):
            (folder / "logs" / node).mkdir(exist_ok=True)
            (folder / "logs" / node / "service.log").write_text("".join(f"00:00:{line}\n" for line in lines))
        return features(folder, read_history(folder / "history.jsonl"), read_events(folder / "events.jsonl"))

    first = of("a", ["00.500 starts slowly", "03.000 cut", "03.010 votes"], ["03.020 leads"])
    assert first == of("b", ["03.000 cut", "03.020 votes"], ["03.010 leads"])
    assert "order cut > leads: other node" in of("c", ["03.000 cut", "03.010 votes"], ["05.000 leads"]) - first


def test_the_order_in_which_nodes_stop_serving_is_behaviour_and_their_names_are_not(tmp_path):
    def of(**away):
        ops = [
            {"time": tenth * S // 10, "process": at, "type": type_, "f": "read", "value": None, "node": node}
            for tenth in range(90)
            for at, node in enumerate(NODES)
            for type_ in ("invoke", "fail" if away.get(node, (0, 0))[0] <= tenth / 10 < away.get(node, (0, 0))[1] else "ok")
        ]
        (tmp_path / "history.jsonl").write_text("".join(json.dumps(op) + "\n" for op in ops))
        return set(courses(read_history(tmp_path / "history.jsonl"), 0, 9 * S))

    assert of() == set() == of(n1=(2, 2.3))
    assert of(n1=(2, 4)) == of(n3=(1, 6)) == {"service ++ ++ +-", "service ++ ++ -+", "service +++ +++ +-+"}
    apart, meeting, inside = of(n1=(1, 3), n2=(5, 7)), of(n1=(1, 3), n2=(3, 7)), of(n1=(1, 7), n2=(3, 5))
    assert meeting - apart - inside and inside - apart - meeting


def test_a_fault_moves_among_nodes_of_its_role_whatever_they_are_called():
    roles, rng = {"db-a": "db", "db-b": "db", "proxy": "proxy"}, Random(1)
    flip = {"at": "1s", "fault": "bit_flip", "target": ["db-a"], "exact": {"db-a": ["an act"]}}
    lines = [line for _ in range(200) for line in varied([flip], [], roles, 15.0, rng).lines]
    assert {(*line["target"], *line["exact"]) for line in lines} == {("db-a", "db-a"), ("db-b", "db-b")}
    kills = [line["target"] for _ in range(200) for line in varied([{**KILL, "target": ["db-a"]}], [], roles, 15.0, rng).lines]
    assert sorted(roles) in kills and "primary-or-one" in kills


class Runs:
    """A stand-in for real runs, without a cluster. If `finds`, a kill loses a write."""

    def __init__(self, finds):
        self.finds, self.plans = finds, []

    def __call__(self, plan, html=False):
        self.plans.append(plan)
        folder = stored(Path(plan.store) / f"run-{len(self.plans)}-{plan.seed}", 20)
        lines = load_toml(Path(plan.schedule))["line"] if plan.schedule else [CUT, KILL]
        (folder / "schedule.toml").write_text(tomli_w.dumps({"line": lines}))
        broken = ["lost-write"] if self.finds and any(line["fault"] == "kill" for line in lines) else []
        results = {"schema": 1, "path": str(folder), "valid": not broken, "broken": broken, "counts": dict.fromkeys(broken, 1)}
        (folder / "results.json").write_text(json.dumps({**results, "seed": plan.seed}))
        return Ended(len(broken), results, "")


def search(tmp_path, monkeypatch, runs, for_, stop=False):
    monkeypatch.setattr(searching, "run_apart", runs)
    monkeypatch.setattr(shrink_run, "run_apart", runs)
    monkeypatch.setattr(search_command, "_plan", lambda *given: Plan("quorum_store", time_limit=15.0, store=str(tmp_path)))
    return search_command.search_command({}, search_command.Asked(for_, 1, "", False, True, stop))


def test_with_nothing_to_shrink_all_the_time_is_searched(tmp_path, monkeypatch):
    begun = time.monotonic()
    assert search(tmp_path, monkeypatch, Runs(finds=False), "1s") == 0
    assert time.monotonic() - begun >= 1


def test_the_command_at_the_end_repeats_the_case_that_was_tried(tmp_path, monkeypatch, capsys):
    runs = Runs(finds=True)
    assert search(tmp_path, monkeypatch, runs, "1h", stop=True) == 1
    said = capsys.readouterr().out
    assert "lost-write in 1 of 1 run" in said and "needs   kill of n2 at 1.0 s for 0.2 s\n  shows   in 5 of 5 runs\n" in said
    again = read_plan(Path(said.rpartition("splitbrain run ")[2].strip()))
    assert (again.time_limit, again.rate, again.concurrency) == (runs.plans[-1].time_limit, 25, runs.plans[-1].concurrency)
    assert again.time_limit < 5 and not again.nemesis and len(load_toml(Path(again.schedule))["line"]) == 1


def test_a_run_that_outlived_its_search_is_kept_once(tmp_path, monkeypatch):
    folder = tmp_path / "search-quorum_store"
    Runs(finds=True)(Plan("quorum_store", seed=7, store=str(folder / "runs")))
    for _ in range(2):
        assert search(tmp_path, monkeypatch, Runs(finds=True), "1h", stop=True) == 1
    assert [(run.number, run.how, run.broken) for run in Book(folder / "runs.jsonl").runs] == [
        (7, "left by an earlier search", ["lost-write"])
    ]


def test_two_searches_do_not_share_a_folder(tmp_path):
    (tmp_path / "plan.toml").touch()
    with search_command._alone(tmp_path), pytest.raises(UsageError, match="another search works in"), search_command._alone(tmp_path):
        pass


def test_an_error_in_one_job_ends_the_others(tmp_path, monkeypatch):
    runs = Runs(finds=False)

    def run(plan, html):
        if plan.seed == 3:
            raise SetupError("the disk is full", way_out="free some space")
        return runs(plan)

    monkeypatch.setattr(searching, "run_apart", run)
    with pytest.raises(SetupError, match="disk is full"):
        searching.Searching(searching.Search(Plan("x"), tmp_path, 2), lambda *_: None).run(time.monotonic() + 3600)


def tried(number, features, new, parent=0):
    return Tried(number, parent, "drawn", [dict(KILL)], number, features, new, float(number), True)


def test_a_search_goes_on_from_what_is_stored_and_prefers_what_is_rare(tmp_path):
    path = tmp_path / "runs.jsonl"
    for number in range(1, 9):
        add_row(path, tried(number, ["usual"], int(number == 1)))
    add_row(path, tried(9, ["usual", "odd", "odder"], 2))
    path.write_bytes(path.read_bytes() + b'{"number": 10, "par')  # killed meanwhile
    book = Book(path)
    assert len(book.runs) == 9 and book.find_new(["odd", "never"]) == ["never"]
    rng = Random(1)
    chosen = [book.choose_parent(rng).number for _ in range(200)]
    assert set(chosen) == {1, 9} and chosen.count(9) > 150
    assert 0.1 < book.novelty_rate < 0.3


@pytest.mark.slow
def test_a_search_finds_shrinks_and_continues(tmp_path):
    lax = [
        "quorum_store",
        "--workload",
        "register",
        "-o",
        "mode=lww",
        "-o",
        "r=1",
        "-o",
        "w=1",
        "--nemesis",
        "partition",
        "--time-limit",
        2,
    ]
    done = splitbrain("search", *lax, "--for", "8s", "--jobs", 2, "--store", tmp_path)
    assert done.returncode == 1 and "nonlinearizable in" in done.stdout, done.stdout + done.stderr
    rows = (tmp_path / "search-quorum_store" / "runs.jsonl").read_text().count("\n")
    assert rows >= 2 and folder_of(tmp_path).name == "search-quorum_store"
    (kept,) = (tmp_path / "search-quorum_store" / "runs").glob("2*")
    assert (kept / "report.md").is_file() and not (kept / "report.html").exists()
    again = splitbrain("search", *lax, "--for", "1s", "--no-shrink", "--store", tmp_path)
    assert f"going on after {rows} runs" in again.stdout
    other = splitbrain("search", *lax, "--nodes", 5, "--store", tmp_path)
    assert other.returncode == 254 and "another nodes: 3" in other.stderr
