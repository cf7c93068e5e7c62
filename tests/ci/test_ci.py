"""Tests CI's own rules on small temporary suites: which tests are retried, which skips fail, and which slow tests run."""

import os
import re
import subprocess
import sys

import pytest

from testkit import bare_machine
from testkit.programs import find_program
from tests.ci.durations import PARTS, read_durations
from tests.ci.retries import Failure, find_wrong_verdict, refuse_retry
from tests.ci.selection import TOP, _find_imports

SUITE = """
import json, pathlib, pytest
FIRST = not pathlib.Path("tried").exists()
pathlib.Path("tried").touch()

def run(folder, name, first, then):
    (folder / name).mkdir()
    (folder / name / "results.json").write_text(json.dumps({"valid": first if FIRST else then}))
    return first if FIRST else then
"""


def run_pytest(folder, *words):
    command = [sys.executable, "-P", "-m", "pytest", "-q", "-p", "tests.ci.plugin", "--basetemp=tmp", *words]
    env = {**os.environ, "PYTHONPATH": str(TOP), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True)


def write_suite(folder, body):
    (folder / "tests").mkdir()
    (folder / "pytest.ini").write_text("[pytest]\ntestpaths = tests\nmarkers =\n timing\n slow\n smoke\n long\n kubernetes\n xdist_group\n")
    (folder / "tests" / "test_it.py").write_text(SUITE + body)


TIMING = "@pytest.mark.timing\ndef test_it(tmp_path):\n    "


@pytest.mark.parametrize(
    ("body", "code", "printed"),
    [
        (TIMING + "assert not FIRST", 0, "retried: tests/test_it.py::test_it: passed"),
        (TIMING + "valid = run(tmp_path, 'a', 'unknown', True)\n    assert valid is True", 0, "first try: unknown"),
        ("def test_it():\n    assert not FIRST", 1, "it is not marked `timing`"),
        (TIMING + "valid = run(tmp_path, 'a', False, True)\n    assert valid is True", 1, "it failed on a verdict"),
        (TIMING + "valid = run(tmp_path, 'a', True, False)\n    assert valid is False", 1, "it failed on a verdict"),
        (TIMING + "assert run(tmp_path, 'a', False, True) == run(tmp_path, 'b', 'unknown', True)", 1, "a wrong verdict is not forgiven"),
        (TIMING + "assert False", 1, "failed again"),
    ],
    ids=["slow machine", "unknown", "unmarked", "false alarm", "miss", "false alarm beside unknown", "twice"],
)
def test_retry_excuses_only_timing_failures(tmp_path, body, code, printed):
    write_suite(tmp_path, body)
    assert run_pytest(tmp_path).returncode == 1
    again = run_pytest(tmp_path, "--retry")
    assert again.returncode == code and printed in again.stdout + again.stderr, again.stdout + again.stderr


def test_wrong_verdict_is_not_retried():
    assert refuse_retry(Failure("a", timing=True, wrong=True, verdicts=["unknown", False])) == "it saw a wrong verdict or a traceback"
    assert find_wrong_verdict([False, "unknown"], [False, True]) == ""
    assert "run 2" in find_wrong_verdict(["unknown", False], [False, True])


@pytest.mark.parametrize(
    ("body", "code"),
    [
        ("@pytest.mark.skipif(True, reason='no recorded histories here')\ndef test_it(): pass", 1),
        ("def test_it(): pytest.skip('no Go here')", 1),
        ("pytest.importorskip('not_installed')\ndef test_it(): pass", 2),
        ("def test_it(): pytest.skip('no IPv6 here')", 0),
    ],
)
def test_skip_for_missing_software_fails(tmp_path, body, code):
    write_suite(tmp_path, body)
    done = run_pytest(tmp_path, "--no-skips")
    assert done.returncode == code and ("CI does not accept" in done.stdout) == bool(code), done.stdout


@pytest.mark.parametrize(
    ("statement", "outcome"),
    [
        ("subprocess.run(['no-such-server'])", "skipped"),
        ("require_program('no-such-server')", "skipped"),
        ("subprocess.run(['./no-such-server'])", "failed"),  # the test should have built it
        ("open('no-such-server')", "failed"),
        ("eval('run([name])', {'__name__': 'splitbrain.cli', 'run': subprocess.run, 'name': 'no-such-server'})", "failed"),
    ],
    ids=["by name", "required", "own file", "no program", "started by Splitbrain"],
)
def test_a_missing_program_skips_a_test_except_in_ci(tmp_path, statement, outcome):
    write_suite(tmp_path, f"import subprocess\nfrom testkit.programs import require_program\ndef test_it(): {statement}")
    printed = run_pytest(tmp_path, "-ra").stdout
    assert f"1 {outcome}" in printed and "no-such-server" in printed
    assert run_pytest(tmp_path, "--no-skips").returncode == 1


def commit_suite(folder):
    for words in (["init"], ["add", "."], ["-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "-m", "a"]):
        subprocess.run(["git", *words], cwd=folder, check=True, capture_output=True)


def list_passed(folder, *words):
    return re.findall(r"PASSED \S+::test_(\S+)", run_pytest(folder, "-rp", *words).stdout)


def test_share_begins_a_test_of_its_part_only_if_it_fits(tmp_path):
    marked = "".join(f"@pytest.mark.{mark}\ndef test_{mark}(): pass\n" for mark in ("smoke", "long", "slow"))
    write_suite(tmp_path, marked + "def test_quick(): pass\n")
    rows = {"smoke": 0, "long": 1, "slow": 2}
    (tmp_path / "tests/durations.tsv").write_text("".join(f"500\tother\t{n}\ttests/test_it.py::test_{name}\n" for name, n in rows.items()))
    commit_suite(tmp_path)
    printed = run_pytest(tmp_path, "--share=999", f"--round={PARTS + 1}").stdout
    assert "1 passed" in printed and "tests/test_it.py::test_long" in printed and "tests/test_it.py: 2 (related to a change)" in printed
    assert list_passed(tmp_path, "--share=1100", "--round=2") == ["smoke", "slow", "long"]
    assert list_passed(tmp_path) == ["quick"]


def test_a_shared_fixture_moves_no_test_ahead_of_a_more_urgent_one(tmp_path):
    fixture = "@pytest.fixture(scope='module', params='ab')\ndef server(): pass\n"
    write_suite(tmp_path, fixture + "@pytest.mark.smoke\ndef test_smoke(server): pass\n@pytest.mark.slow\ndef test_slow(server): pass\n")
    commit_suite(tmp_path)
    functions = [name.partition("[")[0] for name in list_passed(tmp_path, "--share=999")]
    assert functions == ["smoke", "smoke", "slow", "slow"]


def test_share_repeats_the_quick_tests_that_could_use_a_package(tmp_path, monkeypatch):
    monkeypatch.setenv("DOCKER_HOST", "unix://no-engine.sock")
    bodies = {
        "computes": "pass",
        "skips": "FIRST and pytest.skip()",
        "starts": "subprocess.run(['true'])",
        "searches": "shutil.which('no-such-server')",
        "connects": "socket.socket(socket.AF_UNIX).connect_ex('no-engine.sock')",
        "child_computes": "os.waitpid(os.fork() or os._exit(0), 0)",
        "child_starts": "os.waitpid(os.fork() or os.execlp('true', 'true'), 0)",
        "child_searches": "os.waitpid(os.fork() or shutil.which('no-such-server') or os._exit(0), 0)",
    }
    tests = "".join(f"def test_{name}(): {body}\n" for name, body in bodies.items())
    write_suite(tmp_path, "import os, shutil, socket, subprocess\n" + tests)
    commit_suite(tmp_path)
    assert run_pytest(tmp_path, "--note-settled", "-p", "xdist.plugin", "-n1", "--dist=loadgroup").returncode == 0
    assert list_passed(tmp_path, "--share=0.001", "--unsettled") == [name for name in bodies if "computes" not in name]


@pytest.mark.smoke
@pytest.mark.cluster  # its mount namespace would hold the disks of a run in the other lane
def test_no_package_of_ci_is_found_on_the_bare_machine(capfd):
    if obstacle := bare_machine.find_obstacle():
        pytest.skip(obstacle)
    names = [name for package, name in bare_machine.read_packages().items() if package != "python3"]  # it may run this test
    names += ["redis-cli", "psql", "java", "git", "awk"]
    before = list(map(find_program, names))
    code = f"from testkit.programs import find_program; print(*filter(find_program, {names})); exit(3)"
    assert bare_machine.run_without_packages(["env", f"PYTHONPATH={TOP}", sys.executable, "-c", code]) == 3
    assert capfd.readouterr().out.split() == ["git", "awk"]
    assert list(map(find_program, names)) == before


def test_share_runs_the_test_that_executes_a_changed_file_if_it_fits(tmp_path):
    write_suite(tmp_path, "@pytest.mark.slow\ndef test_a(): pass\n@pytest.mark.slow\ndef test_b(): pass\n")
    (tmp_path / "tests/durations.tsv").write_text("".join(f"9\tother\t1\ttests/test_it.py::test_{name}\n" for name in "ab"))
    (tmp_path / "tests/executed.tsv").write_text("harness/run/a.py\t3\ttests/test_it.py::test_a\n")
    (tmp_path / "harness/run").mkdir(parents=True)
    (tmp_path / "harness/run/a.py").touch()
    commit_suite(tmp_path)
    change = ["--round=0", "--changed=harness/run/a.py"]
    assert list_passed(tmp_path, "--share=600", *change) == ["a"]
    assert list_passed(tmp_path, "--share=0.001", *change) == []


def test_share_leaves_time_for_a_retry(tmp_path):
    write_suite(tmp_path, "@pytest.mark.smoke\ndef test_a(): assert not FIRST\n@pytest.mark.slow\ndef test_b(): pass\n")
    (tmp_path / "tests/durations.tsv").write_text("".join(f"200\tother\t1\ttests/test_it.py::test_{name}\n" for name in "ab"))
    commit_suite(tmp_path)
    assert list_passed(tmp_path, "--share=600", "--round=1") == []
    assert list_passed(tmp_path, "--share=600", "--round=1") == ["a", "b"]


def test_share_always_runs_short_tests_on_the_lab_and_long_ones_if_they_fit(tmp_path):
    on_lab = "@pytest.mark.kubernetes\n"
    write_suite(tmp_path, f"{on_lab}def test_short(): pass\n{on_lab}@pytest.mark.long\ndef test_long(): pass\ndef test_quick(): pass\n")
    (tmp_path / "tests/durations.tsv").write_text("90\tcluster\t1\ttests/test_it.py::test_long\n")
    commit_suite(tmp_path)
    passed = [list_passed(tmp_path, *words) for words in ([], ["--share=0.001", "--round=1"], ["--share=600", "--round=1"])]
    assert passed == [["quick"], ["short"], ["short", "long"]]


def test_shards_divide_the_selected_tests(tmp_path):
    write_suite(tmp_path, "@pytest.mark.slow\n@pytest.mark.parametrize('n', range(4))\ndef test_it(n): pass\n")
    assert [list_passed(tmp_path, "--all", "--shard", f"{index}/2") for index in (1, 2)] == [["it[0]", "it[1]"], ["it[2]", "it[3]"]]
    assert "'3/2' is not I/N with I from 1 to N" in run_pytest(tmp_path, "--shard=3/2").stderr


def test_only_passed_tests_are_measured(tmp_path):
    write_suite(tmp_path, "@pytest.mark.slow\n@pytest.mark.parametrize('n', range(2))\ndef test_it(n): assert n\n")
    run_pytest(tmp_path, "--all", "--note-slow")
    assert list(read_durations(tmp_path / "tests/durations.tsv")) == ["tests/test_it.py::test_it[1]"]


def test_no_file_imports_a_test_module_and_only_tests_import_from_tests():
    imports = {path: _find_imports(str(path), TOP) for folder in ("tests", "testkit", "bench") for path in (TOP / folder).rglob("*.py")}
    for path, names in imports.items():
        forbidden = r"tests\..*\btest_" if path.is_relative_to(TOP / "tests") else r"tests\b"
        assert not [name for name in names if re.match(forbidden, name)], path


RESUMED = """
def test_once(): assert FIRST
def test_skipped(): pytest.skip("no Go here")
def test_repaired(): assert not FIRST
def test_interrupted():
    if FIRST: raise KeyboardInterrupt
"""


@pytest.mark.slow
@pytest.mark.parametrize("options", ["", "-p xdist.plugin -n 1 --dist loadgroup"], ids=["alone", "xdist"])
def test_a_stopped_suite_goes_on_and_reports_all_sessions(tmp_path, options):
    write_suite(tmp_path, RESUMED)
    words = ["--all", "--resume=progress.jsonl", *options.split()]
    stopped = run_pytest(tmp_path, *words)
    assert stopped.returncode != 0 and "in all: 1 passed" in stopped.stdout, stopped.stdout + stopped.stderr
    with (tmp_path / "progress.jsonl").open("a") as file:
        file.write('{"id": "tests/te')
    resumed = run_pytest(tmp_path, *words)
    assert resumed.returncode == 0 and "3 passed, 0 failed, 1 skipped, 0 xfailed, 0 not run" in resumed.stdout
    assert re.search(r"no Go here.*\n.*test_skipped", resumed.stdout) and re.search(r"earlier failure.*\n.*test_repaired", resumed.stdout)
    assert run_pytest(tmp_path, *words, "-k", "once").returncode == 0
    assert run_pytest(tmp_path, "--resume=pytest.ini").returncode == pytest.ExitCode.USAGE_ERROR


UNFINISHED = """
@pytest.fixture
def broken(): raise RuntimeError
@pytest.fixture
def interrupted():
    yield
    if FIRST: raise KeyboardInterrupt
def test_set_up(broken): pass
def test_installed_later(): FIRST and pytest.skip()
def test_clean_up(interrupted): pass
"""


@pytest.mark.slow
def test_resume_counts_only_a_test_that_ran_to_its_end(tmp_path):
    write_suite(tmp_path, UNFINISHED)
    (tmp_path / "tests/test_module.py").write_text("import pytest\npytest.importorskip('not_installed')")
    assert "0 passed, 1 failed, 2 skipped, 0 xfailed, 1 not run" in run_pytest(tmp_path, "--resume=progress").stdout
    assert list_passed(tmp_path, "--resume=progress") == ["installed_later", "clean_up"]
    assert run_pytest(tmp_path, "--resume=progress", "-k", "misspelt").returncode == pytest.ExitCode.NO_TESTS_COLLECTED


@pytest.mark.slow
def test_resume_shows_a_failure_that_a_skip_followed(tmp_path):
    write_suite(tmp_path, "def test_it():\n    assert not FIRST\n    pytest.skip('no Docker')")
    run_pytest(tmp_path, "--resume=progress")
    assert re.search(r"failure.*no Docker.*\n.*::test_it", run_pytest(tmp_path, "--resume=progress").stdout)


@pytest.mark.slow
def test_resume_gives_no_counts_if_stopped_while_collecting(tmp_path):
    write_suite(tmp_path, "def test_a(): pass\ndef test_b(): pass\nif not FIRST: raise KeyboardInterrupt")
    assert "0 not run" in run_pytest(tmp_path, "--resume=progress", "-k", "test_a").stdout
    stopped = run_pytest(tmp_path, "--resume=progress")
    assert stopped.returncode == pytest.ExitCode.INTERRUPTED and "0 not run" not in stopped.stdout
