"""Many small files are checked in parallel, with the same results in the same order."""

import json
import os
import select

import pytest

from splitbrain.checkers.registers.checker import LinearizableRegister
from splitbrain.harness.check import many_files
from splitbrain.harness.check.jobs import budget
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.cli.app import main

LINES = (
    '{"index":0,"time":0,"process":0,"type":"invoke","f":"write","value":1}\n{"index":1,"time":1,"process":0,"type":"ok","f":"write","value":1}\n'
    '{"index":2,"time":2,"process":0,"type":"invoke","f":"read","value":null}\n{"index":3,"time":3,"process":0,"type":"ok","f":"read","value":%s}\n'
)
pytestmark = pytest.mark.forks


@pytest.fixture
def files(tmp_path):
    paths = []
    for number in range(11):
        path = tmp_path / f"{number}.jsonl"
        path.write_text("nothing" if number in (4, 9) else LINES % ("null" if number % 5 == 2 else 1))
        paths.append(str(path))
    return paths


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--json"], ["--details"]])
def test_parallel_output_equals_sequential_output(files, capsys, monkeypatch, options):
    code = main(["check", *options, *files])
    both = capsys.readouterr()
    monkeypatch.setattr(many_files, "MIN_PATHS", 100)
    assert main(["check", *options, *files]) == code == 254
    assert capsys.readouterr() == both and both.out.count("7.jsonl") >= 1


@pytest.mark.costly
def test_files_of_a_dead_worker_process_are_still_checked(files, capsys, monkeypatch):
    code = main(["check", *files])
    both = capsys.readouterr()
    monkeypatch.setattr(many_files, "_run_worker", lambda *_: os._exit(1))
    assert main(["check", *files]) == code and capsys.readouterr() == both


def test_stopping_early_leaves_no_process(files, monkeypatch):
    begun, fork = [], os.fork
    monkeypatch.setattr(os, "fork", lambda: begun.append(fork()) or begun[-1])
    judged = many_files.check_paths([*map(many_files.Path, files)], CheckRequest())
    next(judged)
    judged.close()
    assert len(begun) > 1
    for pid in begun:
        with pytest.raises(ChildProcessError):
            os.waitpid(pid, os.WNOHANG)


def count_forks(arguments, tmp_path, monkeypatch):
    """Run a command and return how many times it and its children forked."""
    noted, fork = tmp_path / "forks", os.fork

    def counted():
        with noted.open("a") as file:
            file.write(".")
        return fork()

    monkeypatch.setattr(many_files, "count_cores", lambda: 2)
    monkeypatch.setattr(os, "fork", counted)
    main(arguments)
    return len(noted.read_text())


@pytest.mark.costly
def test_only_the_first_file_gets_a_process_for_its_checker(files, tmp_path, monkeypatch):
    assert count_forks(["check", *files], tmp_path, monkeypatch) == 1 + 2


@pytest.mark.costly
def test_a_checker_of_the_user_gets_a_process_for_each_file(files, tmp_path, monkeypatch, capsys):
    (tmp_path / "mine.py").write_text(
        "from splitbrain import Verdict\nclass Mine:\n"
        "    def check(self, history, context):\n        history.ops.clear()\n        return Verdict(True)\n"
    )
    assert count_forks(["check", "--as", str(tmp_path / "mine.py"), *files], tmp_path, monkeypatch) == 9 + 2
    assert capsys.readouterr().out.count("VALID") == 9


@pytest.mark.slow
@pytest.mark.parametrize("trouble", ["slow", "late", "raises", "exits", "memory"])
def test_slow_or_failing_checker_gives_the_same_verdict_in_parallel(files, capsys, monkeypatch, trouble):
    real = LinearizableRegister.check
    does = {
        "slow": lambda: select.select([], [], [], 0.1),
        "late": lambda: select.select([], [], []),
        "raises": lambda: os.stat("/no/such/file"),
    }
    does |= {"exits": lambda: os._exit(3), "memory": lambda: bytearray(1 << 30)}

    def check(self, history, context):
        if history.ops[-1].value is None:
            does[trouble]()
        return real(self, history, context)

    monkeypatch.setattr(LinearizableRegister, "check", check)
    monkeypatch.setattr(budget, "IN_PROCESS_TIMEOUT_S", 0.05)
    arguments = ["check", "--json", "--timeout", "0.5" if trouble == "late" else "60", "--memory", "200", *files[:8]]
    main(arguments)
    together = capsys.readouterr().out.splitlines()
    monkeypatch.setattr(many_files, "MIN_PATHS", 100)
    main(arguments)
    assert capsys.readouterr().out.splitlines()[2] == together[2]
    assert json.loads(together[2])["valid"] == (False if trouble == "slow" else "unknown") and len(together) == 8
