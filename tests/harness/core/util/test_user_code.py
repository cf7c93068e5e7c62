"""Users' files: their class is found without being named, their errors are reported by line, and they are found from other folders."""

import json
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.util.install import install_hint
from splitbrain.harness.store.plan import Plan, locate_files, read_plan, write_plan

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

TOP = Path(__file__).parents[4]
TARGET = """
    import splitbrain as sb

    class Client:
        errors = sb.ErrorTable((ConnectionRefusedError,))
        {open}
        def read(self, key):
            return None
        def write(self, key, value):
            return None

    class MyDb(sb.Target):
        name = "mydb"
        ports = {{}}
        def recipe(self):
            return sb.Recipe()
        def service(self, node, site):
            {service}
        def client_class(self):
            return Client
        def client(self, access):
            return Client()
        {ready}
"""


def splitbrain(folder, *arguments):
    done = subprocess.run([sys.executable, "-P", "-m", "splitbrain", *arguments], cwd=folder, capture_output=True, text=True, timeout=120)
    assert "Traceback" not in done.stdout + done.stderr
    return done


def write_target(folder, service='return sb.Service(["sleep", "600"])', ready="", open=""):
    (folder / "mydb.py").write_text(textwrap.dedent(TARGET.format(service=service, ready=ready, open=open)))
    return folder / "mydb.py"


WORKLOAD = """
from splitbrain.workloads.register import RegisterWorkload


class Mine(RegisterWorkload):
    name = "mine"
"""
FAULT = """
from splitbrain.nemeses.pause import Pause


class Doze(Pause):
    name = "doze"
"""


@pytest.mark.parametrize(("kind", "text", "name"), [("workloads", WORKLOAD, "Mine"), ("faults", FAULT, "Doze")])
def test_class_must_be_named_only_if_file_has_several(tmp_path, kind, text, name):
    path = tmp_path / "mine.py"
    path.write_text(text)
    assert find(kind, str(path)).__name__ == name
    path.write_text(text + f"\n\nclass Other({name}):\n    name = 'other'\n")
    with pytest.raises(UsageError, match=f"2 classes that could be a .*: {name}, Other") as refused:
        find(kind, str(path))
    assert refused.value.way_out == f"name one: {path}:Other"
    assert find(kind, f"{path}:Other").__name__ == "Other"


@pytest.mark.slow
def test_a_fault_from_a_file_is_replayed_and_searched(tmp_path):
    (tmp_path / "mine.py").write_text(FAULT)
    short = ["quorum_store", "--nemesis", "mine.py", "--time-limit", "3", "--rate", "100"]
    assert splitbrain(tmp_path, "run", *short, "--healthy", "1", "--seed", "1").returncode in (0, 2)
    again = splitbrain(tmp_path, "run", "store/latest")
    assert again.returncode in (0, 2) and 'fault = "doze"' in (tmp_path / "store/latest/schedule.toml").read_text(), again.stderr
    searched = splitbrain(tmp_path, "search", *short, "--for", "1s")
    assert searched.returncode == 0 and '"fault":"doze"' in (tmp_path / "store/search-quorum_store/runs.jsonl").read_text(), searched.stderr


@pytest.mark.slow
def test_a_model_from_a_file_needs_no_name(tmp_path):
    (tmp_path / "switch.py").write_text(
        "class Switch:\n    initial = False\n    def step(self, state, act):\n"
        "        return [not state] if act.f == 'flip' and act.result in (state, None) else []\n"
    )
    for was, verdict in ((False, 0), (True, 1)):
        ops = [{"process": 0, "type": type_, "f": "flip", "value": value} for type_, value in (("invoke", None), ("ok", was))]
        (tmp_path / "h.jsonl").write_text("".join(json.dumps(op) + "\n" for op in ops))
        done = splitbrain(tmp_path, "check", "h.jsonl", "--as", "switch.py")
        unwrapped = " ".join(done.stdout.split())
        assert done.returncode == verdict and ("earlier operations leaves a Switch that is False" in unwrapped) == bool(verdict)


def test_a_missing_library_is_named_with_the_package_that_has_it(tmp_path):
    path = tmp_path / "mine.py"
    path.write_text("import aio_pika.no_such\n")
    with pytest.raises(UsageError, match="imports aio_pika, which is not installed in Splitbrain's environment") as refused:
        find("workloads", str(path))
    assert refused.value.way_out.endswith(install_hint("aio-pika"))


def test_file_may_import_modules_from_its_folder(tmp_path):
    (tmp_path / "beside_it.py").write_text("NAME = 'from beside'\n")
    (tmp_path / "mine.py").write_text("from beside_it import NAME\n" + WORKLOAD.replace('"mine"', "NAME"))
    assert find("workloads", str(tmp_path / "mine.py")).name == "from beside"


@pytest.mark.slow
def test_typo_in_target_is_reported_with_its_line(tmp_path):
    write_target(tmp_path, service="retrun")
    done = splitbrain(tmp_path, "run", "./mydb.py", "--workload", "register", "--time-limit", "1", "--quiet")
    assert (done.returncode, done.stderr.splitlines()[-2:]) == (
        254,
        ["error: mydb.py, line 18, in service: NameError: name 'retrun' is not defined.", "hint: fix that line."],
    )


@pytest.mark.slow
def test_name_error_in_ready_is_reported_at_once(tmp_path):
    write_target(tmp_path, ready="async def ready(self, access): return acess")
    done = splitbrain(tmp_path, "run", "./mydb.py", "--workload", "register", "--time-limit", "1", "--quiet")
    assert done.returncode == 254
    assert "mydb.py, line 23, in ready: NameError: name 'acess' is not defined" in done.stderr


@pytest.mark.slow
def test_ready_may_be_written_without_async(tmp_path):
    write_target(tmp_path, ready="def ready(self, access): return None")
    done = splitbrain(tmp_path, "run", "./mydb.py", "--workload", "register", "--time-limit", "1", "--healthy", "0", "--quiet")
    assert (done.returncode in (0, 1, 2), "TypeError" in done.stderr) == (True, False)


def test_a_stored_run_finds_its_files_from_every_folder(tmp_path, monkeypatch):
    (tmp_path / "elsewhere").mkdir()
    path = write_target(tmp_path)
    run = tmp_path / "store" / "run"
    run.mkdir(parents=True)
    write_plan(Plan(target="./mydb.py:MyDb", schedule="halves.toml", nemesis=["kill"]), run / "plan.toml")  # as earlier versions stored it
    monkeypatch.chdir(tmp_path / "elsewhere")
    plan = read_plan(run / "plan.toml")
    locate_files(plan, run)
    assert (plan.target, plan.schedule, plan.nemesis) == (f"{path}:MyDb", "halves.toml", ["kill"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "says"),
    [
        ("inbox", "workload inbox: "),
        ("doze", "fault doze: "),
        ("rules", "rule or checker nothing-missing"),
        ("../tickets", "model Tickets"),
    ],
)
def test_the_examples_for_authors_load(file, says):
    done = splitbrain(TOP, "show", f"examples/extend/{file}.py")
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.startswith(says)
