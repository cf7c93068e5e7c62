"""Any invalid command line gives exit 254 and one clear sentence with a hint, shows no traceback, and starts nothing."""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from splitbrain.harness.core.settings.registry import list_registered

TOP = Path(__file__).resolve().parents[3]


def splitbrain(folder, *words, **env):
    command = [sys.executable, "-P", "-m", "splitbrain", *words]
    return subprocess.run(
        command, cwd=folder, env={**os.environ, **env}, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60
    )


@pytest.fixture(scope="module")
def place(tmp_path_factory):
    """Return a folder with all kinds of invalid files."""
    folder = tmp_path_factory.mktemp("user")
    files = {
        "torn.toml": "nodes = [",
        "odd-key.toml": 'target = "quorum_store"\nbogus = 1\n',
        "no-kind.toml": '[[line]]\nat = "1s"\nfault = "fire"\n',
        "odd-type.toml": 'target = "quorum_store"\nnodes = "x"\n',
        "binary.toml": "\0\1",
        "broken.py": "import nothing_there\n",
        "syntax.py": "def (:\n",
        "nothing.py": "x = 1\n",
        "prose.txt": "Dear reader,\nthis is no history.\n",
        "empty.jsonl": "",
        "odd.jsonl": '{"type":"invoke","f":"write","value":1,"process":0}\n{"some":"thing"}\n',
        "halves.jsonl": '{"index":0,"time":0,"process":0,"type":"ok","f":"write","value":1}\n',
        "unknown.jsonl": '{"type":"invoke","f":"juggle","value":1,"process":0}\n',
        "unclosed.edn": "{:type :invoke, :f :read",
    }
    for name, text in files.items():
        (folder / name).write_text(text)
    (folder / "noise.bin").write_bytes(bytes(range(256)) * 40)
    return folder


RUN_COMMAND = "run quorum_store"
BAD_COMMANDS = {  # command line -> what the sentence must name
    "--nonsense": "--nonsense",
    "frobnicate": "frobnicate",
    "run": "target",
    f"{RUN_COMMAND} --bogus": "--bogus",
    f"{RUN_COMMAND} --nodes x": "--nodes",
    f"{RUN_COMMAND} --nodes 0": "--nodes 0",
    f"{RUN_COMMAND} --rate 0": "--rate",
    f"{RUN_COMMAND} --rate inf": "--rate",
    f"{RUN_COMMAND} --time-limit nan": "--time-limit",
    f"{RUN_COMMAND} --op-timeout 0": "--op-timeout",
    f"{RUN_COMMAND} --timeout nan": "--timeout",
    f"{RUN_COMMAND} --timeout -1": "--timeout",
    f"{RUN_COMMAND} --memory 0": "--memory",
    f"{RUN_COMMAND} --seed -7": "--seed",
    f"{RUN_COMMAND} --concurrency lots": "lots",
    f"{RUN_COMMAND} --nemesis earthquake": "earthquake",
    f"{RUN_COMMAND} --nemesis kill --schedule torn.toml": "--schedule",
    f"{RUN_COMMAND} --schedule missing.toml": "missing.toml",
    f"{RUN_COMMAND} --schedule no-kind.toml": "'fire'",
    f"{RUN_COMMAND} --containers a,b --schedule no-kind.toml": "'fire'",
    f"{RUN_COMMAND} --schedule .": ".",
    f"{RUN_COMMAND} --nodes 300": "--nodes 300",
    f"{RUN_COMMAND} --service db": "--service",
    f"{RUN_COMMAND} --compose x --label y=z": "--compose and --label",
    "fault kill --containers a --compose x": "--compose and --containers",
    f"{RUN_COMMAND} --consistency sortof": "sortof",
    f"{RUN_COMMAND} --cluster nowhere": "nowhere",
    f"{RUN_COMMAND} --workload juggling": "juggling",
    f"{RUN_COMMAND} --workload list-append": "Transactions",
    f"{RUN_COMMAND} -w cas=true": "cas",
    f"{RUN_COMMAND} -w bogus=1": "bogus",
    f"{RUN_COMMAND} -o mode": "mode",
    f"{RUN_COMMAND} -o bogus=1": "bogus",
    f"{RUN_COMMAND} -o mode=strange": "strange",
    f"{RUN_COMMAND} -o r=x": "r",
    f"{RUN_COMMAND} -o r=env:SPLITBRAIN_NOT_SET": "SPLITBRAIN_NOT_SET",
    f"{RUN_COMMAND} --store /proc/x": "/proc/x",
    "run nosuch": "nosuch",
    "run missing.toml": "missing.toml",
    "run torn.toml": "torn.toml",
    "run odd-key.toml": "bogus",
    "run odd-type.toml": "nodes",
    "run binary.toml": "binary.toml",
    "run missing.py": "missing.py",
    "run broken.py": "nothing_there",
    "run syntax.py": "syntax.py",
    "run nothing.py": "nothing.py",
    "run nothing.py:Foo": "Foo",
    "check": "missing argument",
    "check missing.jsonl": "missing.jsonl",
    "check .": "history.jsonl",
    "check empty.jsonl": "is empty",
    "check prose.txt": "prose.txt",
    "check noise.bin": "noise.bin",
    "check odd.jsonl": "line 2",
    "check unclosed.edn": "line 1",
    "check unknown.jsonl": "unknown.jsonl",
    "check odd.jsonl --as nosuch": "odd.jsonl",
    "check halves.jsonl --as nosuch": "nosuch",
    "check halves.jsonl --format xml": "xml",
    "check halves.jsonl --consistency sortof": "sortof",
    "show nosuch": "nosuch",
    "show latest": "latest",
    "list nosuch": "nosuch",
    "prepare": "nothing to prepare",
    "prepare nosuch": "nosuch",
    "prepare quorum_store --cluster nowhere": "nowhere",
    "heal --bogus": "--bogus",
    "demo --seed x": "--seed",
    "demo --seed -1": "--seed",
    "matrix quorum_store --first-seed -1": "--first-seed",
    "matrix quorum_store --jobs -1": "--jobs",
    "fault kill --containers a --seed -1": "--seed",
}


@pytest.fixture(scope="module")
def answers(place):
    """Run every bad command line, two at a time since Python's start-up dominates, and return the finished processes."""
    before = {path.name for path in place.iterdir()} | {"__pycache__"}  # Python caches the user's files that it imports
    with ThreadPoolExecutor(2) as pool:
        done = dict(zip(BAD_COMMANDS, pool.map(lambda line: splitbrain(place, *line.split()), BAD_COMMANDS), strict=True))
    assert {path.name for path in place.iterdir()} | {"__pycache__"} == before  # nothing was started, nothing is left
    return done


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.parametrize("line", BAD_COMMANDS)
def test_bad_input_gives_one_sentence_and_hint(answers, line):
    done = answers[line]
    assert done.returncode == 254, (done.stdout, done.stderr)
    stderr = done.stderr
    assert (
        BAD_COMMANDS[line] in stderr
        and "Traceback" not in stderr
        and "Error:" not in stderr.replace("ModuleNotFoundError:", "").replace("SyntaxError:", "")
    )
    sentence, _, hint = stderr.partition("\nhint: ")
    assert sentence.strip().endswith(".") and "\n" not in sentence.strip(), stderr
    assert hint.strip().endswith("."), stderr
    assert done.stdout == ""


@pytest.mark.costly
def test_name_that_is_too_long_for_a_file_is_no_bug(place):
    done = splitbrain(place, "run", "quorum_store", "--schedule", "a" * 300)
    assert done.returncode == 254 and "is too long for a file" in done.stderr and "bug" not in done.stderr


@pytest.mark.costly
def test_demo_fails_cleanly_on_unwritable_store(place):
    done = splitbrain(place, "demo", "--quiet", "--store", "/proc/x")
    assert done.returncode == 254 and "/proc/x" in done.stderr and "Traceback" not in done.stderr


@pytest.mark.costly
@pytest.mark.skipif("docker" not in list_registered("clusters"), reason="there is no cluster docker")
def test_no_docker_engine(place):
    done = splitbrain(place, "run", "quorum_store", "--cluster", "docker", DOCKER_HOST="unix:///nonexistent.sock")
    assert done.returncode == 254 and "Traceback" not in done.stderr
    assert "unix:///nonexistent.sock" in done.stderr and "hint: " in done.stderr and "--cluster local" in done.stderr


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    "command",
    [
        "",
        "run",
        pytest.param("check", marks=pytest.mark.costly),
        pytest.param("list", marks=pytest.mark.costly),
        pytest.param("show", marks=pytest.mark.costly),
        pytest.param("doctor", marks=pytest.mark.costly),
        pytest.param("prepare", marks=pytest.mark.costly),
        pytest.param("heal", marks=pytest.mark.costly),
        pytest.param("demo", marks=pytest.mark.costly),
    ],
)
def test_help(place, command):
    done = splitbrain(place, *command.split(), "--help", TERM="dumb")
    assert done.returncode == 0 and "Usage: splitbrain" in done.stdout and done.stderr == ""


@pytest.mark.costly
def test_no_command_shows_help(place):
    done = splitbrain(place)
    assert done.returncode == 0 and "Usage: splitbrain" in done.stdout + done.stderr


@pytest.mark.costly
def test_unreadable_path_among_several_exits_254_with_json_for_each(place):
    import json

    good = place / "good.jsonl"
    good.write_text('{"type":"invoke","f":"write","value":1,"process":0}\n{"type":"ok","f":"write","value":1,"process":0}\n')
    done = splitbrain(place, "check", "good.jsonl", "empty.jsonl", "--json")
    good.unlink()
    assert done.returncode == 254 and "Traceback" not in done.stderr
    objects = [json.loads(line) for line in done.stdout.splitlines()]
    assert [(each["path"], each["valid"]) for each in objects] == [("good.jsonl", objects[0]["valid"]), ("empty.jsonl", None)]
    assert "is empty" in objects[1]["error"]


OP = '{"index":0,"time":0,"process":0,"type":"invoke","f":"write","value":{"key":"k","value":1},"error":null,"node":"n1","ext":null}\n'
KILLED_RUNS = {  # what a killed run may have left -> exit code of check and of show
    "nothing recorded": ({}, 254),
    "a header": ({"history.jsonl": '{"splitbrain":1}\n'}, 2),
    "a torn line, no events": ({"history.jsonl": '{"splitbrain":1}\n' + OP + '{"index":1,"ti'}, 2),
    "torn events": ({"history.jsonl": OP, "events.jsonl": '{"event":"phase","phase":"healthy","time":1}\n{"event":"ph'}, 2),
    "events of nobody": ({"history.jsonl": OP, "events.jsonl": '5\n{"a":1}\nnoise'}, 2),
    "torn results": ({"history.jsonl": OP, "results.json": '{"valid'}, 2),
    "a torn plan": ({"history.jsonl": OP, "plan.toml": "target = ["}, 254),
    "a plan of no target": ({"history.jsonl": OP, "plan.toml": 'target = "nosuch"'}, 254),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", KILLED_RUNS)
def test_killed_run_gives_unknown_or_clear_error(tmp_path, name):
    files, code = KILLED_RUNS[name]
    folder = tmp_path / "store" / "20260101T000000-quorum_store-aaaaaa"
    folder.mkdir(parents=True)
    (folder / "plan.toml").write_text('target = "quorum_store"\nworkload = "register"\nseed = 1\n')
    for file, text in files.items():
        (folder / file).write_text(text)
    for words in (("check", str(folder)), ("show", folder.name)):
        done = splitbrain(tmp_path, *words)
        assert done.returncode == code, (words, done.stdout, done.stderr)
        assert "Traceback" not in done.stderr and (code == 2 or "hint: " in done.stderr)
    assert splitbrain(tmp_path, "list", "runs").returncode == 0
