"""The pattern matrix: rows are valid plans, results are classified as expected and fair, and stored results become a table."""

import re
from pathlib import Path

import msgspec
import pytest

from splitbrain.harness.cli.app import main
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.experiments.batch import merge_plans
from splitbrain.harness.experiments.broken import replace_line
from splitbrain.harness.experiments.fairness import InjectedFault, describe_fault_difference
from splitbrain.harness.experiments.matrix import LineMutation, Row, read_matrix_rows
from splitbrain.harness.experiments.matrix_results import Measurement, _fill_from_convergence, keep, read_measurements, replace
from splitbrain.harness.experiments.matrix_table import (
    find_unfair_pairs,
    format_matrix_page,
    format_matrix_row,
    is_as_expected,
    select_pattern_results,
)
from splitbrain.harness.store.resolve import check_fit, load_workload_class, make_target, make_workload

FOLDERS = {name: folder for name in list_registered("targets") if (folder := getattr(find("targets", name), "matrix", None))}
ROWS = [(name, row) for name, folder in FOLDERS.items() for row in read_matrix_rows(folder)]

ROW = Row("p", "because", "a paper", {"target": "quorum_store"}, ["lost-write"], {}, {"target_options": {"hints": True}})


def make_measurement(side, valid, promised, pattern="p", **more):
    return Measurement(pattern, side, 1, "local", {True: 0, False: 1}.get(valid, 2), promised, valid, **more)


@pytest.mark.parametrize(("target", "row"), ROWS, ids=lambda each: each.pattern if isinstance(each, Row) else each)
def test_every_side_of_every_row_is_a_valid_plan(target, row, tmp_path):
    assert row.why.endswith(".") and row.source and row.expect
    assert bool(row.near) == bool(row.near_is)
    plans = [row.build_plan(side, 1, str(tmp_path), "local") for side in row.sides]
    for plan in plans:
        made = make_target(plan)
        workload = load_workload_class(plan, made)
        check_fit(made, workload, {name: option.default for name, option in workload.options.items()} | plan.workload_options)
        make_workload(plan, [f"n{i + 1}" for i in range(plan.nodes)], "run1")  # it would refuse its options when the nodes are up
        assert made.name == target and plan.time_limit <= 10
        assert (plan.nemesis, plan.schedule, plan.seed) == (plans[0].nemesis, plans[0].schedule, 1)  # fair: one schedule for all sides
    assert len({str(plan) for plan in plans}) == len(plans), "sides that do not differ show nothing"


def test_pattern_names_are_unique():
    for target in FOLDERS:
        patterns = [row.pattern for name, row in ROWS if name == target]
        assert len(set(patterns)) == len(patterns)


def test_the_reference_links_every_pattern_to_its_file():
    page = Path(__file__).parents[3] / "docs/reference/patterns.md"
    links = re.findall(r"^\| \[(.+?)\]\((.+?)\) ", page.read_text(), re.MULTILINE)
    assert sorted(name for name, _ in links) == sorted(row.pattern for _, row in ROWS)
    for name, path in links:
        assert f'pattern = "{name}"' in (page.parent / path).read_text()


def is_expected_outcome(side, valid, *names):
    return ROW.is_expected(side, {"valid": valid, "counts": dict.fromkeys(names, 1)})


def test_expected_result_of_each_side():
    assert is_expected_outcome("off", False, "lost-write") and is_expected_outcome("broken", False, "lost-write")
    assert not is_expected_outcome("off", False, "stale-read")  # another anomaly is not the one meant
    assert not is_expected_outcome("near", True) and not is_expected_outcome("broken", True)
    assert is_expected_outcome("on", True)
    assert not is_expected_outcome("on", "unknown")


def test_broken_side_is_the_on_side_with_one_line_changed(tmp_path):
    row = next(row for target, row in ROWS if (target, row.pattern) == ("quorum_store", "hinted handoff"))
    plan = row.build_plan("broken", 1, str(tmp_path), "local")
    assert plan.target_options == row.build_plan("on", 1, str(tmp_path), "local").target_options
    theirs, ours = make_target(plan).recipe().files, find("targets", "quorum_store")(make_target(plan).opt).recipe().files
    assert theirs.keys() == ours.keys()
    lines = [pair for name in ours for pair in zip(theirs[name].read_text().split("\n"), ours[name].read_text().split("\n"), strict=True)]
    assert [(new.strip(), old.strip()) for new, old in lines if new != old] == [(row.broken.into, row.broken.line)]


def test_line_to_break_must_occur_exactly_once():
    assert replace_line("if a:\n    b = 1\n", "b = 1", "b = 2", "x.py") == "if a:\n    b = 2\n"
    for text, times in (("b = 12", 0), ("b = 1\n  b = 1", 2)):
        with pytest.raises(UsageError, match=f"x.py has the line 'b = 1' {times} times"):
            replace_line(text, "b = 1", "b = 2", "x.py")
    with pytest.raises(UsageError, match="breaks nothing"):
        replace_line("b = 1", "b = 1", "b = 1", "x.py")
    gone = Row("p", "because", "a paper", {"target": "quorum_store"}, ["lost-write"], broken=LineMutation("magic.py", "a", "b"))
    with pytest.raises(UsageError, match=r"quorum_store ships no file 'magic\.py'"):
        gone.build_plan("broken", 1, "store", "local")


PARTITION = InjectedFault("partition", "n1→n2", 2.0, 3.0, True, True)


@pytest.mark.parametrize(
    ("other", "why"),
    [
        ([PARTITION], ""),
        ([InjectedFault("partition", "n1→n2", 2.3, 2.9, True, True)], ""),  # the same schedule on a busy machine
        ([], "1 and 0 faults"),
        ([InjectedFault("partition", "n1→n3", 2.0, 3.0, True, True)], "partition n1→n2 and partition n1→n3"),
        ([InjectedFault("partition", "n1→n2", 4.0, 3.0, True, True)], "at 2 s for 3 s, and at 4 s for 3 s"),
        ([InjectedFault("partition", "n1→n2", 2.0, 1.0, True, True)], "at 2 s for 3 s, and at 2 s for 1 s"),
        ([InjectedFault("partition", "n1→n2", 2.0, 3.0, True, False)], "verified, exercised and verified"),
    ],
)
def test_pair_is_fair_only_with_the_same_faults(other, why):
    assert describe_fault_difference([PARTITION], other).endswith(why) and bool(describe_fault_difference([PARTITION], other)) == bool(why)
    pair = [make_measurement("off", False, True, strikes=[PARTITION]), make_measurement("on", True, True, strikes=other)]
    assert bool(find_unfair_pairs(ROW, pair)) == bool(why)
    assert ("had different faults" in format_matrix_page("quorum_store", [ROW], pair)) == bool(why)


def test_divergence_counts_only_in_rows_about_divergence():
    apart = {"still": 3, "heals": [{"at_s": 1.0, "apart": 3, "equal_after_s": None}]}
    equal = {"still": 0, "heals": [{"at_s": s, "apart": s > 1, "equal_after_s": s / 10} for s in (1.0, 4.0, 6.0)]}
    row = msgspec.structs.replace(ROW, divergence=True)
    kept = {"valid": True, "counts": {}, "convergence": apart}
    assert row.is_expected("off", kept) and row.is_expected("near", kept) and not row.is_expected("on", kept)
    assert not ROW.is_expected("off", kept) and ROW.is_expected("on", kept)
    assert row.is_expected("on", {**kept, "convergence": equal}) and not row.is_expected("off", {**kept, "convergence": equal})
    off, on = make_measurement("off", True, True), make_measurement("on", True, True)
    _fill_from_convergence(off, apart)
    _fill_from_convergence(on, equal)
    text = format_matrix_row(row, [off, on])
    assert text["off"] == "divergence in 1 of 1; replicas diverged permanently in 1 of 1"
    assert text["on"] == "valid in 1 of 1; replicas equal 0.5 s after a heal"
    assert "replicas" not in format_matrix_row(ROW, [off, on])["off"]


def test_matrix_is_as_expected_only_if_all_requested_sides_are():
    good = [make_measurement("off", False, True), make_measurement("on", True, True)]
    assert is_as_expected([ROW], good) is True
    assert is_as_expected([ROW], [*good, make_measurement("off", True, False)]) is True  # an anomaly need not come in every run
    assert is_as_expected([ROW], [*good, make_measurement("on", False, False)]) is False
    assert is_as_expected([ROW], [make_measurement("off", True, False), make_measurement("on", True, True)]) is False
    assert is_as_expected([ROW], [*good, make_measurement("on", "unknown", False)]) is None
    assert is_as_expected([ROW], good[:1]) is None
    assert is_as_expected([ROW], []) is None
    assert is_as_expected([ROW], good[:1], ["off"]) is True  # only what was asked for
    met = [msgspec.structs.replace(good[0], strikes=[PARTITION]), good[1]]
    assert (
        is_as_expected([ROW], met) is None and is_as_expected([ROW], met, ["on"]) is True
    )  # a pair that met other faults compares nothing
    assert is_as_expected([ROW], [*met, make_measurement("on", False, False)]) is False


def test_measurements_are_stored_reloaded_and_formatted(tmp_path):
    path = tmp_path / "deep" / "matrix.jsonl"
    assert read_measurements(path, [ROW]) == []
    first = make_measurement(
        "off", False, True, anomalies={"lost-write": 3}, first_s=1.25, witness="element 7 is missing", p50_ms=1.0, p99_ms=4.0
    )
    first.mark = ROW.fingerprint("off")
    for each in (first, make_measurement("on", True, True, p50_ms=2.0, p99_ms=8.0, mark=ROW.fingerprint("on"))):
        keep(path, each)
    found = read_measurements(path, [ROW])
    assert found[0] == first
    text = format_matrix_row(ROW, found)
    assert (text["off"], text["on"]) == ("lost-write in 1 of 1, first after 1.2 s", "valid in 1 of 1")
    assert "p50 1.0 → 2.0 ms" in text["cost"]
    assert "element 7 is missing" in format_matrix_page("quorum_store", [ROW], found)
    assert read_measurements(path, [msgspec.structs.replace(ROW, on={})]) == [first]  # the other side's figures are of another row now
    replace(path, [first])
    with path.open("a") as file:
        file.write('{"pattern": "p", "si')  # killed in the middle of a line
    assert read_measurements(path, [ROW]) == [first]


def test_cost_says_no_messages_only_if_nodes_reported_metrics():
    pair = [make_measurement("off", False, True), make_measurement("on", True, True)]
    assert "messages" not in format_matrix_row(ROW, pair)["cost"]
    assert format_matrix_row(ROW, [msgspec.structs.replace(each, files=["serve"]) for each in pair])["cost"].endswith(", no messages")


def test_pattern_results_come_from_one_cluster():
    pair = [make_measurement("off", False, True, p50_ms=1.0), make_measurement("on", True, True, p50_ms=2.0)]
    there = [msgspec.structs.replace(each, cluster="docker", p50_ms=50.0) for each in pair]
    assert (
        select_pattern_results(ROW, [*there, *pair]) == pair
        and select_pattern_results(ROW, there) == there
        and select_pattern_results(ROW, []) == []
    )
    details = format_matrix_page("quorum_store", [ROW], [*there, *pair]).partition("## p")[2]
    assert "p50 1.0 → 2.0 ms" in details and "in 1 of 1" in details


def test_terminal_prints_the_witness_without_interpreting_markup(capsys, tmp_path):
    row = next(row for target, row in ROWS if target == "quorum_store")
    seen = make_measurement("off", False, True, row.pattern, witness="read #7 shows [b] and misses [/b]", mark=row.fingerprint("off"))
    keep(tmp_path / "matrix-quorum_store.jsonl", seen)
    main(["matrix", "quorum_store", "--pattern", row.pattern, "--seeds", "0", "--store", str(tmp_path)])
    assert "seed 1: read #7 shows [b] and misses [/b]" in " ".join(capsys.readouterr().out.split())


def test_side_is_merged_into_the_plan_table_by_table():
    laid = merge_plans({"nodes": 3, "target_options": {"r": 1, "w": 1}}, {"target_options": {"r": 2}})
    assert laid == {"nodes": 3, "target_options": {"r": 2, "w": 1}}


def test_invalid_row_and_unknown_pattern_are_usage_errors(tmp_path):
    (tmp_path / "1.toml").write_text("pattern = 1")
    with pytest.raises(UsageError, match=r"1\.toml: Expected `str`"):
        read_matrix_rows(tmp_path)
    with pytest.raises(UsageError, match="unknown pattern 'magic'"):
        read_matrix_rows(Path(FOLDERS["quorum_store"]), "magic")


def test_schedule_is_found_next_to_its_row_and_fingerprinted_by_content(tmp_path):
    marks = []
    for place, at in (("a", "1s"), ("b", "1s"), ("c", "2s")):
        (tmp_path / place / "schedules").mkdir(parents=True)
        (tmp_path / place / "schedules" / "cut.toml").write_text(f'says = "a cut"\n[[line]]\nat = "{at}"\nfault = "partition"\n')
        row = 'pattern = "p"\nwhy = "w."\nsource = "s"\nexpect = ["lost-write"]\n'
        (tmp_path / place / "1.toml").write_text(f'{row}[plan]\ntarget = "quorum_store"\nschedule = "schedules/cut.toml"\n')
        (row,) = read_matrix_rows(tmp_path / place)
        assert row.build_plan("off", 1, "store", "local").schedule == str(tmp_path / place / "schedules" / "cut.toml")
        marks.append(row.fingerprint("off"))
    assert marks[0] == marks[1] != marks[2]


@pytest.mark.costly_after(2)
@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["--store", "/dev/null"], "the store /dev/null cannot be written"),
        (["--cluster", "moon"], "unknown cluster 'moon'"),
        (["--cluster", "docker", "--jobs", "1"], "tunable quorums, off: cannot connect to the Docker Engine"),
    ],
)
def test_setup_error_is_reported_once_and_stores_no_result(monkeypatch, capsys, tmp_path, arguments, says):
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/nobody")
    assert main(["matrix", "quorum_store", "--store", str(tmp_path), *arguments]) == 254
    told = capsys.readouterr().err
    assert says in told and told.count("hint:") == 1 and not list(tmp_path.glob("*.jsonl"))


@pytest.mark.costly
@pytest.mark.parametrize(("more", "says"), [([], "the same command resumes"), (["--again"], "the same command without --again resumes")])
def test_interrupted_matrix_prints_how_to_resume(monkeypatch, capsys, tmp_path, more, says):
    def interrupted(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr("splitbrain.harness.cli.commands.resumable.run_in_parallel", interrupted)
    assert main(["matrix", "quorum_store", "--store", str(tmp_path), *more]) == 130
    assert says in capsys.readouterr().err
