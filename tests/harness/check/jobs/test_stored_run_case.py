"""A stored run is checked with the workload and the key names that it had when it ran."""

import json

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest, read_case
from splitbrain.harness.store.plan import Plan, write_plan


def write_run(folder, plan, run, *ops):
    write_plan(plan, folder / "plan.toml")
    (folder / "events.jsonl").write_text(json.dumps({"time": 0, "event": "nodes", "nodes": ["n1"]}) + "\n")
    lines = [{"splitbrain": 1, "run": run}, *({"index": i, "time": i, **op} for i, op in enumerate(ops))]
    (folder / "history.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))


def test_run_can_be_checked_against_stronger_model_than_its_workload(tmp_path):
    def op(process, type_, f, value):
        return {"process": process, "type": type_, "f": f, "value": {"key": "r-s0.0", "value": value}}

    stale = [op(0, "invoke", "write", 1), op(0, "ok", "write", 1), op(1, "invoke", "read", None), op(1, "ok", "read", None)]
    write_run(tmp_path, Plan(target="redis", workload="sequential", seed=1), "x-redis-r", *stale)
    assert check_path(tmp_path, CheckRequest()).valid == "unknown"  # it is sequential, but far too short
    assert check_path(tmp_path, CheckRequest(consistency="linearizable")).broken == ["nonlinearizable"]


def test_history_of_a_run_is_held_to_the_promise_of_that_run(tmp_path):
    steps = [(0, "invoke", "write", 1), (0, "ok", "write", 1), (1, "invoke", "read", None), (1, "ok", "read", None)]
    stale = [{"process": process, "type": type_, "f": f, "value": {"key": "r-s0.0", "value": value}} for process, type_, f, value in steps]
    write_run(tmp_path, Plan(target="redis", workload="sequential", seed=1), "x-redis-r", *stale)
    assert check_path(tmp_path / "history.jsonl", CheckRequest()) == check_path(tmp_path, CheckRequest())
    (tmp_path / "plan.toml").unlink()
    assert "lacks the plan" in check_path(tmp_path / "history.jsonl", CheckRequest()).warnings[0]


def test_account_names_survive_renaming_run_folder(tmp_path):
    op = {"process": 0, "type": "invoke", "f": "read", "value": None}
    plan = Plan(target="redis", workload="bank", seed=1)
    write_run(tmp_path, plan, "20261222T054951-redis-b05ad6", op, {**op, "type": "ok", "value": {"b05ad6-a0": 0}})
    (bank,) = [checker for checker in read_case(tmp_path, CheckRequest()).specs if checker.name == "bank"]
    assert bank.options["accounts"][0] == "b05ad6-a0"
