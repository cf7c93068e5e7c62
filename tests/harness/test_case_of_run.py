"""A stored run is checked with the workload and the key names that it had when it ran."""

import json

from splitbrain.harness.judge.case import Question, read_case
from splitbrain.harness.judge.judging import judge_path
from splitbrain.harness.store.plan import Plan, write_plan


def store(folder, plan, run, *ops):
    write_plan(plan, folder / "plan.toml")
    (folder / "events.jsonl").write_text(json.dumps({"time": 0, "event": "nodes", "nodes": ["n1"]}) + "\n")
    lines = [{"splitbrain": 1, "run": run}, *({"index": i, "time": i, **op} for i, op in enumerate(ops))]
    (folder / "history.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))


def test_a_run_is_judged_by_the_model_that_is_asked_for_even_if_it_is_stronger_than_its_workloads(tmp_path):
    def op(process, type_, f, value):
        return {"process": process, "type": type_, "f": f, "value": {"key": "r-s0.0", "value": value}}

    stale = [op(0, "invoke", "write", 1), op(0, "ok", "write", 1), op(1, "invoke", "read", None), op(1, "ok", "read", None)]
    store(tmp_path, Plan(target="redis", workload="sequential", seed=1), "x-redis-r", *stale)
    assert judge_path(tmp_path, Question()).valid == "unknown"  # it is sequential, but far too short
    assert judge_path(tmp_path, Question(consistency="linearizable")).broken == ["nonlinearizable"]


def test_accounts_of_a_stored_run_have_the_names_that_they_had_wherever_it_lies_now(tmp_path):
    op = {"process": 0, "type": "invoke", "f": "read", "value": None}
    plan = Plan(target="redis", workload="bank", seed=1)
    store(tmp_path, plan, "20261222T054951-redis-b05ad6", op, {**op, "type": "ok", "value": {"b05ad6-a0": 0}})
    (bank,) = [checker for checker in read_case(tmp_path, Question()).specs if checker.name == "bank"]
    assert bank.options["accounts"][0] == "b05ad6-a0"
