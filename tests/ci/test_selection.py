"""Tests which slow tests CI chooses: its rules on made-up cases, and the stored tables against the real source and tests."""

import json
import random
import re
import subprocess
import sys
from collections import Counter
from itertools import pairwise
from types import SimpleNamespace

import pytest

from tests.ci import executed, selection, tracing
from tests.ci.durations import PARTS, Row, read_durations, store_durations, strip_parameters
from tests.ci.plugin import COLLECTED, resolve_changed
from tests.ci.selection import PERIOD_S, SUBJECTS, TOP, Case, choose_cases, count_periods, find_related, read_history, select_shard

REQUIRED_LIMIT_S = 6 * 60  # for the tests that run even if the time is up
QUEUE_LIMIT_S = 12 * 60  # for those and the cheap ones; the steps before them need the rest of 35 minutes
SOURCES = sorted(str(path.relative_to(TOP)) for package in tracing.PACKAGES for path in (TOP / package).rglob("*.py"))
CASES = [Case(f"tests/test_{n // 10}.py::test_{n}", 10.0, cluster=True, smoke=n == 99, part=n % PARTS) for n in range(100)]


def list_queued(cases, round_number, why):
    chosen = choose_cases(cases, round_number, {}, {"tests/test_1.py"})
    return [case for case in cases if chosen.get(case.id) == (why, False)]


def test_every_test_gets_a_turn_and_no_turn_overflows_however_full_a_part_is():
    cases = [case._replace(part=7, smoke=False) for case in CASES]  # 1,000 s
    turns = [list_queued(cases, 7 + cycle * PARTS, selection.ROTATION) for cycle in range(3, 8)]
    assert sorted(case for turn in turns for case in turn) == sorted(cases)
    assert all(sum(case.seconds for case in turn) <= selection.TURN_S for turn in turns)
    assert len(choose_cases(cases, 7, {}, ())) == len(cases)  # with enough time, the whole part runs


def test_a_test_that_is_longer_than_a_turn_has_one_to_itself():
    short, long, other = CASES[0], CASES[1]._replace(seconds=selection.TURN_S + 1), CASES[2]
    assert selection.divide_into_turns([short, long, other]) == [[short, other], [long]]


def test_each_cheap_test_is_queued_once_in_three_rounds():
    cases = [case._replace(seconds=2.0, part=0, smoke=False) for case in CASES]
    assert sorted(case for number in (4, 5, 6) for case in list_queued(cases, number, selection.CHEAP)) == sorted(cases)


def test_each_round_has_cheap_tests_from_the_start_and_the_end_of_the_suite():
    cases = [Case(f"tests/test_{number}.py::test_it", 2.0, part=0) for number in range(90)]
    for number in (4, 5, 6):
        places = [cases.index(case) for case in list_queued(cases, number, selection.CHEAP)]
        assert len(places) == 30 and min(places) < 30 and max(places) >= 60


def test_cheap_tests_come_before_the_other_optional_ones():
    cases = [case._replace(seconds=2.0 if number % 2 else 30.0, smoke=False) for number, case in enumerate(CASES)]
    reasons = [choice.why for choice in choose_cases(cases, 0, {"a/x.py": [cases[2].id]}, ()).values()]
    assert 0 < reasons.count(selection.CHEAP) == reasons.index(selection.EXECUTES) < reasons.index(selection.ROTATION)


def test_each_change_of_reason_begins_a_section_and_required_tests_are_in_none():
    reasons = [selection.CHEAP, selection.CHEAP, selection.EXECUTES, selection.ROTATION, selection.EXECUTES]
    choices = {f"t{number}": selection.Choice(why, False) for number, why in enumerate(reasons)}
    choices["required"] = selection.Choice(selection.UNSETTLED, True)
    assert selection.number_sections(choices) == {"t0": 1, "t1": 1, "t2": 2, "t3": 3, "t4": 4}


def test_each_changed_folder_gets_a_test_and_other_changes_come_after_the_turn():
    ids = [case.id for case in CASES]
    executing = {"a/x.py": ids[1:3], "a/y.py": [ids[3], "gone"], "b/z.py": [ids[4]]}
    chosen = choose_cases(CASES, 0, executing, {"tests/test_3.py"})
    assert [name for name, choice in chosen.items() if choice.required] == [ids[99]]
    assert list(chosen)[:3] == [ids[99], ids[1], ids[4]]
    optional, turn = list(chosen)[3:], ids[::PARTS]
    assert set(optional[: len(turn)]) == set(turn)
    assert optional[len(turn) :] == [ids[3], ids[2], *ids[30:40]]


def test_the_files_with_kubernetes_tests_take_turns_whatever_has_changed():
    cases = [Case(name, 50, True, part=1, short_on_lab=True) for name in ("a::finding", "a::control", "b::fault")]
    rounds = [choose_cases(cases, number, {"pods/x.py": ["b::fault"]}, {"a", "b"}) for number in (4, 5)]
    required = [[name for name, choice in chosen.items() if choice.required] for chosen in rounds]
    assert required == [["a::finding", "a::control"], ["b::fault"]]


def run_pytest(*arguments):
    words = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "--collect-only", "-q", "-o", "addopts=", __file__, *arguments]
    return subprocess.run(words, cwd=TOP, capture_output=True, text=True)


def test_shards_divide_what_other_options_select_and_may_be_empty():
    shards = [run_pytest("-k", "dead", f"--shard={index}/4") for index in (1, 2, 3, 4)]
    assert [done.returncode for done in shards] == [0] * 4
    assert sorted(done.stdout.count("::test_no_rule") for done in shards) == [0, 1, 1, 1]
    assert run_pytest("-k", "no_such_test", "--shard=1/4").returncode == pytest.ExitCode.NO_TESTS_COLLECTED


def test_a_changed_file_must_exist_and_may_be_spelled_in_any_way():
    config = SimpleNamespace(rootpath=TOP)
    for path in ("./harness/run/orchestrator.py", TOP / "harness/run/orchestrator.py"):
        assert resolve_changed(config, path) == "harness/run/orchestrator.py"
    with pytest.raises(pytest.UsageError, match="is not a file"):
        resolve_changed(config, "harness/run/orchestrater.py")


def test_a_shallow_clone_has_no_number_of_periods(tmp_path):
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-C", str(tmp_path)]
    commit = ["commit", "--allow-empty", "-m", "Change nothing"]
    for words in (["init"], commit, commit, ["clone", "--depth=1", tmp_path.as_uri(), "shallow"]):
        subprocess.run([*git, *words], check=True, capture_output=True)
    assert read_history(tmp_path)[0] == 1 and read_history(tmp_path / "shallow")[0] is None


def test_no_part_is_passed_over_between_two_pushes():
    rng, times, rounds = random.Random(1), [0], []
    for _ in range(200):  # a push has the commits of up to one period, after a pause of a minute to a week
        start = times[-1] + rng.choice([60, 3600, 8 * 3600, 7 * 86400])
        times += sorted(start + rng.randint(0, PERIOD_S) for _ in range(rng.randint(1, 20)))
        rounds.append(count_periods(times))
    assert {later - earlier for earlier, later in pairwise(rounds)} == {0, 1}


@pytest.mark.parametrize("count", [1, 2, 7, 150])
def test_each_case_is_in_one_shard_and_shards_take_about_as_long(count):
    rng = random.Random(count)
    cases = [case._replace(seconds=rng.uniform(1, 50), cluster=rng.random() < 0.5) for case in CASES]
    shards = [select_shard(cases, index + 1, count) for index in range(count)]
    assert Counter(name for shard in shards for name in shard) == Counter(case.id for case in cases)
    lane = [case for case in cases if case.cluster]
    assert max(sum(case.seconds for case in lane if case.id in shard) for shard in shards) < sum(c.seconds for c in lane) / count + 50


@pytest.mark.parametrize(
    ("changed", "found"),
    [
        ("targets/redis/client.py", {"test_redis_cluster.py", "test_runs.py"}),
        ("harness/clusters/ssh/login.py", {"test_ssh_trust.py"}),
        ("harness/store/plan.py", {"test_plans.py"}),
        ("test_plans.py", {"test_plans.py"}),
        ("harness/cli/commands/heal_command.py", {"test_cleanup.py"}),
        ("docs/concepts/limits.md", set()),
    ],
)
def test_related_tests_are_found_by_imports_and_names(tmp_path, changed, found):
    files = {"test_redis_cluster.py": "", "test_ssh_trust.py": "", "test_runs.py": 'run("redis")', "test_cleanup.py": 'cli("heal")'}
    files["test_plans.py"] = "from splitbrain.harness.store import (\n    events,\n    plan,\n)"
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    assert find_related(files, {changed}, tmp_path) == found


@pytest.mark.parametrize("changed", ["testkit/compare.py", "testkit/oracle.py", "checkers/bank.py"])
def test_imports_are_followed_through_support_modules(tmp_path, changed):
    (tmp_path / "testkit").mkdir()
    (tmp_path / "testkit" / "compare.py").write_text("from splitbrain.checkers.bank import Bank\nfrom testkit import oracle")
    (tmp_path / "test_random.py").write_text("from testkit.compare import compare")
    assert find_related(["test_random.py"], {changed}, tmp_path) == {"test_random.py"}


@pytest.mark.parametrize("pattern", SUBJECTS)
def test_no_rule_for_names_is_dead(pattern):
    assert any(re.match(pattern, source) for source in SOURCES)


def test_stored_durations_keep_their_parts_and_the_tests_that_did_not_run(tmp_path):
    file = tmp_path / "durations.tsv"
    file.write_text("3.0\tother\t0\ta\n4.0\tother\t5\tb\n5.0\tother\t0\tc\n")
    store_durations({"a": 0.2, "b": 9.04, "d[1]": 2.0, "d[2]": 0.3, "d[3]": 0.4, "e[1]": 0.9}, {"d[1]"}, {"a", "b", "d"}, file)
    assert read_durations(file) == {"b": Row(9, False, 5), "c": Row(5, False, 0), "d": Row(0.7, False, 1), "d[1]": Row(2, True, 0)}


def test_only_end_to_end_tests_are_stored_and_a_new_file_gets_those_of_its_folder(tmp_path):
    file, entry, other = tmp_path / "executed.tsv", "harness/run/orchestrator.py", "harness/run/worker.py"
    called = {"t::unit": {other: 9}, "t::long": {entry: 8, other: 8}, "t::run[a]": {entry: 2, other: 3}, "t::run[b]": {entry: 1, other: 4}}
    executed.store_executed(called, {"t::unit": 1, "t::long": 300, "t::run[a]": 5, "t::run[b]": 5}, file)
    table = executed.read_executed(file)
    assert executed.find_tests(entry, table) == ["t::run[a]", "t::long"] and executed.find_tests(other, table) == ["t::run[b]", "t::long"]
    assert set(executed.find_tests("harness/run/new.py", table)) == {"t::long", "t::run[a]", "t::run[b]"}
    assert executed.find_tests("harness/new/new.py", table) == []


def test_a_call_is_traced_but_an_import_is_not(tmp_path):
    log = tmp_path / "log"
    log.touch()
    code = "from tests.ci import tracing; import sys; tracing.start(sys.argv[1]); import splitbrain.harness.core.urls\n"
    code += "from splitbrain.harness.core.util.formatting import format_count; format_count(2, 'run')"
    subprocess.run([sys.executable, "-c", code, str(log)], cwd=TOP, check=True)
    assert re.findall(r"^harness\S+", log.read_text(), re.MULTILINE) == ["harness/core/util/formatting.py"]


@pytest.fixture(scope="module")
def real_cases(pytestconfig, tmp_path_factory):
    """Every case of the real suite. Another process collects them, unless this one has done so."""
    is_narrowed = any(pytestconfig.getoption(name, None) for name in ("retry", "lf", "ignore", "ignore_glob"))
    if pytestconfig.args_source is pytest.Config.ArgsSource.TESTPATHS and not is_narrowed:
        return pytestconfig.stash[COLLECTED]
    out = tmp_path_factory.mktemp("cases") / "cases.json"
    code = """if True:
        import json, sys, pytest
        from tests.ci.plugin import describe_cases
        class List:
            def pytest_collection_finish(self, session):
                cases = describe_cases(session.items, session.config.rootpath)
                json.dump(list(cases.values()), open(sys.argv[1], "w"))
        sys.exit(pytest.main(["--all", "--collect-only", "-o", f"cache_dir={sys.argv[1]}.cache"], [List()]))"""
    done = subprocess.run([sys.executable, "-c", code, str(out)], cwd=TOP, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout[-3000:]
    return [Case(*case) for case in json.loads(out.read_text())]


@pytest.mark.smoke
def test_every_source_folder_selects_an_end_to_end_test_that_executes_it(real_cases):
    table, ids = executed.read_executed(), {case.id for case in real_cases}
    with_functions = [source for source in SOURCES if re.search(r"^ *(async )?def ", (TOP / source).read_text(), re.MULTILINE)]
    untested = {executed.get_folder(source) for source in with_functions if not ids & set(executed.find_tests(source, table))}
    assert not untested, "write an end-to-end test of these folders, and run `./dev test FILE --note-executed`"


def test_the_stored_durations_are_those_of_existing_tests(real_cases):
    names = {name for case in real_cases for name in (case.id, strip_parameters(case.id))}
    stale = sorted(read_durations().keys() - names)
    assert not stale, f"remove or rename these rows of tests/durations.tsv: {stale}"


@pytest.mark.smoke
def test_the_required_and_the_cheap_tests_fit_into_ci_even_if_every_folder_has_changed(real_cases):
    table = executed.read_executed()
    executing = {source: executed.find_tests(source, table) for source in SOURCES}
    for number in range(PARTS):
        chosen = choose_cases(real_cases, number, executing, ())
        for cluster in (True, False):
            lane = [case for case in real_cases if case.id in chosen and case.cluster is cluster]
            required_s = sum(case.seconds for case in lane if chosen[case.id].required)
            cheap_s = sum(case.seconds for case in lane if chosen[case.id].why == selection.CHEAP)
            print(f"round {number}, {cluster=}: {required_s:.0f} s required, {cheap_s:.0f} s cheap")
            assert required_s < REQUIRED_LIMIT_S, "shorten the tests that are marked `smoke` or `kubernetes`"
            assert required_s + cheap_s < QUEUE_LIMIT_S, "shorten the required tests, or lower CHEAP_S"
