"""Many small files are checked in parallel, with the same results in the same order."""

import json
import os
import select

import pytest

from splitbrain.checkers.linearizable.checker import LinearizableRegister
from splitbrain.harness.cli.app import main
from splitbrain.harness.judge import budget, several
from splitbrain.harness.judge.case import Question

LINES = (
    '{"index":0,"time":0,"process":0,"type":"invoke","f":"write","value":1}\n{"index":1,"time":1,"process":0,"type":"ok","f":"write","value":1}\n'
    '{"index":2,"time":2,"process":0,"type":"invoke","f":"read","value":null}\n{"index":3,"time":3,"process":0,"type":"ok","f":"read","value":%s}\n'
)


@pytest.fixture
def files(tmp_path):
    paths = []
    for number in range(11):
        path = tmp_path / f"{number}.jsonl"
        path.write_text("nothing" if number in (4, 9) else LINES % ("null" if number % 5 == 2 else 1))
        paths.append(str(path))
    return paths


@pytest.mark.parametrize("options", [[], ["--json"], ["--details"]])
def test_two_processes_say_what_one_says(files, capsys, monkeypatch, options):
    code = main(["check", *options, *files])
    both = capsys.readouterr()
    monkeypatch.setattr(several, "MANY", 100)
    assert main(["check", *options, *files]) == code == 254
    assert capsys.readouterr() == both and both.out.count("7.jsonl") >= 1


def test_if_the_other_process_ends_its_files_are_judged_all_the_same(files, capsys, monkeypatch):
    code = main(["check", *files])
    both = capsys.readouterr()
    monkeypatch.setattr(several, "_judge", lambda *_: os._exit(1))
    assert main(["check", *files]) == code and capsys.readouterr() == both


def test_who_stops_early_leaves_no_process(files, monkeypatch):
    begun, fork = [], os.fork
    monkeypatch.setattr(os, "fork", lambda: begun.append(fork()) or begun[-1])
    judged = several.judge_all([*map(several.Path, files)], Question())
    next(judged)
    judged.close()
    assert len(begun) > 1
    for pid in begun:
        with pytest.raises(ChildProcessError):
            os.waitpid(pid, os.WNOHANG)


def forks(arguments, tmp_path, monkeypatch):
    """Run a command and return how many times it and its children forked."""
    noted, fork = tmp_path / "forks", os.fork

    def counted():
        with noted.open("a") as file:
            file.write(".")
        return fork()

    monkeypatch.setattr(several, "cores", lambda: 2)
    monkeypatch.setattr(os, "fork", counted)
    main(arguments)
    return len(noted.read_text())


def test_only_the_first_file_gets_a_process_for_its_checker(files, tmp_path, monkeypatch):
    assert forks(["check", *files], tmp_path, monkeypatch) == 1 + 2


def test_a_checker_of_the_user_gets_a_process_for_each_file(files, tmp_path, monkeypatch, capsys):
    (tmp_path / "mine.py").write_text(
        "from splitbrain import Verdict\nclass Mine:\n"
        "    def check(self, history, context):\n        history.ops.clear()\n        return Verdict(True)\n"
    )
    assert forks(["check", "--as", str(tmp_path / "mine.py"), *files], tmp_path, monkeypatch) == 9 + 2
    assert capsys.readouterr().out.count("VALID") == 9


@pytest.mark.parametrize("trouble", ["slow", "late", "raises", "exits", "memory"])
def test_a_checker_that_is_slow_or_fails_gets_the_verdict_that_it_gets_alone(files, capsys, monkeypatch, trouble):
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
    monkeypatch.setattr(budget, "QUICK_S", 0.05)
    arguments = ["check", "--json", "--timeout", "0.5" if trouble == "late" else "60", "--memory", "200", *files[:8]]
    main(arguments)
    together = capsys.readouterr().out.splitlines()
    monkeypatch.setattr(several, "MANY", 100)
    main(arguments)
    assert capsys.readouterr().out.splitlines()[2] == together[2]
    assert json.loads(together[2])["valid"] == (False if trouble == "slow" else "unknown") and len(together) == 8
