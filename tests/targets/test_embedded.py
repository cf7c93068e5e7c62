"""Tests of the target `embedded`: finding a store's methods, verifying its values, and whole runs with crashes."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.checkers.stored_values import StoredValues, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import FAIL, NEMESIS, OK, Op
from splitbrain.harness.history.history import History
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.embedded.host import Operations, ProgramStore
from testkit.nemeses.disk_lab import needs_disks

EXAMPLES = Path(__file__).parents[2] / "examples" / "crashes"
KEY_VALUE = "class Store:\n survives = 'kill'\n def put(s, k, v): ...\n def get(s, k): ...\n"
QUEUE = """
import os, pathlib
class Queue:
    survives = "kill"
    def __init__(self, folder): self.folder = pathlib.Path(folder)
    def enqueue(self, value):
        (self.folder / "new").write_text(value)
        (self.folder / "new").rename(self.folder / f"{os.urandom(8).hex()}.job")
    def dequeue(self):
        self.job = next(self.folder.glob("*.job"), None)
        return self.job and self.job.read_text()
    def ack(self, value): self.job.unlink()
"""
STALE_LOCK = """
class Store(dict):
    survives = "kill"
    def __init__(self, folder): open(f"{folder}/lock", "x")
    def put(self, key, value): self[key] = value
    def items(self): return dict.items(self)
"""


class Memory(dict):
    put, put_many = dict.__setitem__, dict.update


def operate(store, *methods, keys=0):
    operations = Operations(store, {"methods": methods, "keys": keys, "sizes": (5000, 10000)})
    return lambda do, caller="a", **fields: operations.answer({"id": 1, "do": do, "name": "s", **fields}, caller)


def plan_store(tmp_path, text, nemesis=(), **options):
    (tmp_path / "store.py").write_text(text)
    return Plan("embedded", nemesis=list(nemesis), target_options={"store": str(tmp_path / "store.py"), **options})


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda store: store["s-1"][:4096], "only the first 4096 of the"),
        (lambda store: store["s-1"][:512] + "\0" * 512 + store["s-1"][1024:], "wrong bytes from offset 512"),
        (lambda store: store["s-1"][:512] + "\0" * 512 + store["s-1"][1024:], ": 512 zero bytes, then '"),
        (lambda store: bytes(544), "a value of 544 bytes that was never written: 544 zero bytes, under the key 's-1'"),
        (lambda store: b"\xff" * 30 + b"end", r"never written: 30 times '\xff', then 'end', under"),
        (lambda store: b"\x01\x02" * 50, "never written: '" + r"\x01\x02" * 5 + "'..., under"),
        (lambda store: b"plain text", "never written: 'plain text', under"),
        (lambda store: store["s-1"] + "0", "wrong bytes from offset"),
        (lambda store: b"", "a value of 0 bytes that was never written"),
        (lambda store: b"\xff|\xfe", "never written"),
        (lambda store: store["s-2"], "the value of s-2, under the key 's-1'"),
    ],
)
def test_damaged_value_is_described_and_left_out(damage, message):
    ask = operate(store := Memory(), "put", "items")
    ask("add", element=1), ask("add", element=2)
    assert ask("elements") == {"id": 1, "ok": [1, 2]}
    store["s-1"] = damage(store)
    answer = ask("elements")
    assert answer["ok"] == [2] and message in answer["ext"]["damaged"][0]


@pytest.mark.parametrize("keys", [0, 2])
def test_half_of_a_batch_is_damaged(keys):
    ask = operate(store := Memory(), "put_many", "items", "get", keys=keys)
    ask("add", element=1)
    del store["s-1-2"]
    assert ask("elements")["ext"]["damaged"] == ["only 2 of the 3 values of the atomic batch s-1"]


def test_lost_overwrite_stays_visible_and_damage_is_not_overwritten():
    ask = operate(store := Memory(), "put", "get", keys=1)
    ask("add", element=1)
    before = dict(store)
    ask("add", element=2)
    store.update(before)
    ask("add", element=3)
    assert ask("elements")["ok"] == [1, 3]
    store["s-0"] = "x"
    assert "fail" in ask("add", element=4) and store["s-0"] == "x"


def test_queue_has_one_open_delivery(tmp_path):
    exec(QUEUE, namespace := {})
    ask = operate(namespace["Queue"](tmp_path), "enqueue", "dequeue", "ack")
    ask("enqueue", value=1), ask("enqueue", value=2)
    first = ask("dequeue")["ok"]
    assert ask("dequeue", "b")["ok"] is None and "info" in ask("ack", "b")
    assert "ok" in ask("ack") and ask("drain")["ok"] == [3 - first]


@pytest.mark.slow
def test_program_is_described_and_called(tmp_path):
    setup = set_up(Plan("embedded", target_options={"store": str(EXAMPLES / "files.js")}))
    assert setup.target.workloads == ["set", "register"]
    store = ProgramStore(str(EXAMPLES / "files.js"), str(tmp_path), {})
    ask = operate(store, "put", "get", keys=2)
    assert ask("add", element=7) == {"id": 1, "ok": None} and ask("elements")["ok"] == [7]
    store._process.communicate()


def test_store_gets_one_node_and_is_never_imported(tmp_path):
    setup = set_up(plan_store(tmp_path, "import not_installed_here\n" + KEY_VALUE + " def compact(s): ...\n"))
    assert (setup.nodes, setup.plan.nodes, setup.plan.workload, list(setup.target.maintenance())) == (["n1"], 1, "set", ["compact"])


def test_mix_leaves_out_what_the_store_does_not_promise(tmp_path):
    from splitbrain.harness.core.events.faults import Mechanism

    mechanisms = {effect: Mechanism(effect) for effect in ("process", "disk:power")}
    for survives, faults in (("kill", {"stop", "kill"}), ("power", {"stop", "kill", "power"})):
        plan = plan_store(tmp_path, KEY_VALUE, ["default"], survives=survives)
        plan.time_limit = 600
        assert set(set_up(plan).schedule(["n1"], mechanisms=mechanisms).asked) == faults


@pytest.mark.parametrize(
    ("text", "options", "message"),
    [
        (KEY_VALUE, {"nemesis": ["power"]}, "promises to survive only a kill"),
        (KEY_VALUE.replace("survives", "x"), {}, "does not say whether its writes survive"),
        (KEY_VALUE.replace("'kill'", "KILL"), {}, "survives is not a literal"),
        (KEY_VALUE.replace("get", "fetch"), {}, "no pair of methods"),
        (KEY_VALUE.replace("def put", "async def put"), {}, "is async"),
        (KEY_VALUE + "class Other(Store): ...", {}, "has 2 stores: Store, Other"),
        (KEY_VALUE + " maintenance = ['gc']", {}, "has no such method"),
        (KEY_VALUE + " packages = 'lmdb'", {}, "invalid declaration"),
        ("def (", {}, "cannot be read"),
        ("", {}, "has no class"),
        (KEY_VALUE, {"store": ""}, "no store was given"),
        (KEY_VALUE, {"store": "missing.py"}, "is not a file"),
        (KEY_VALUE, {"python": "./missing"}, "is not an executable file"),
        (KEY_VALUE, {"settings": "[1]"}, "is not a JSON object"),
        (KEY_VALUE, {"value_size": "9..1"}, "is not a size or range"),
        (QUEUE, {"keys": 3}, "a store with put and get"),
    ],
)
def test_unusable_store_is_refused(tmp_path, text, options, message):
    with pytest.raises(UsageError, match=message):
        set_up(plan_store(tmp_path, text, **options))


DAMAGED, UNREADABLE = ("read", OK, {"damaged": ["garbage"]}), ("read", FAIL, {"unreadable": "malformed"})


@pytest.mark.parametrize(
    ("steps", "valid"),
    [
        (["kill", DAMAGED], False),
        (["power", UNREADABLE, UNREADABLE], False),
        (["power", UNREADABLE, ("read", OK, None)], True),
        (["power", "io_error", UNREADABLE], True),
        (["bit_flip", "stop", UNREADABLE], True),
        (["kill", "truncate", UNREADABLE], True),
        (["kill", UNREADABLE, "truncate", UNREADABLE], False),
        (["bit_flip", DAMAGED], False),
        ([DAMAGED, "kill"], "unknown"),
        ([UNREADABLE, "kill", UNREADABLE], "unknown"),
    ],
)
def test_checker_blames_the_store_only_after_a_fault(steps, valid):
    ops = [
        Op(at, at, f"{NEMESIS}:1", OK, step) if isinstance(step, str) else Op(at, at, 0, step[1], step[0], ext=step[2])
        for at, step in enumerate(steps)
    ]
    verdict = StoredValues().check(History(ops), CheckContext(is_run=True))
    assert verdict.valid == valid and len(verdict.anomalies) == (valid is False)
    assert all(verify_witness(History(ops), anomaly) and not verify_witness(History([]), anomaly) for anomaly in verdict.anomalies)


def run_store(tmp_path, store, schedule):
    """Run a store under a schedule, and return the output and the results."""
    (tmp_path / "faults.toml").write_text(schedule)
    options = ["--schedule", "faults.toml", "--healthy", "1", "--time-limit", "3", "--rate", "100", "--op-timeout", "10", "--no-html"]
    command = [sys.executable, "-P", "-m", "splitbrain", "run", "embedded", "-o", f"store={store}", *options, "--details"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=150)
    assert done.returncode in (0, 1), done.stdout + done.stderr
    return " ".join(done.stdout.split()), json.loads((tmp_path / "store" / "latest" / "results.json").read_text())


@pytest.mark.slow
@pytest.mark.cluster
def test_store_that_cannot_be_opened_after_a_kill_is_a_finding(tmp_path):
    (tmp_path / "locked.py").write_text(STALE_LOCK)
    output, results = run_store(tmp_path, "locked.py", '[[line]]\nat = "0s"\nfault = "kill"\nfor = "100ms"\n')
    assert results["valid"] is False and "the store cannot be opened: FileExistsError" in output
    assert max(anomaly["witness"]["waited_s"] for anomaly in results["anomalies"] if anomaly["type"] == "not-recovered") < 29


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.timing
@needs_disks
@pytest.mark.parametrize("version", ["Broken", "Fixed"])
def test_torn_append_is_found_and_its_correction_is_valid(tmp_path, version):
    line = '[[line]]\nwhen = "before fsync log"\ntimes = 1\nfault = "power"\nunsynced = "torn"\nfor = "100ms"\n'
    output, results = run_store(tmp_path, f"{EXAMPLES}/append.py:{version}", line)
    assert results["valid"] is (version == "Fixed") and ("damaged-value" in results["counts"]) is (version == "Broken")
    assert "torn write: log kept" in output and "possible on ext4 with its default options" in output
