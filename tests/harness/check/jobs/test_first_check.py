"""A check without cached kernels: who answers, that the verdict is the same, what stays cached, and that no compiler is left.

Most tests give `check_soonest` a check whose two paths say which of them ran, and that calls one real, tiny kernel.
"""

import fcntl
import json
import os
import resource
import signal
import subprocess
import sys
import threading
import time
from itertools import count
from pathlib import Path

import pytest

from splitbrain.harness.check import checking
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs import background_compiler, budget, first_check
from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import Case, CheckRequest
from splitbrain.harness.cli.commands.convert_command import convert_command
from splitbrain.harness.compiled import cache, machine_code, parallel, policy
from splitbrain.harness.compiled.kernels import Kernel, is_cold
from splitbrain.harness.compiled.policy import NotCompiled, Policy, apply_policy, run_without_compiling, use_kernels
from splitbrain.harness.core.errors import HistoryError, UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.util import live_runs, memory
from splitbrain.harness.core.verdicts.verdict import Reason, Verdict
from splitbrain.harness.history import pipes, write_edn
from splitbrain.harness.history.history import History
from splitbrain.harness.store.results import combine_verdicts
from tests.harness.first_checks import is_alive, wait_until, write_queue

pytestmark = [pytest.mark.forks, pytest.mark.filterwarnings("ignore:.*multi-threaded.*fork:DeprecationWarning")]
COMMAND = [sys.executable, "-P", "-m", "splitbrain"]


def double(number):
    return 2 * number


def make_kernel():
    """Return a kernel that this process has not loaded."""
    return Kernel(double, {})


@pytest.fixture(scope="module", autouse=True)
def _load_numba():
    """Compile and link once, so that forked compilers neither import numba nor add the runtime to a test's cache."""
    from splitbrain.harness.compiled.compiler import compile_kernel

    machine_code.link_code("double", compile_kernel(make_kernel(), "i"))


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    """Return an empty cache, on a machine with two cores and no runs."""
    monkeypatch.setenv(cache.FOLDER_VARIABLE, str(tmp_path / "kernels"))
    monkeypatch.delenv(policy.MODE_VARIABLE)
    monkeypatch.delenv("NUMBA_DISABLE_JIT", raising=False)
    monkeypatch.setattr(background_compiler, "count_cores", lambda: 2)
    monkeypatch.setattr(background_compiler, "read_cpu_quota", lambda: 2)
    monkeypatch.setattr(background_compiler, "_is_requested", False)
    monkeypatch.setattr(live_runs, "MARKER_PATH", str(tmp_path / "live-runs"))
    monkeypatch.setattr(policy, "_announced", False)
    yield tmp_path / "kernels"
    policy.set_policy(None)


def never():
    threading.Event().wait()


def by_kernel():
    return Verdict(True, facts={"by": "kernel", "twice": make_kernel()(21)})


def by_python():
    return Verdict(True, facts={"by": "python"})


def make_case(length=1):
    return Case("h", History([Op(0, 0, 0, "invoke", "read", None)] * length), [CheckerSpec("model")], CheckContext())


def read_case():
    use_kernels()
    return make_case()


def race(plain=by_python, compiled=by_kernel, read=read_case, timeout_s=100, path=Path(__file__)):
    """Return the checker's entry in the results, after making sure that no process is left."""

    def check(case):
        verdicts = run_jobs([Job("model", lambda: compiled() if use_kernels() else plain())], timeout_s, 1000)
        return combine_verdicts("h", verdicts, "", [])

    before = list_descendants(os.getpid())
    try:
        return first_check.check_soonest(path, read, check, check)[1].checkers["model"]
    finally:
        assert list_descendants(os.getpid()) <= before


def list_descendants(pid):
    parents = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            parents[int(stat.parent.name)] = int(stat.read_text().rpartition(")")[2].split()[1])
        except OSError:
            continue
    found = {pid}
    while more := {child for child, parent in parents.items() if parent in found} - found:
        found |= more
    return found - {pid}


def test_the_plain_path_answers_if_it_is_faster_and_finished_kernels_stay(capfd):
    def plain():
        wait_until(lambda: not cache.is_empty())
        return by_python()

    assert race(plain, lambda: (by_kernel(), never()))["facts"] == {"by": "python"}
    assert not use_kernels(), "a report or an explanation would compile"
    assert race(never)["facts"] == {"by": "kernel", "twice": 42}
    assert capfd.readouterr() == ("", "")


@pytest.mark.costly
def test_the_compiler_answers_if_it_is_faster():
    assert race(never)["facts"] == {"by": "kernel", "twice": 42}
    assert not is_cold(make_kernel()) and use_kernels()


def test_a_kernel_missing_from_a_partial_cache_is_noticed_in_a_checkers_thread(folder):
    folder.mkdir()
    (folder / "other.kernel").touch()

    def compiled():
        parallel.run_in_threads(lambda number: number and make_kernel()(1), 2)
        never()

    assert race(compiled=compiled)["facts"] == {"by": "python"}


def fail_for_memory():
    raise MemoryError


@pytest.mark.slow
@pytest.mark.parametrize("cores", [1, 2])
@pytest.mark.parametrize("plain", [lambda: Verdict("unknown", reason="too hard"), fail_for_memory, never])
def test_what_the_plain_path_cannot_decide_gets_the_compiled_verdict(plain, cores, monkeypatch):
    monkeypatch.setattr(background_compiler, "count_cores", lambda: cores)
    assert race(plain, timeout_s=2 if plain is never else 100)["facts"]["by"] == "kernel"


@pytest.mark.costly
def test_a_history_too_large_for_objects_is_read_with_kernels():
    def read():
        if not use_kernels():
            raise memory.TooLargeError("too large")
        return make_case()

    assert race(read=read)["facts"]["by"] == "kernel"


def test_a_damaged_history_is_reported_without_waiting():
    def read():
        if use_kernels():
            never()
        raise HistoryError("line 3")

    with pytest.raises(HistoryError, match="line 3"):
        race(read=read)


def test_a_compiler_that_fails_does_not_decide(tmp_path):
    def compiled():
        (tmp_path / "pid").write_text(f"{os.getppid()} ")
        raise ImportError("numba is broken")

    def plain():
        pid = wait_until(lambda: (tmp_path / "pid").exists() and (tmp_path / "pid").read_text().strip())
        wait_until(lambda: not is_alive(int(pid)))
        return by_python()

    assert race(plain, compiled)["facts"] == {"by": "python"}


@pytest.mark.costly
def test_results_for_a_file_that_grew_are_not_mixed_with_the_shorter_history():
    parent = os.getpid()

    def read():
        use_kernels()
        return make_case(1 if os.getpid() == parent else 2)

    facts = race(lambda: Verdict("unknown"), lambda: Verdict(True, facts={"for": os.getppid()}), read)["facts"]
    assert facts == {"for": parent}


@pytest.mark.costly
@pytest.mark.parametrize(("min_time_s", "is_requested"), [(0, True), (1000, False)])
def test_no_check_of_a_series_waits_and_only_a_slow_one_requests_the_compiler(min_time_s, is_requested, monkeypatch, capfd):
    monkeypatch.setattr(first_check, "MIN_PLAIN_TIME_S", min_time_s)
    if is_requested:
        monkeypatch.setattr(first_check, "_measure_cpu_time", count(step=100).__next__)
    assert [race(compiled=never)["facts"]["by"] for _ in range(3)] == ["python"] * 3
    assert background_compiler._is_requested is is_requested
    assert capfd.readouterr() == ("", "")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("codes", "answering"), [(["nothing-observed"], "python"), (["over-budget"], "kernel"), (["no-real-time", "over-budget"], "kernel")]
)
def test_an_unknown_waits_for_the_compiler_only_if_kernels_could_change_it(codes, answering, monkeypatch):
    monkeypatch.setattr(background_compiler, "count_cores", lambda: 1)

    def plain():
        verdict = Verdict("unknown", facts={"by": "python"})
        verdict.set_reasons(*(Reason(code, code) for code in codes))
        return verdict

    assert race(plain)["facts"]["by"] == answering


@pytest.mark.parametrize(("code", "is_decided"), [(budget.STOPPED, False), ("nothing-observed", True)])
def test_any_checker_that_was_stopped_leaves_the_history_undecided(code, is_decided):
    verdict = Verdict("unknown")
    verdict.set_reasons(Reason(code, code))
    results = combine_verdicts("h", {"model": Verdict(False), "stats": verdict}, "", [])
    assert first_check._is_decided(make_case(), results) is is_decided


def test_a_file_is_not_kept_like_a_pipe(tmp_path):
    path = tmp_path / "h.jsonl"
    with pipes.keep_pipes():
        for content in (b"short", b"it has grown"):
            path.write_bytes(content)
            assert pipes.read_bytes(path) == content


def count_compilers(**options):
    """Return how many compilers run beside the plain path."""
    before = list_descendants(os.getpid())

    def plain():
        children = Path(f"/proc/{os.getppid()}/task/{os.getppid()}/children").read_text().split()
        return Verdict(True, facts={"compilers": len(set(map(int, children)) - before - {os.getpid()})})

    return race(plain, never, **options)["facts"]["compilers"]


@pytest.mark.costly
def test_no_compiler_starts_while_a_run_is_live():
    with live_runs.mark_run_as_live():
        assert count_compilers() == 0
    assert count_compilers() == 1


def test_a_run_that_starts_stops_the_compiler(tmp_path):
    def compiled():
        (tmp_path / "pid").write_text(f"{os.getppid()} ")
        never()

    def plain():
        pid = wait_until(lambda: (tmp_path / "pid").exists() and (tmp_path / "pid").read_text().strip())
        with live_runs.mark_run_as_live():
            wait_until(lambda: not is_alive(int(pid)))
        return by_python()

    assert race(plain, compiled)["facts"] == {"by": "python"}


@pytest.mark.costly
@pytest.mark.parametrize("takes_over", [False, True])
def test_only_a_large_history_replaces_the_background_compiler(takes_over, folder, monkeypatch):
    monkeypatch.setattr(first_check, "MIN_TAKEOVER_BYTES", first_check._estimate_size(Path(__file__)) + (0 if takes_over else 1))
    folder.mkdir()
    with (folder / background_compiler.LOCK_FILE).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert count_compilers() == int(takes_over)
        assert background_compiler.is_running() is not takes_over


@pytest.mark.costly
def test_the_compiler_has_a_low_priority(tmp_path, monkeypatch):
    def compile_noting_priority(kernel, signature, real=Kernel._compile):
        (tmp_path / "nice").write_text(str(os.nice(0)))
        return real(kernel, signature)

    monkeypatch.setattr(Kernel, "_compile", compile_noting_priority)
    facts = race(never, lambda: Verdict(True, facts={"twice": make_kernel()(1), "nice": os.nice(0)}))["facts"]
    assert facts == {"twice": 2, "nice": os.nice(0)}, "a checker's time limit needs the usual priority"
    assert int((tmp_path / "nice").read_text()) == min(19, os.nice(0) + parallel.LOW_PRIORITY)


def test_a_very_large_history_is_not_tried_on_the_plain_path(tmp_path):
    with (tmp_path / "history.jsonl").open("wb") as file:
        file.truncate(first_check.MAX_PLAIN_BYTES)
    assert race(path=tmp_path)["facts"]["by"] == "kernel"


def test_short_lines_count_as_longer_ones(tmp_path):
    (tmp_path / "h").write_text("enq 1 0 1\n" * 1000)
    assert first_check._estimate_size(tmp_path / "h") == pytest.approx(1000 * first_check.BYTES_PER_LINE, rel=0.01)


@pytest.mark.parametrize(("max_plain_bytes", "answering"), [(1001, "python"), (1000, "kernel")])
def test_a_pipe_is_read_once_and_then_treated_like_a_file(max_plain_bytes, answering, monkeypatch):
    monkeypatch.setattr(first_check, "MAX_PLAIN_BYTES", max_plain_bytes)
    monkeypatch.setattr(background_compiler, "count_cores", lambda: 1)
    read_fd, write_fd = os.pipe()
    os.write(write_fd, b"x" * 1000)
    os.close(write_fd)
    path = Path(f"/dev/fd/{read_fd}")

    def read():
        assert pipes.read_bytes(path) == b"x" * 1000
        return read_case()

    with os.fdopen(read_fd):
        assert race(read=read, path=path)["facts"]["by"] == answering
        assert pipes.get_kept_bytes(path) is None


@pytest.mark.costly
def test_a_history_from_a_pipe_is_checked_without_compiling(tmp_path, monkeypatch):
    monkeypatch.setattr(background_compiler, "count_cores", lambda: 1)
    with subprocess.Popen(["cat", write_queue(tmp_path / "h.log", 10_000)], stdout=subprocess.PIPE) as writer:
        results = checking.check_path(Path(f"/dev/fd/{writer.stdout.fileno()}"), CheckRequest())
    assert results.valid is False and cache.is_empty()
    assert not use_kernels(), "the history was too small to need kernels"


def test_a_conversion_does_not_wait_for_the_compiler(tmp_path, monkeypatch):
    monkeypatch.setattr(write_edn, "MIN_KERNEL_OPS", 1)
    monkeypatch.setattr(first_check, "MIN_PLAIN_TIME_S", 0)
    ops = [{"process": 0, "type": kind, "f": "write", "value": 1} for kind in ("invoke", "ok")]
    (tmp_path / "h.jsonl").write_text("".join(json.dumps(op) + "\n" for op in ops))
    assert convert_command(tmp_path / "h.jsonl", tmp_path / "h.edn", "auto", "") == 0
    assert (tmp_path / "h.edn").read_text().count(":f :write") == 2
    assert cache.is_empty() and background_compiler._is_requested


@pytest.mark.costly
@pytest.mark.parametrize(
    ("name", "value"), [("count_cores", lambda: 1), ("read_cpu_quota", lambda: 1.5), ("COMPILER_MEMORY", 1 << 62)], ids=lambda _: ""
)
def test_no_compiler_starts_without_a_spare_core_and_memory(name, value, monkeypatch):
    monkeypatch.setattr(first_check if name == "COMPILER_MEMORY" else background_compiler, name, value)
    before = list_descendants(os.getpid())
    assert race(lambda: Verdict(True, facts={"processes": len(list_descendants(os.getppid()) - before)}), never)["facts"]["processes"] == 1


@pytest.mark.parametrize(
    ("files", "cores"),
    [
        ({"cpu.max": "150000 100000\n"}, 1.5),
        ({"cpu.max": "max 100000\n"}, float("inf")),
        ({"cpu/cpu.cfs_quota_us": "50000\n", "cpu/cpu.cfs_period_us": "100000\n"}, 0.5),
        ({"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"}, float("inf")),
        ({}, float("inf")),
    ],
)
def test_a_containers_quota_is_read(tmp_path, files, cores):
    (tmp_path / "cpu").mkdir()
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    assert parallel.read_cpu_quota(tmp_path) == cores


@pytest.mark.costly
def test_without_a_writable_cache_both_paths_work(monkeypatch):
    monkeypatch.setenv(cache.FOLDER_VARIABLE, f"{__file__}/kernels")
    assert race(compiled=never)["facts"]["by"] == "python"
    assert race(never)["facts"]["by"] == "kernel" and cache.is_empty()


def test_a_read_only_cache_is_used(monkeypatch):
    make_kernel()(1)
    monkeypatch.setattr(cache, "_ensure_writable", lambda folder: False)
    with apply_policy(Policy.CACHED):
        assert use_kernels() and make_kernel()(2) == 4


@pytest.mark.costly
def test_a_library_may_check_from_any_thread():
    assert parallel.run_in_threads(lambda number: number and race(never), 2)[1]["facts"]["by"] == "kernel"


@pytest.mark.costly
def test_the_environment_chooses_a_path(monkeypatch):
    monkeypatch.setenv(policy.MODE_VARIABLE, "plain")
    assert race(compiled=never)["facts"]["by"] == "python"
    monkeypatch.setenv(policy.MODE_VARIABLE, "foreground")
    assert race(compiled=never)["facts"]["by"] == "python"
    monkeypatch.setenv(policy.MODE_VARIABLE, "compile")
    assert race()["facts"]["by"] == "kernel"
    monkeypatch.setenv(policy.MODE_VARIABLE, "fast")
    with pytest.raises(UsageError, match="SPLITBRAIN_KERNELS is 'fast'"):
        race()


def test_a_kernel_that_the_verdict_needs_is_compiled_on_the_plain_path_too(monkeypatch):
    monkeypatch.setattr(background_compiler, "count_cores", lambda: 1)
    assert race(by_kernel, never)["facts"]["twice"] == 42


def test_nothing_is_compiled_during_a_run():
    assert run_without_compiling(lambda: by_kernel() if use_kernels() else by_python()) == by_python()
    with pytest.raises(NotCompiled):
        run_without_compiling(lambda: run_jobs([Job("hard", by_kernel)], 100, 1000))
    assert cache.is_empty()
    make_kernel()(1)
    assert run_without_compiling(lambda: by_kernel() if use_kernels() else by_python()) == by_kernel()


@pytest.mark.costly
def test_compiling_counts_against_neither_limit_of_a_checker():
    def judge():
        with policy.permit_compilation():
            held = bytearray(200 << 20)
        assert len(bytearray(20 << 20)) and resource.getrlimit(resource.RLIMIT_DATA)[0] != resource.RLIM_INFINITY
        return Verdict(True, facts={"over": len(held) + len(bytearray(100 << 20))})

    assert "memory limit of 50 MB" in run_jobs([Job("a", judge)], 100, 50)["a"].reason
    assert run_jobs([Job("a", judge)], 100, 150)["a"].valid is True
    child = budget._Child(Job("a", judge), 0, time.monotonic() + 50)
    child.receive(budget.COMPILING)
    assert child.deadline == float("inf")
    child.receive(budget.COMPILED + b"{}")
    assert child.deadline <= time.monotonic() + 50 and b"".join(child.chunks) == b"{}"


def test_the_compiler_does_not_run_a_users_checker(tmp_path):
    (tmp_path / "mine.py").write_text(f"class Mine:\n    def check(self, history, context):\n        open('{tmp_path}/ran', 'w')\n")
    case = make_case()._replace(specs=[CheckerSpec(f"{tmp_path}/mine.py:Mine"), CheckerSpec("stats")])
    assert checking._check_builtin(case, CheckRequest()) is None and not (tmp_path / "ran").exists()
    assert checking._check_builtin(case._replace(specs=case.specs[1:]), CheckRequest()).checkers.keys() == {"stats"}


@pytest.mark.costly
@pytest.mark.parametrize("damage", [lambda data: b"", lambda data: data[:-100], lambda data: bytes(len(data))])
def test_a_damaged_cache_is_repaired(folder, damage):
    make_kernel()(1)
    (path,) = folder.iterdir()
    path.write_bytes(damage(path.read_bytes()))
    path.with_name(f"{path.name}.123").write_text("what a killed process had written")
    assert is_cold(make_kernel()) and make_kernel()(2) == 4
    assert list(folder.iterdir()) == [path] and not is_cold(make_kernel())


def test_a_damaged_runtime_is_not_linked(folder):
    image = machine_code._load_runtime()
    (path,) = folder.iterdir()
    content = path.read_bytes()
    assert machine_code._load_runtime() == image
    path.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
    assert machine_code._load_runtime() == image and path.read_bytes() == content


@pytest.mark.costly
def test_compilers_at_once_leave_a_usable_cache(folder):
    verdicts = run_jobs([Job(str(number), by_kernel) for number in range(4)], 100, 1000, at_once=4)
    assert [verdict.facts["twice"] for verdict in verdicts.values()] == [42] * 4
    with apply_policy(Policy.CACHED):
        assert make_kernel()(2) == 4
    assert len(list(folder.iterdir())) == 1


def is_compiling(pid):
    try:
        return "/numba/" in Path(f"/proc/{pid}/maps").read_text()
    except OSError:
        return False


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
@pytest.mark.parametrize("platform", ["linux", "darwin"])
def test_no_compiler_outlives_the_command(tmp_path, number, platform):
    start = (
        "import types; from splitbrain.harness.check.jobs import first_check; from splitbrain.harness.core.util import child_process\n"
        f"first_check.background_compiler.has_spare_core, first_check.live_runs.MARKER_PATH = lambda: True, {live_runs.MARKER_PATH!r}\n"
        "first_check._is_decided = lambda case, results: False\n"  # so the command cannot end before the compiler
        f"child_process.sys = types.SimpleNamespace(platform={platform!r})\n"
        "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n"
        "from splitbrain.__main__ import entry; entry()"
    )
    command = [sys.executable, "-P", "-c", start, "check", write_queue(tmp_path / "h.log", 100_000)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as check:
        wait_until(lambda: any(map(is_compiling, list_descendants(check.pid))))
        processes = list_descendants(check.pid)
        check.send_signal(number)
        assert check.wait() == (130 if number == signal.SIGINT else -number)
        assert processes and (number != signal.SIGINT or not any(map(is_alive, processes)))
        assert check.stderr.read() == ""
    kernels = set(cache.find_writable_folder().iterdir())
    wait_until(lambda: not any(map(is_alive, processes)))
    assert len(set(cache.find_writable_folder().iterdir()) - kernels) <= 2, "the compiler went on to its end"


@pytest.mark.slow
def test_every_check_gives_the_same_results_until_all_is_compiled(tmp_path):
    def check(**variables):
        done = subprocess.run([*COMMAND, "check", "--json", path], env=os.environ | variables, capture_output=True, text=True)
        assert done.returncode == 1, done.stderr
        results = json.loads(done.stdout)
        return (results["counts"], results["anomalies"]), done.stderr

    path = write_queue(tmp_path / "h.log", 10_000)
    plain = check(SPLITBRAIN_KERNELS="plain")
    assert cache.is_empty() and plain[1] == ""
    assert check(SPLITBRAIN_KERNELS="foreground") == plain
    compiled, notice = check(SPLITBRAIN_KERNELS="compile")
    assert compiled == plain[0] and "compiling code" in notice
    assert check(SPLITBRAIN_KERNELS="compile") == check() == plain
