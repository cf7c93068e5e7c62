"""A search on a system with elections: its episodes, the log lines that it learns, its workloads, and attached containers."""

import json
from collections import Counter
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest
import tomli_w

from splitbrain.harness.cli.commands import search_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.decisions.hazards import assume_data
from splitbrain.harness.core.errors import EXIT_USAGE, UsageError
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.primaries import TermBegan, TermEnded
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.util.log_templates import make_log_template
from splitbrain.harness.experiments import shrink_run
from splitbrain.harness.experiments.batch import ChildResult
from splitbrain.harness.experiments.search import election_lines, loop, shrinking
from splitbrain.harness.experiments.search.chains import compose_chains
from splitbrain.harness.experiments.search.composition import discover_moves
from splitbrain.harness.experiments.search.corpus import Corpus
from splitbrain.harness.experiments.search.credit import Step, TraitScores
from splitbrain.harness.experiments.search.election_lines import ROLES, ElectionLine, learn_election_lines, merge_election_lines
from splitbrain.harness.experiments.search.episodes import BACKGROUNDS, NO_BACKGROUND, compose_episodes
from splitbrain.harness.experiments.search.workloads import switch_workload
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation.survey import BROKEN_PREFIX, NodeRow, ProjectReport, SystemReport
from splitbrain.harness.store.logs import LogLine
from splitbrain.harness.store.plan import Plan, read_plan, write_plan
from splitbrain.harness.store.toml_file import load_toml
from splitbrain.targets.etcd import Etcd
from testkit.harness.stored_runs import S, write_stored_run

pytestmark = pytest.mark.usefixtures("every_fault_allowed")

NODES = ["n1", "n2", "n3"]
NO_SCORES = TraitScores([], {})
MS = S // 1000
RUN_S = 10.0
KILL = {"at": "2s", "fault": "kill", "target": ["n2"], "for": "1s"}


def simulate_elections(format_line=lambda node, text: f"INFO {node} {text}"):
    """Return the logs and events of six elections. Every node also logs a tick, and the deposed primary campaigns in vain."""
    lines = [(tick * 300 * MS, node, f"heartbeat tick {tick}") for tick in range(14, 80) for node in NODES]
    events = [PhaseBegan("fault", time=4 * S)]
    for term in range(6):
        old, winner, voter = (NODES[(term + offset) % 3] for offset in range(3))
        at = (6 + 3 * term) * S
        lines += [
            (at - 60 * MS, winner, f"became candidate at term {term}"),
            (at - 30 * MS, voter, f"gave its ballot to {winner}"),
            (at, winner, f"took charge at term {term}"),
            (at + 30 * MS, voter, f"now obeys {winner}"),
            (at + 1000 * MS, old, f"became candidate at term {term}"),
            (at + 1500 * MS, old, f"gave up its charge at term {term}"),
        ]
        events += [
            TermBegan(winner, at=at + 100 * MS, time=at + 100 * MS),
            TermEnded(old, last_seen=at + 1400 * MS, at=at + 1600 * MS, time=at + 1600 * MS),
        ]
    logs = {node: sorted(LogLine(time, node, format_line(node, text)) for time, by, text in lines if by == node) for node in NODES}
    return logs, Events(events)


def parse_schedule(generated, tmp_path):
    (tmp_path / "s.toml").write_text(generated.format_toml())
    return set_up(Plan("etcd", schedule=str(tmp_path / "s.toml"))).schedule(NODES)


@pytest.mark.parametrize("format_line", [lambda node, text: f"INFO {node} {text}", lambda node, text: json.dumps({"msg": text, "n": node})])
def test_each_role_gets_its_line_whatever_its_words(format_line):
    learned = merge_election_lines(learn_election_lines(*simulate_elections(format_line)))
    assert {role: lines[0].text for role, lines in learned.items()} == {
        "winner": "took charge at term",
        "voter": "gave its ballot to",
        "follower": "now obeys",
        "deposed primary": "gave up its charge at term",
    }


def test_the_line_of_a_node_that_catches_up_is_learned_from_the_heals():
    logs, events = simulate_elections()
    logs["n2"] += [LogLine(at * S, "n2", f"fetched {at} missing entries") for at in (31, 41)]
    faults = [{"at": f"{at}s", "for": "1500ms", "fault": "partition", "target": ["n2"]} for at in (25, 35)]
    learned = merge_election_lines(
        learn_election_lines(logs, events, [*faults, {"when": "after log x", "fault": "pause", "target": ["n1"]}])
    )
    assert learned["returning node"][0].text == "missing entries"


def test_nothing_is_learned_from_one_election_or_from_text_that_is_not_written_so():
    logs, events = simulate_elections()
    assert learn_election_lines(logs, Events(list(events)[:3])) == []
    logs, events = simulate_elections(lambda node, text: text.replace(" ", "\t"))
    assert learn_election_lines(logs, events) == []


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    "text",
    [
        pytest.param("won", marks=pytest.mark.costly),
        pytest.param("since", marks=pytest.mark.costly),
        'it\'s "won" on n1 since x begins',
        "#1 a|b 1..2 \\ $(reboot) `x`",
        "führt an",
    ],
)
def test_a_chain_waits_for_exactly_the_learned_text(text, tmp_path):
    learned = {role: [ElectionLine(role, text, 1.0)] for role in ROLES}
    generated, steps = compose_chains(learned, 0.5, 90.0, NO_SCORES, Random(1))
    driver = parse_schedule(generated, tmp_path)
    waiting = [line for line in driver.lines if line.point]
    assert {line.point.point.pattern.path for line in waiting} == {text} and len({step.traits[0] for step in steps}) == 5
    assert all(line.target for line in waiting), "a partition with a shape would otherwise choose any node"
    assert all(line.loose for line in driver.lines)


def test_chains_need_only_the_roles_that_were_learned(tmp_path):
    generated, steps = compose_chains({"follower": [ElectionLine("follower", "obeys", 1.0)]}, 1.0, 30.0, NO_SCORES, Random(1))
    assert parse_schedule(generated, tmp_path).lines and {step.traits[0] for step in steps} == {"a fault at a log line"}


@pytest.mark.slow
@pytest.mark.parametrize("background", [*BACKGROUNDS, NO_BACKGROUND])
def test_unplayed_episodes_come_first_with_any_background(background, tmp_path):
    episodes = discover_moves(Plan("etcd", nemesis=["default"])).episodes
    scores = TraitScores([([Step("episode", [name], 0, 1, True) for name in episodes[2:]], [])], {})
    driver = parse_schedule(compose_episodes(episodes, background, 0.6, scores, Random(1)), tmp_path)
    assert set(driver.episodes[:2]) == set(episodes[:2])
    recurs = "every" in BACKGROUNDS.get(background, ())
    assert len(driver.episodes) == len(episodes) - recurs > 2 and not (recurs and "membership" in driver.asked)


@pytest.mark.parametrize(("features", "seen"), [(["log a", "log b", "log c"], 1), (["assertion two leaders met"], 2)])
def test_an_episode_with_new_behaviour_or_a_rare_assertion_is_repeated(features, seen):
    names = ["rich", "poor", "dull", "plain"]
    steps = [Step("episode", [name], 0, 1, True, list(range(len(features))) if name == "rich" else []) for name in names]
    scores = TraitScores([(steps, features)], dict.fromkeys(features, seen))
    first = Counter(compose_episodes(names, NO_BACKGROUND, 1.0, scores, Random(seed)).episodes[0] for seed in range(200))
    assert first["rich"] > 2 * first["poor"] > 0


@pytest.mark.costly
def test_the_default_has_more_faults_than_the_mix_but_none_that_is_unpromised(monkeypatch):
    faults = discover_moves(Plan("etcd", nemesis=["default"])).faults
    assert faults >= {"partition", "power", "dns", "restart", "stop", "rolling", "clients", "reorder", "duplicate"}
    assert "restart" not in discover_moves(Plan("etcd", "docker", compose="shop", nemesis=["default"])).faults
    monkeypatch.setattr(Etcd, "unpromised", lambda self: {"disk:power": "it never syncs"})
    assert discover_moves(Plan("etcd", nemesis=["default"])).faults == faults - {"power"}


def test_a_stored_workload_name_cannot_load_code():
    with pytest.raises(UsageError, match="not one of the workloads"):
        switch_workload(Plan("etcd", workload="register"), "./evil.py")


class Runs:
    """Stands in for child runs with elections, each taking RUN_S. `decide(plan, schedule)` gives a verdict, or a refusal as text."""

    def __init__(self, monkeypatch, decide=lambda plan, schedule: True):
        self.decide, self.plans, self.schedules, self.now, self.assertions = decide, [], [], 0.0, []
        self.measured_failover_s = None  # by a run that has no T
        for module in (loop, shrink_run):
            monkeypatch.setattr(module, "run_in_subprocess", self)
        for module in (loop, shrink_run, shrinking, search_command):
            monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: self.now))

    def __call__(self, plan, html=False, confirmed=False):
        schedule = Path(plan.schedule).read_text() if plan.schedule else ""
        self.plans.append(plan)
        self.schedules.append(schedule)
        self.now += RUN_S
        valid = self.decide(plan, schedule)
        if isinstance(valid, str):
            return ChildResult(EXIT_USAGE, {}, f"{valid}\nhint: do something")
        folder = write_stored_run(Path(plan.store) / f"run-{len(self.plans)}-{plan.seed}", 5)
        write_plan(plan, folder / "plan.toml")
        (folder / "schedule.toml").write_text(tomli_w.dumps({"line": [KILL]}))
        (folder / "assertions.jsonl").write_text("".join(json.dumps(record) + "\n" for record in self.assertions))
        if self.measured_failover_s and "T" not in plan.target_options:
            summary = {"event": "episodes", "time": 30 * S, "played": [], "measured_failover_s": self.measured_failover_s}
            with (folder / "events.jsonl").open("a") as events:
                print(json.dumps(summary), file=events)
        self._add_elections(folder, set_up(plan).schedule(NODES).episodes)
        broken = [] if valid else ["lost-write"]
        results = {
            "schema": 1,
            "path": str(folder),
            "valid": valid,
            "broken": broken,
            "counts": dict.fromkeys(broken, 1),
            "seed": plan.seed,
        }
        (folder / "results.json").write_text(json.dumps(results))
        return ChildResult(len(broken), results, "")

    def _add_elections(self, folder, episodes):
        logs, elections = simulate_elections()
        events = list(elections.for_users())
        for node, lines in logs.items():
            (folder / "logs" / node).mkdir(exist_ok=True)
            (folder / "logs" / node / "service.log").write_text("".join(f"00:00:{line.time / S:06.3f} {line.text}\n" for line in lines))
        events += [{"event": "episode", "name": name, "time": (4 + 3 * place) * S} for place, name in enumerate(episodes[:6])]
        events += map(json.loads, (folder / "events.jsonl").read_text().splitlines())
        (folder / "events.jsonl").write_text("".join(json.dumps(each) + "\n" for each in sorted(events, key=lambda each: each["time"])))


def search(tmp_path, runs, *words):
    return main(["search", *words, "--for", f"{runs * RUN_S}s", "--store", str(tmp_path)])


def test_different_crashes_are_kept_reported_and_shrunk_apart(tmp_path, monkeypatch, capsys):
    runs = Runs(monkeypatch, lambda plan, schedule: False)

    def crash(*arguments, **options):
        result = runs(*arguments, **options)
        anomaly = {"type": "unexpected-exit", "kind": "panic: deep" if len(runs.plans) == 3 else "panic: shallow"}
        result.results.update(broken=["unexpected-exit"], counts={"unexpected-exit": 1}, anomalies=[anomaly])
        return result

    for module in (loop, shrink_run):
        monkeypatch.setattr(module, "run_in_subprocess", crash)
    assert search(tmp_path, 3, "etcd", "--no-shrink") == 1
    out, corpus = capsys.readouterr().out, Corpus(tmp_path / "search-etcd" / "runs.jsonl")
    assert [bool(row.run) for row in corpus.runs] == [True, False, True]
    assert "panic: deep" in out and "panic: shallow" in out
    case = shrinking.ShrinkCase(Plan("etcd"), [KILL])
    shrinkers = [shrink_run.RunShrinker(name, tmp_path, 1, 1e9, print) for name in corpus.group_by_anomaly()]
    assert [shrinker.measure_baseline(case, 1).rate.shown for shrinker in shrinkers] == [1, 0]


@pytest.mark.costly
def test_a_search_plays_episodes_then_uses_their_log_lines_and_resumes(tmp_path, monkeypatch, capsys):
    runs = Runs(monkeypatch)
    assert search(tmp_path, 1, "etcd") == 0 and search(tmp_path, 11, "etcd") == 0
    out, rows = capsys.readouterr().out, Corpus(tmp_path / "search-etcd" / "runs.jsonl").runs
    assert runs.plans[0].nemesis == ["default"] and runs.plans[0].time_limit >= 30
    assert [number for number, plan in enumerate(runs.plans, 1) if plan.nemesis == ["default"]] == [1, 4]
    assert "after log 'took charge at term'" in runs.schedules[2] and "'gave its ballot to' (voter)" in out
    played = [{step.traits[0] for step in row.steps} for row in rows]
    assert played[0] and played[1] and played[0].isdisjoint(played[1])
    assert Counter(row.workload for row in rows) == {"register": 4, "set": 4, "list-append": 4}
    assert {row.workload for row in rows if row.strategy == "chains"} == {"register", "set", "list-append"}
    assert "tried only if named, as in --nemesis default,FAULT: bit_flip" in out


@pytest.mark.slow
@pytest.mark.parametrize("words", [["--workload", "set"], ["--consistency", "linearizable"], ["-w", "ops_per_key=50"]])
def test_an_option_of_one_workload_keeps_that_workload(words, tmp_path, monkeypatch):
    runs = Runs(monkeypatch)
    assert search(tmp_path, 3, "etcd", *words, "--time-limit", "7") == 0
    assert len({plan.workload for plan in runs.plans}) == 1 and {plan.time_limit for plan in runs.plans} == {7}


@pytest.mark.costly
def test_a_resumed_search_tells_its_runs_which_places_were_tried(tmp_path, monkeypatch):
    runs = Runs(monkeypatch)

    def crash_at_place(*arguments, **options):
        result = runs(*arguments, **options)
        with (result.folder / "events.jsonl").open("a") as events:
            print(json.dumps({"event": "places", "time": 60 * S, "seen": ["first", "second"], "tried": {"first": 2}}), file=events)
        return result

    monkeypatch.setattr(loop, "run_in_subprocess", crash_at_place)
    assert search(tmp_path, 1, "etcd") == 0 and search(tmp_path, 1, "etcd") == 0
    assert [plan.tried_places for plan in runs.plans] == [{}, {"first": 2, "second": 0}]


@pytest.mark.costly
def test_an_anomaly_is_shrunk_and_replayed_with_its_own_workload(tmp_path, monkeypatch, capsys):
    runs = Runs(monkeypatch, lambda plan, schedule: plan.workload != "set")
    assert search(tmp_path, 500, "etcd", "--stop-on-anomaly") == 1
    out = capsys.readouterr().out
    assert "(run 2, workload set)" in out and {plan.workload for plan in runs.plans[1:]} == {"set"} and len(runs.plans) > 5
    assert read_plan(Path(out.rpartition("splitbrain run ")[2].strip())).workload == "set"
    assert "episode" in Path(out.partition(" --schedule ")[2].split()[0]).read_text()


@pytest.mark.costly
def test_the_first_measured_failover_time_is_kept_for_later_runs_and_for_shrinking(tmp_path, monkeypatch):
    runs = Runs(monkeypatch, lambda plan, schedule: plan.workload != "set")
    runs.measured_failover_s = 0.7
    assert search(tmp_path, 500, "etcd", "--stop-on-anomaly") == 1
    assert "T" not in runs.plans[0].target_options and len(runs.plans) > 5
    assert {plan.target_options["T"] for plan in runs.plans[1:]} == {0.7}


@pytest.mark.slow
@pytest.mark.parametrize(("words", "expected_s"), [([], 85), (["--time-limit", "7"], 7)])
def test_later_runs_are_as_long_as_the_measured_failover_time_requires(words, expected_s, tmp_path, monkeypatch):
    runs = Runs(monkeypatch)
    runs.measured_failover_s = 4.25
    assert search(tmp_path, 2, "etcd", *words) == 0
    assert runs.plans[1].time_limit == expected_s


@pytest.mark.costly
@pytest.mark.parametrize(("max_outage", "expected"), [("2T", None), ("2s", 0.7)])
def test_a_measured_failover_time_does_not_change_a_limit_on_outages(max_outage, expected, tmp_path, monkeypatch):
    runs = Runs(monkeypatch)
    runs.measured_failover_s = 0.7
    write_plan(Plan("etcd", max_outage=max_outage), tmp_path / "limited.toml")
    assert search(tmp_path, 2, str(tmp_path / "limited.toml")) == 0
    assert runs.plans[1].max_outage == max_outage and runs.plans[1].target_options.get("T") == expected


@pytest.mark.costly
def test_refused_crash_points_and_workloads_are_named_once_and_left_out(tmp_path, monkeypatch, capsys):
    def decide(plan, schedule):
        return "tracing is forbidden" if "after log" in schedule else "no transactions here" if plan.workload == "list-append" else True

    runs = Runs(monkeypatch, decide)
    assert search(tmp_path, 10, "etcd") == 0
    out = capsys.readouterr().out
    assert out.count("without faults at log lines, because tracing is forbidden") == 1
    assert out.count("without the workload list-append, because no transactions here") == 1
    assert sum(decide(plan, schedule) is True for plan, schedule in zip(runs.plans, runs.schedules)) == 8


@pytest.mark.slow
def test_the_summary_names_the_assertions_that_held_in_no_run(tmp_path, monkeypatch, capsys):
    def decide(plan, schedule):
        held = {"never \x1b[31m": False, "once": len(runs.plans) == 2}
        runs.assertions = [
            {"kind": "sometimes", "message": name, "held": held[name], "nodes": ["n1"], "since": 0, "time": 1} for name in held
        ]
        return True

    runs = Runs(monkeypatch, decide)
    assert search(tmp_path, 3, "etcd") == 0
    assert "assertions that never held: 'never \\x1b[31m'\n" in capsys.readouterr().out
    assert Corpus(tmp_path / "search-etcd" / "runs.jsonl").seen["assertion once"] == 1


@pytest.fixture
def project(monkeypatch):
    """A running etcd whose containers would not survive a kill, as every inspection reports it."""
    nodes = [NodeRow(node, f"shop_{node}", "node") for node in NODES]
    report = SystemReport("etcd", "etcd", nodes, faults=["partition", "pause"], answered=True)
    report.holds, report.hazards = "7 keys", assume_data("it has no volume")
    monkeypatch.setattr("splitbrain.harness.run.preparation.facts.inspect_project", lambda *_: ProjectReport([report], {}))
    return report


def list_active_faults(plan):
    return [line.fault for line in set_up(plan).schedule(NODES).lines if not line.is_left_out]


@pytest.mark.costly
def test_an_attached_search_spares_the_data_and_needs_no_crash_points(project, tmp_path, monkeypatch, capsys):
    faults = set()
    runs = Runs(monkeypatch, lambda plan, schedule: not faults.update(list_active_faults(plan)))
    assert search(tmp_path, 12, "--compose", "shop") == 0
    assert capsys.readouterr().out.count("without faults at log lines") == 1
    assert search(tmp_path, 1, "--compose", "shop", "--yes") == 0 and "resuming after 12 runs" in capsys.readouterr().out
    assert (
        {"partition", "pause"} <= faults <= {"partition", "pause", "clients", "delay", "dns", "flap", "loss", "rate", "reset", "slow_cpu"}
    )
    assert len(runs.plans) == 13 and {plan.compose for plan in runs.plans} == {"shop"}
    strategies = {row.strategy for row in Corpus(tmp_path / "search-etcd-shop" / "runs.jsonl").runs}
    assert strategies == {"episodes", "composed", "streams"} and load_toml(tmp_path / "search-etcd-shop" / "plan.toml")["target"] == "etcd"


def test_an_attached_search_stops_when_the_cluster_has_not_recovered(project, tmp_path, monkeypatch, capsys):
    def decide(plan, schedule):
        project.wrong = f"{BROKEN_PREFIX}shop_n2 has no leader" if len(runs.plans) == 2 else ""
        return True

    runs = Runs(monkeypatch, decide)
    assert search(tmp_path, 9, "etcd", "--compose", "shop", "-o", "ready_timeout=0") == 2
    (kept,) = (tmp_path / "search-etcd-shop" / "runs").iterdir()
    assert len(runs.plans) == 2 and f"has not recovered from run 2 ({kept}): shop_n2 has no leader" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ([], "no target is given"),
        (["--compose", "shop", "--jobs", "2"], "one run at a time"),
        (["etcd", "--compose", "shop", "--crash-points"], "cannot use a running system"),
        (["plan.toml", "--compose", "shop"], "no containers can be selected"),
        (["etcd", "--service", "db"], "--service requires --compose"),
    ],
)
def test_options_that_do_not_fit_an_attached_search_are_refused(words, message, tmp_path, capsys):
    assert search(tmp_path, 1, *words) == EXIT_USAGE and message in capsys.readouterr().err


@pytest.mark.costly
def test_a_search_resumes_although_the_target_has_new_default_options_for_its_workload(tmp_path, monkeypatch, capsys):
    Runs(monkeypatch)
    assert search(tmp_path, 1, "etcd", "--workload", "set") == 0
    monkeypatch.setattr(Etcd, "workload_options", {"set": {"readers": False}})
    assert search(tmp_path, 1, "etcd", "--workload", "set") == 0 and "resuming after 1 run" in capsys.readouterr().out
    assert search(tmp_path, 1, "etcd", "--workload", "set", "-w", "readers=true") == EXIT_USAGE


def test_lines_with_names_that_occur_once_are_not_all_compared_and_hide_no_election(monkeypatch):
    logs, events = simulate_elections()
    expected, rng, compared = learn_election_lines(logs, events), Random(1), []
    for number in range(election_lines.MAX_TEMPLATES + 100):
        text = "applied the request " + "".join(rng.choices("ghijklmnop", k=12))
        for node, lines in logs.items():
            lines.append(LogLine(30 * S + number * MS, node, text))
    list_texts = election_lines._list_texts
    monkeypatch.setattr(election_lines, "_list_texts", lambda template, lines: compared.append(template) or list_texts(template, lines))
    assert learn_election_lines(logs, events) == expected != []
    assert len(compared) == election_lines.MAX_TEMPLATES


def test_a_deeply_nested_log_line_is_only_text():
    assert make_log_template('{"a":' * 100_000).startswith("{#")
