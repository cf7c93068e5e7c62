"""The compiler that a command leaves behind: when it starts, what it holds, and each way in which it ends.

Most tests start the real process with a stand-in for the list of kernels, whose last kernel takes until the test releases it.
"""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.check.jobs import background_compiler
from splitbrain.harness.check.jobs.background_compiler import LOCK_FILE, _lower_priority
from splitbrain.harness.compiled import cache, policy
from splitbrain.harness.compiled.signatures import read_signatures
from splitbrain.harness.core.settings.registry import list_registered
from splitbrain.harness.core.util import live_runs
from splitbrain.harness.core.util.live_runs import is_any_run_live, mark_run_as_live
from splitbrain.harness.experiments import batch
from splitbrain.harness.experiments.single_run import complete_run
from splitbrain.harness.testing import calls
from tests.harness.first_checks import is_alive, wait_until, write_queue

STAND_IN = """
import os, pathlib, signal, time, types
from splitbrain.harness.compiled import signatures

HERE = pathlib.Path(__file__).parent

def wait(signatures):
    (HERE / "alarm").write_text(str(signal.getitimer(signal.ITIMER_REAL)[0]))
    (HERE / "waiting").touch()
    while not (HERE / "release").exists():
        time.sleep(0.02)

quick = types.SimpleNamespace(load=lambda signatures: pathlib.Path(os.environ["SPLITBRAIN_KERNEL_CACHE"], "quick.kernel").touch())
slow = types.SimpleNamespace(load=wait)
signatures.read_signatures = lambda: {("sitecustomize", "quick"): ["i"], ("sitecustomize", "slow"): ["i"]}
"""
ADVICE = "`splitbrain prepare --kernels`"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    """Return an empty cache, on a machine with two cores and no runs, after a check that has requested the compiler."""
    monkeypatch.setenv(cache.FOLDER_VARIABLE, str(tmp_path / "kernels"))
    monkeypatch.delenv(policy.MODE_VARIABLE)
    monkeypatch.setattr(live_runs, "MARKER_PATH", str(tmp_path / "live-runs"))
    monkeypatch.setattr(background_compiler, "count_cores", lambda: 2)
    monkeypatch.setattr(background_compiler, "read_cpu_quota", lambda: 2)
    monkeypatch.setattr(background_compiler, "COMPILER_MEMORY", 0)
    monkeypatch.setattr(background_compiler, "_is_requested", True)
    monkeypatch.setattr(background_compiler, "_slow_checkers", set())
    monkeypatch.setattr(background_compiler, "_lower_priority", lambda pid: None)  # it would starve beside other tests
    return tmp_path / "kernels"


@pytest.fixture
def started(tmp_path, monkeypatch):
    """Return the list of the compilers that the test starts, all with the stand-in. Those that still run at its end are killed."""
    (tmp_path / "sitecustomize.py").write_text(STAND_IN)
    monkeypatch.syspath_prepend(tmp_path)
    pids, spawn = [], background_compiler._spawn
    monkeypatch.setattr(background_compiler, "_spawn", lambda *arguments: pids.append(spawn(*arguments)) or pids[-1])
    yield pids
    for pid in pids:
        with suppress(ChildProcessError):
            if os.waitpid(pid, os.WNOHANG)[0] == 0:
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)


@pytest.fixture
def compiler(started, tmp_path):
    """Return the pid of a compiler that has finished one kernel, and is busy with another."""
    background_compiler.start_if_requested()
    wait_until((tmp_path / "waiting").exists)
    return started[0]


def wait_for_exit(pid):
    wait_until(lambda: not is_alive(pid))
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def test_one_line_names_the_compiler_and_a_second_one_does_not_start(started, capfd):
    background_compiler.start_if_requested()
    out, err = capfd.readouterr()
    assert out == "" and err.count("\n") == 1 and f"process {started[0]} " in err and "SPLITBRAIN_KERNELS=foreground" in err
    background_compiler.start_if_requested()
    assert capfd.readouterr() == ("", "")
    assert len(started) == 1


def test_of_two_commands_that_end_at_once_only_one_starts_a_compiler(compiler, started, folder, monkeypatch):
    monkeypatch.setattr(background_compiler, "RETRY_AFTER_S", 0)
    assert background_compiler._try_to_start(folder) is None
    assert started == [compiler]


def test_it_holds_nothing_of_the_command(started, tmp_path, folder):
    with (tmp_path / "inherited").open("w") as file:
        os.set_inheritable(file.fileno(), True)
        background_compiler.start_if_requested()
    wait_until((tmp_path / "waiting").exists)
    process = Path(f"/proc/{started[0]}")
    assert os.getsid(started[0]) == started[0]
    assert os.readlink(process / "cwd") == "/"
    os.kill(started[0], signal.SIGSTOP)  # it opens and closes files all the time
    os.waitpid(started[0], os.WUNTRACED)
    files = [os.readlink(link) for link in (process / "fd").iterdir()]
    assert sorted(name for name in files if not name.startswith(("/proc/", "/sys/"))) == [*[os.devnull] * 3, str(folder / LOCK_FILE)]


def test_it_has_the_lowest_priority(started, monkeypatch):
    monkeypatch.setattr(background_compiler, "_lower_priority", _lower_priority)
    background_compiler.start_if_requested()
    assert os.getpriority(os.PRIO_PROCESS, started[0]) == 19
    assert os.sched_getscheduler(started[0]) == os.SCHED_IDLE


def test_it_ends_by_itself_and_is_not_started_again_at_once(compiler, started, tmp_path, folder, capfd):
    (tmp_path / "release").touch()
    assert wait_for_exit(compiler) == 0 and not background_compiler.is_running()
    background_compiler.start_if_requested()
    assert started == [compiler] and ADVICE in capfd.readouterr().err
    long_ago = (folder / LOCK_FILE).stat().st_mtime - background_compiler.RETRY_AFTER_S - 1
    os.utime(folder / LOCK_FILE, (long_ago, long_ago))
    background_compiler.start_if_requested()
    assert len(started) == 2
    assert (folder / LOCK_FILE).read_text() == f"{started[1]}\n"


def test_it_gives_way_when_memory_is_low(tmp_path, monkeypatch):
    monkeypatch.setattr(background_compiler.memory, "is_memory_low", lambda: True)
    monkeypatch.setattr(background_compiler, "time", SimpleNamespace(sleep=lambda _: pytest.fail("it has gone on")))
    monkeypatch.setattr(os, "_exit", sys.exit)
    lock_path = tmp_path / LOCK_FILE
    with lock_path.open("w") as lock, pytest.raises(SystemExit):
        background_compiler._exit_when_unwanted(lock_path, lock.fileno())
    assert not lock_path.exists(), "the next slow check continues the work"


def test_its_time_limit_ends_it_even_if_the_caller_ignores_alarms(started, tmp_path):
    handler = signal.signal(signal.SIGALRM, signal.SIG_IGN)
    try:
        background_compiler.start_if_requested()
    finally:
        signal.signal(signal.SIGALRM, handler)
    wait_until((tmp_path / "waiting").exists)
    assert 0 < float((tmp_path / "alarm").read_text()) <= background_compiler.TIME_LIMIT_S
    os.kill(started[0], signal.SIGALRM)
    assert wait_for_exit(started[0]) == -signal.SIGALRM


def test_a_later_run_stops_it_and_finished_kernels_stay(compiler, started, folder):
    with mark_run_as_live():
        assert wait_for_exit(compiler) == 0
    assert [path.name for path in folder.iterdir()] == ["quick.kernel"]
    background_compiler.start_if_requested()
    assert len(started) == 2, "the next slow check continues the work"


def test_deleting_its_file_stops_it(compiler):
    assert background_compiler.is_running()
    background_compiler.stop()
    assert wait_for_exit(compiler) == 0


def test_none_starts_during_a_run(started, capfd):
    with mark_run_as_live():
        background_compiler.start_if_requested()
    assert not started and ADVICE in capfd.readouterr().err


@pytest.mark.parametrize(
    ("name", "value"), [("count_cores", lambda: 1), ("read_cpu_quota", lambda: 1.9), ("COMPILER_MEMORY", 1 << 62)], ids=lambda _: ""
)
def test_none_starts_without_a_spare_core_and_memory(started, name, value, monkeypatch, capfd):
    monkeypatch.setattr(background_compiler, name, value)
    background_compiler.start_if_requested()
    assert not started and ADVICE in capfd.readouterr().err


def test_none_starts_without_a_writable_cache(started, monkeypatch, capfd):
    monkeypatch.setenv(cache.FOLDER_VARIABLE, f"{__file__}/kernels")
    background_compiler.start_if_requested()
    assert not started and cache.FOLDER_VARIABLE in capfd.readouterr().err


@pytest.mark.parametrize(("mode", "is_requested"), [("foreground", True), ("plain", True), ("compile", True), ("auto", False)])
def test_none_starts_if_it_is_switched_off_or_not_requested(started, mode, is_requested, monkeypatch, capfd):
    monkeypatch.setenv(policy.MODE_VARIABLE, mode)
    monkeypatch.setattr(background_compiler, "_is_requested", is_requested)
    background_compiler.start_if_requested()
    assert not started and capfd.readouterr() == ("", "")


@pytest.mark.costly
@pytest.mark.parametrize(("mode", "passed_on"), [("", "foreground"), ("auto", "foreground"), ("plain", "plain"), ("compile", "compile")])
def test_the_commands_of_a_series_or_a_library_call_leave_no_compiler(mode, passed_on, monkeypatch):
    monkeypatch.setenv(policy.MODE_VARIABLE, mode)
    command = ["printenv", policy.MODE_VARIABLE]
    assert calls._run_process(command)[1].strip() == passed_on
    assert type(batch._children)().start(command).communicate()[0].strip() == passed_on


def test_a_run_is_live_from_its_preparation_until_its_check(tmp_path):
    seen = {}

    class Checked(Exception):
        pass

    class Run:
        quiet = True

        def prepare(self, run_id):
            seen["prepare"] = is_any_run_live()
            return tmp_path

        def execute(self, folder, run_id):
            seen["execute"] = is_any_run_live()
            return 0

        def check(self, folder, process_exit):
            seen["check"] = is_any_run_live()
            raise Checked

    with pytest.raises(Checked):
        complete_run(Run(), in_child=False)
    assert seen == {"prepare": True, "execute": True, "check": False}


def test_runs_may_overlap_and_a_killed_one_leaves_no_mark():
    hold = "import sys; from splitbrain.harness.core.util import live_runs as m; m.MARKER_PATH = sys.argv[1]\n"
    hold += "with m.mark_run_as_live(): print(flush=True); input()"
    with subprocess.Popen([sys.executable, "-P", "-c", hold, live_runs.MARKER_PATH], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as run:
        with mark_run_as_live():
            run.stdout.readline()
        assert is_any_run_live()
        run.kill()
    assert not is_any_run_live()


@pytest.mark.parametrize("make", [Path.touch, Path.mkdir, lambda path: path.symlink_to("nowhere")], ids=["file", "folder", "link"])
def test_an_unusable_marker_stops_neither_runs_nor_compilers(make):
    make(Path(live_runs.MARKER_PATH))
    with mark_run_as_live():
        assert not is_any_run_live()


def test_the_kernels_of_the_check_come_first(monkeypatch):
    order = []

    class Module:
        def __init__(self, name):
            self.name = name

        def __getattr__(self, kernel):
            return self

        def load(self, signatures):
            order.append(self.name.removeprefix("splitbrain."))

    monkeypatch.setattr(background_compiler, "import_module", Module)
    background_compiler._compile_all(["list-append"])
    assert len(order) == len(read_signatures())
    expected = [
        "checkers.list_append.kernels",
        "harness.history.arrays.txn_kernels",
        "harness.history.arrays.csv_kernels",
        "checkers.linearizable.kernels",
    ]
    assert sorted(expected, key=order.index) == expected


def test_the_compiler_is_told_which_checkers_were_slow(started, tmp_path):
    background_compiler.request_compiler(["list-append", "stats", "./mine.py"])
    background_compiler.start_if_requested()
    wait_until((tmp_path / "waiting").exists)
    assert Path(f"/proc/{started[0]}/cmdline").read_text().endswith(f"{live_runs.MARKER_PATH}\0list-append\0")


def test_the_names_that_decide_the_order_exist():
    by_checker = background_compiler._KERNELS_BY_CHECKER
    assert set(by_checker) <= set(list_registered("checkers"))
    for part in set(background_compiler._COMMON_KERNELS).union(*by_checker.values()):
        assert any(f".{part}." in f"{module}." for module, _ in read_signatures()), part


@pytest.mark.slow
def test_the_command_returns_its_verdict_and_the_compiler_goes_on_without_the_history(tmp_path, folder):
    start = (
        "from splitbrain.harness.check.jobs import background_compiler, first_check\n"
        "from splitbrain.harness.core.util import live_runs\n"
        f"live_runs.MARKER_PATH = {live_runs.MARKER_PATH!r}\n"
        "background_compiler.has_spare_core, background_compiler._lower_priority = lambda: True, lambda pid: None\n"
        "first_check.MIN_PLAIN_TIME_S, first_check._should_race = 0, lambda size: False\n"
        "from splitbrain.__main__ import entry; entry()"
    )
    path = write_queue(tmp_path / "h.log", 10_000)
    try:
        done = subprocess.run([sys.executable, "-P", "-c", start, "check", path], capture_output=True, text=True)
        path.unlink()
        pid = int((folder / LOCK_FILE).read_text())
        assert done.returncode == 1 and "INVALID" in done.stdout and done.stderr.startswith(f"process {pid} compiles")
        assert background_compiler.is_running(), "the command's pipes were closed only when the compiler ended"
        wait_until(lambda: list(folder.glob("splitbrain.*.kernel")))
    finally:
        background_compiler.stop()
    wait_until(lambda: not is_alive(pid))
