"""A history that needs too much memory is rejected with a hint that works, and a checker that grows too large is stopped."""

import resource
import subprocess
import sys
import time
from pathlib import Path

import pytest

from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.cli.app import main
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.util import memory
from splitbrain.harness.core.verdicts.verdict import Verdict

TOP = Path(__file__).resolve().parents[4]
GB = 1 << 30
LINE = '{"index":%d,"time":0,"process":0,"type":"%s","f":"%s","value":%s,"error":null,"node":null,"ext":null}\n'


def write_register_history(path, rounds):
    """Write a history of writes and reads of one register."""
    steps = [("invoke", "write", "%d"), ("ok", "write", "%d"), ("invoke", "read", "null"), ("ok", "read", "%d")]
    with path.open("w") as file:
        for i in range(rounds):
            file.writelines(LINE % (4 * i + j, t, f, v % i if "%" in v else v) for j, (t, f, v) in enumerate(steps))
    return path


def write_files(folder, **texts):
    for name, text in texts.items():
        path = folder / name.replace("__", "/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


@pytest.fixture
def machine(tmp_path):
    """Return fake /proc and /sys/fs/cgroup folders of a machine with 8 GB, 6 of them free."""
    proc, groups = tmp_path / "proc", tmp_path / "cgroup"
    write_files(proc, meminfo=f"MemTotal: {8 << 20} kB\nMemAvailable: {6 << 20} kB\n", self__cgroup="0::/\n")
    groups.mkdir()
    return proc, groups


def test_free_memory_is_minimum_of_all_limits(machine):
    proc, groups = machine
    assert memory.measure_free_memory(proc, groups) == (6 * GB, "this machine has 8.0 GB", False)
    stat = {"a__memory.stat": f"anon 5\ninactive_file {GB // 2}\nactive_file 0\n", "a__b__memory.max": "max"}
    write_files(
        groups,
        **stat,
        **{"a__memory.max": str(2 * GB), "a__memory.current": str(GB), "a__b__memory.current": "5"},
    )
    write_files(proc, self__cgroup="0::/a/b\n")
    assert memory.measure_free_memory(proc, groups) == (3 * GB // 2, "the cgroup limit is 2.0 GB", False)  # the parent group's
    write_files(groups, **{"memory__c__memory.limit_in_bytes": str(GB), "memory__c__memory.usage_in_bytes": str(GB // 2)})
    write_files(proc, self__cgroup="4:memory:/c\n0::/\n")
    assert memory.measure_free_memory(proc, groups).size == GB // 2
    write_files(proc, self__cgroup="4:memory:/docker/8a7\n")  # a path of the host, seen from within a container
    write_files(groups, **{"memory__memory.limit_in_bytes": str(GB), "memory__memory.usage_in_bytes": str(GB // 4)})
    assert memory.measure_free_memory(proc, groups).size == 3 * GB // 4
    assert not memory.is_memory_low(proc, groups)
    write_files(groups, **{"memory__memory.usage_in_bytes": str(GB - 5)})
    assert memory.is_memory_low(proc, groups)


@pytest.mark.parametrize(
    ("head", "times"),
    [
        (b'{"f":"txn","value":[["append",1,2]]}\n', 2.7),
        (b"{:f :txn, :value [[:r 1 nil] [:append 1 2]]}\n", 2.7),
        (b'{"f":"txn","value":[["w",1,2]]}\n', 4.5),
        (b'{"f":"read","value":null}\n', 2.0),
        (b"w(1,2,0,1)\n", 8),
    ],
)
def test_memory_estimate_depends_on_kind_of_history(monkeypatch, head, times):
    monkeypatch.setattr(memory, "measure_free_memory", lambda: memory.FreeMemory(round(GB * times) + memory.BASE_MEMORY - 5, "so it is"))
    with pytest.raises(HistoryError, match=r"needs about .* GB of memory, but .* are free: so it is"):
        memory.check_fits_as_arrays(Path("h.jsonl"), GB, head * 9)
    monkeypatch.setattr(memory, "measure_free_memory", lambda: memory.FreeMemory(round(GB * times) + memory.BASE_MEMORY + 5, ""))
    memory.check_fits_as_arrays(Path("h.jsonl"), GB, head * 9)
    monkeypatch.setattr(memory, "measure_free_memory", lambda: memory.FreeMemory(round(GB * (times - 1)) + memory.BASE_MEMORY + 5, ""))
    memory.check_fits_as_arrays(Path("h.jsonl"), GB, head * 9, copies=0)


@pytest.mark.costly
@pytest.mark.parametrize(
    "command", [["check"], ["explain"], pytest.param(["explain", "--minimize"], marks=pytest.mark.costly), ["convert", "--to", "edn"]]
)
def test_every_command_rejects_large_file_and_suggested_prefix_fits(tmp_path, monkeypatch, capsys, command):
    path = write_register_history(tmp_path / "a file.jsonl", 30_000)
    left = memory.BASE_MEMORY + 15 * memory.MB
    monkeypatch.setattr(memory, "measure_free_memory", lambda: memory.FreeMemory(left, "the cgroup limit is 95 MB"))
    monkeypatch.chdir(tmp_path)
    more = [str(tmp_path / "out")] if command[0] == "convert" else []
    assert main([*command, str(path), *more]) == 254
    stderr = capsys.readouterr().err
    assert "needs about" in stderr and "95 MB are free: the cgroup limit is 95 MB. It was not read." in stderr
    subprocess.run(stderr.split("only its beginning: ")[1].strip().removesuffix("."), shell=True, check=True, cwd=tmp_path)
    part = tmp_path / "part.jsonl"
    assert memory.MB < part.stat().st_size < path.stat().st_size
    assert main(["check", str(part)]) == 0


@pytest.mark.costly
def test_error_names_ulimit(tmp_path):
    """The limit is `ulimit -v`, as batch systems set it."""
    path = write_register_history(tmp_path / "h.jsonl", 60_000)

    def limit():
        resource.setrlimit(resource.RLIMIT_AS, (300 * memory.MB, 300 * memory.MB))

    command = [sys.executable, "-P", "-m", "splitbrain", "check", str(path)]
    ended = subprocess.run(command, cwd=TOP, capture_output=True, text=True, timeout=60, preexec_fn=limit)
    assert ended.returncode == 254 and "Traceback" not in ended.stderr
    assert "needs about" in ended.stderr and "`ulimit -v` allows this process 300 MB" in ended.stderr


def test_checker_is_stopped_before_oom_killer_acts(monkeypatch):
    monkeypatch.setattr(memory, "is_memory_low", lambda: True)
    monkeypatch.setattr(memory, "measure_free_memory", lambda: memory.FreeMemory(5, "this machine has 1 GB"))

    def grows():
        time.sleep(30)
        return Verdict(True)

    (verdict,) = run_jobs([Job("large", grows)], 60, 1000).values()
    assert verdict.valid == "unknown" and "stopped before memory ran out (this machine has 1 GB)" in verdict.reason
