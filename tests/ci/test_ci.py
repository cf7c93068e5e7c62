"""Tests CI's own rules on small temporary suites: the tiers, the isolation of quick tests, retries, skips and resuming."""

import os
import re
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from testkit import bare_machine
from testkit.programs import find_program
from tests.ci.retries import Failure, find_wrong_verdict, refuse_retry

TOP = Path(__file__).parents[2]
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
    (folder / "pytest.ini").write_text("[pytest]\ntestpaths = tests\nfilterwarnings = ignore::pytest.PytestUnknownMarkWarning\n")
    (folder / "tests" / "test_it.py").write_text(SUITE + body)


def costly(*values):
    """Return a case that only CI runs, since each starts pytest."""
    return pytest.param(*values, marks=pytest.mark.costly)


TIMING = "@pytest.mark.timing\ndef test_it(tmp_path):\n    "


@pytest.mark.costly
@pytest.mark.parametrize(
    ("body", "code", "printed"),
    [
        costly(TIMING + "assert not FIRST", 0, "retried: tests/test_it.py::test_it: passed"),
        costly(TIMING + "valid = run(tmp_path, 'a', 'unknown', True)\n    assert valid is True", 0, "first try: unknown"),
        costly("def test_it():\n    assert not FIRST", 1, "it is not marked `timing`"),
        (TIMING + "valid = run(tmp_path, 'a', False, True)\n    assert valid is True", 1, "it failed on a verdict"),
        costly(TIMING + "valid = run(tmp_path, 'a', True, False)\n    assert valid is False", 1, "it failed on a verdict"),
        costly(
            TIMING + "assert run(tmp_path, 'a', False, True) == run(tmp_path, 'b', 'unknown', True)", 1, "a wrong verdict is not forgiven"
        ),
        costly(TIMING + "assert False", 1, "failed again"),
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
        costly("@pytest.mark.skipif(True, reason='no recorded histories here')\ndef test_it(): pass", 1),
        ("def test_it(): pytest.skip('no Go here')", 1),
        costly("pytest.importorskip('not_installed')\ndef test_it(): pass", 2),
        costly("def test_it(): pytest.skip('no IPv6 here')", 0),
    ],
)
def test_skip_for_missing_software_fails(tmp_path, body, code):
    write_suite(tmp_path, body)
    done = run_pytest(tmp_path, "--no-skips")
    assert done.returncode == code and ("CI does not accept" in done.stdout) == bool(code), done.stdout


@pytest.mark.costly
@pytest.mark.parametrize(
    ("statement", "outcome"),
    [
        ("subprocess.run(['no-such-server'])", "skipped"),
        costly("require_program('no-such-server')", "skipped"),
        costly("subprocess.run(['./no-such-server'])", "failed"),  # the test should have built it
        costly("open('no-such-server')", "failed"),
        costly("eval('run([name])', {'__name__': 'splitbrain.cli', 'run': subprocess.run, 'name': 'no-such-server'})", "failed"),
    ],
    ids=["by name", "required", "own file", "no program", "started by Splitbrain"],
)
def test_a_missing_program_skips_a_test_except_in_ci(tmp_path, statement, outcome):
    write_suite(tmp_path, f"import subprocess\nfrom testkit.programs import require_program\ndef test_it(): {statement}")
    printed = run_pytest(tmp_path, "-ra").stdout
    assert f"1 {outcome}" in printed and "no-such-server" in printed
    assert run_pytest(tmp_path, "--no-skips").returncode == 1


def test_skips_take_one_line_that_counts_them_all(tmp_path):
    write_suite(tmp_path, "@pytest.mark.parametrize('why', 'aaaabbbccde')\ndef test_it(why): pytest.skip(f'lacks {why}')")
    (line,) = [line for line in run_pytest(tmp_path).stdout.splitlines() if "lacks" in line]
    assert re.findall(r"\d+", line) == ["4", "3", "2", "2"]


def list_passed(folder, *words):
    return re.findall(r"PASSED \S+::test_(\S+)", run_pytest(folder, "-rp", *words).stdout)


IN_CI = ["timing", "costly", "external", "cluster", "docker_smoke", "slow_smoke"]
IN_GATE = [*IN_CI, "slow", "costly_slow", "external_slow", "docker_long_gate"]
MARKED = [*IN_GATE, "docker", "kubernetes", "long", "slow_long", "cluster_slow", "docker_slow"]


@pytest.mark.parametrize(
    ("words", "selected"),
    [
        ("", ["timing"]),
        costly("tests", ["timing"]),
        ("--ci", IN_CI),
        costly("--ci --gate", IN_GATE),
        costly("--all", MARKED),
        costly("tests/test_it.py", MARKED),
        costly("--ci tests/test_it.py", IN_CI),
    ],
)
def test_markers_decide_the_tier(tmp_path, words, selected):
    body = ""
    for name in MARKED:
        body += "".join(f"@pytest.mark.{marker}\n" for marker in name.split("_"))
        body += f"def test_{name}(): pass\n"
    write_suite(tmp_path, body)
    assert list_passed(tmp_path, *words.split()) == selected


@pytest.mark.parametrize(("words", "cases"), [("", "bc"), costly("--ci", "abcd")])
def test_only_the_first_cases_may_be_quick(tmp_path, words, cases):
    body = "@pytest.mark.costly_after(2)\n"
    body += "@pytest.mark.parametrize('case', [pytest.param('a', marks=pytest.mark.costly), *'bcd'])\n"
    write_suite(tmp_path, body + "def test_it(case): pass\n")
    assert list_passed(tmp_path, *words.split()) == [f"it[{case}]" for case in cases]


# Each statement, and the marker that it needs. Audit events stand for other hosts, so that a broken hook lets nothing out.
CONNECT = "import os, socket; socket.socket(socket.AF_UNIX).connect(os.environ['DOCKER_HOST'].removeprefix('unix://'))"
ATTEMPTS = {
    CONNECT: "docker",
    f"subprocess.run([sys.executable, '-c', {CONNECT!r}])": "docker",
    "sys.audit('socket.connect', socket.socket(socket.AF_UNIX), '/var/run/docker.sock')": "docker",
    "os.system('mmdebstrap --version')": "docker",
    "subprocess.run(['redis-server', '--version']); pytest.skip()": "cluster",
    "subprocess.run(['/not/installed/postgres'])": "cluster",
    "subprocess.run([sys.executable, '-m', 'pip', '--version'])": "external",
    "sys.audit('socket.getaddrinfo', 'example.org', 443)": "external",
    "sys.audit('socket.connect', socket.socket(), ('192.0.2.1', 443))": "external",
}


@pytest.fixture
def engine(tmp_path, monkeypatch):
    """A socket that stands for the machine's Engine."""
    monkeypatch.chdir(tmp_path)  # a socket's path must be short
    monkeypatch.setenv("DOCKER_HOST", "unix://engine")
    with socket.create_server("engine", family=socket.AF_UNIX) as server:
        server.setblocking(False)
        yield server


def test_a_quick_test_that_asks_for_more_fails_with_its_marker_even_if_it_catches_the_error(tmp_path, engine):
    body = f"import contextlib, subprocess, sys\nwith contextlib.suppress(OSError): {CONNECT}\n"
    for number, statement in enumerate(ATTEMPTS):
        body += f"def test_{number}():\n    with contextlib.suppress(OSError): {statement}\n"
    write_suite(tmp_path, body + "def test_innocent(): pass\n")
    printed = run_pytest(tmp_path, "-rN").stdout
    assert re.findall(r"add @pytest.mark.(\w+)", printed) == list(ATTEMPTS.values())
    assert f"{len(ATTEMPTS)} failed, 1 passed" in printed
    with pytest.raises(BlockingIOError):
        engine.accept()


def test_only_a_marked_test_reaches_the_engine_when_all_tests_run(tmp_path, engine):
    marked = f"@pytest.mark.docker\ndef test_marked(): {CONNECT}; assert os.environ['PATH'] == {os.environ['PATH']!r}\n"
    write_suite(tmp_path, f"def test_before(): {CONNECT}\n{marked}def test_after(): {CONNECT}\n")
    assert list_passed(tmp_path, "--all") == ["marked"]
    engine.accept()[0].close()
    with pytest.raises(BlockingIOError):
        engine.accept()


@pytest.mark.costly
@pytest.mark.parametrize(("user", "is_refused"), [("test_marked", False), ("test_quick", True)])
def test_a_clean_up_after_a_quick_test_is_refused_only_if_its_set_up_was_isolated(tmp_path, engine, user, is_refused):
    fixture = f"@pytest.fixture(scope='session')\ndef project():\n    yield\n    {CONNECT}\n"
    tests = "@pytest.mark.docker\ndef test_marked(): pass\ndef test_quick(): pass\n".replace(f"{user}()", f"{user}(project)")
    write_suite(tmp_path, fixture + tests)
    done = run_pytest(tmp_path, "--all")
    assert ("add @pytest.mark.docker" in done.stdout, done.returncode) == (is_refused, int(is_refused))


def test_a_quick_test_is_isolated_again_after_such_a_clean_up(tmp_path, engine):
    fixtures = "@pytest.fixture(scope='class')\ndef project(): yield\n"
    tests = "class TestIt:\n    @pytest.mark.docker\n    def test_marked(self, project): pass\n    def test_quick(self): pass\n"
    write_suite(tmp_path, f"{fixtures}{tests}def test_later(): {CONNECT}\n")
    assert "1 failed, 2 passed" in run_pytest(tmp_path, "--all").stdout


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


def find_imports(path):
    statements = re.findall(r"^\s*from ([\w.]+) import (\([^)]*\)|.*)", path.read_text(), re.MULTILINE)
    return {f"{package}.{name}" for package, names in statements for name in re.findall(r"\w+", names)}


def test_no_file_imports_a_test_module_and_only_tests_import_from_tests():
    imports = {path: find_imports(path) for folder in ("tests", "testkit", "bench") for path in (TOP / folder).rglob("*.py")}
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
