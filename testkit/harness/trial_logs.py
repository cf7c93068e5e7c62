"""Builds the logs and run folders of application scenarios by hand, for tests of what is made of them."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.core.decisions.sweep import Coverage, Missed
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.runs import create_run_folder
from splitbrain.harness.store.trials import (
    FaultName,
    Injection,
    Message,
    Observation,
    Point,
    Request,
    ScenarioRecord,
    TrialLog,
    TrialRecord,
    write_trials,
)

SELECT, COMMIT = Point("api", "postgres", "SELECT products"), Point("api", "postgres", "COMMIT (UPDATE products, INSERT orders)")
PUSH, POP = Point("api", "redis", "LPUSH jobs"), Point("worker", "redis", "BRPOP jobs", "answer")
CHARGE = Point("worker", "payments", "POST /charges")
ANSWERS = {SELECT: "1 row", COMMIT: "COMMIT", PUSH: "1", POP: "a job", CHARGE: "201"}
TWICE, UNCHARGED, OVERSOLD = "nobody is charged twice", "every order is charged", "no more orders than stock"
RULES = {TWICE: "len(charges) <= len(orders)", UNCHARGED: "len(charges) >= len(orders)", OVERSOLD: "len(orders) <= 1"}


def make_trial(
    fault: FaultName | None = None,
    at: Point = CHARGE,
    points: Sequence[Point] = tuple(ANSWERS),
    orders: int = 1,
    charges: int = 1,
    steps: Sequence[str] = ("ann",),
) -> TrialRecord:
    """Return a trial of the scenario `checkout` that sends `points` 10 ms apart, and ends with that many orders and charges."""
    trial = TrialRecord(0, "checkout", f"checkout.{fault or 'plain'}-{list(ANSWERS).index(at)}", list(steps))
    for number, point in enumerate(points, 1):
        traits = ["expects_answer"] if point == SELECT else ["effect", "expects_answer"]
        trial.messages.append(Message(point, number / 100, number / 100 + 0.002, ANSWERS[point], traits))
    trial.requests = [
        Request(step, f'POST /products/7/orders {{"customer": "{step}"}}', "api", "ok", "201", 0.025 * number, 0.035 + 0.03 * number)
        for number, step in enumerate(steps)
    ]
    if fault:
        hit = next(each for each in trial.messages if each.point == at)
        hit.fault = fault
        evidence = "it was held for 0.35 s while the other requests ran" if fault == "race" else "it was dropped"
        trial.injections = [Injection(fault, at, hit.at_s, f"market-{at.sender}-1", evidence)]
        if fault == "race":
            hit.answered_s, trial.requests[0].answered_s = hit.at_s + 0.352, hit.at_s + 0.36
    failed = {TWICE: charges > orders, UNCHARGED: charges < orders, OVERSOLD: orders > 1}
    broken = {rule: f"len(charges) = {charges}, len(orders) = {orders}" for rule in RULES if failed[rule]}
    trial.deadline = Observation(10.0, {"orders": [{"n": 1}] * orders, "charges": [{"amount": 10}] * charges}, broken)
    return trial


def make_double_charge() -> TrialRecord:
    """Return a trial in which the worker charges again after it got no answer."""
    return make_trial("lost-answer", CHARGE, [*ANSWERS, CHARGE], charges=2)


def make_log(*trials: TrialRecord, repeated: bool = True, only: str = "") -> TrialLog:
    """Return a log of fault-free trials and these. With `repeated`, each that broke a rule did so again in a repeat."""
    records = [make_trial(points=(), orders=0, charges=0, steps=()), make_trial(), make_trial(), *trials]
    for number, record in enumerate(list(records), 1):
        record.number = number
        if repeated and record.deadline and record.deadline.broken:
            fields = {name: getattr(record, name) for name in record.__struct_fields__}
            records.append(TrialRecord(**fields | {"number": len(records) + 1, "repeats": number}))
    hit = [each.injections[0].point for each in trials if each.injections]
    return TrialLog(
        "market.toml",
        ["--compose", "market"],
        services={"api": 2, "postgres": 1, "redis": 1, "worker": 1, "payments": 1},
        scenarios=[ScenarioRecord("checkout", ["ann", "bob"], dict(RULES), 10.0, {"ann": list(ANSWERS)})],
        trials=records,
        coverage=Coverage(len(set(hit)), len(set(hit)), len(hit), len(hit)),
        only=only,
        seconds=42.0,
    )


def make_valid_log() -> TrialLog:
    """Return a log in which the rules held under three faults, and one point was not reached."""
    log = make_log(make_trial("lost-answer", CHARGE), make_trial("crash-after", COMMIT), make_trial("crash-after", CHARGE))
    log.coverage = Coverage(3, 2, 4, 3, [Missed(f"checkout: {PUSH}", "lost-request", "it did not occur")], [], 4, 1)
    return log


def make_buggy_log() -> TrialLog:
    """Return a log with five findings, each with another pattern."""
    return make_log(
        make_double_charge(),
        make_trial("duplicate", CHARGE, charges=2),
        make_trial("race", COMMIT, [SELECT, COMMIT, SELECT, COMMIT], orders=2, charges=2, steps=("ann", "bob")),
        make_trial("crash-before", PUSH, [SELECT, COMMIT, PUSH], charges=0),
        make_trial("crash-after", POP, [SELECT, COMMIT, PUSH, POP], charges=0),
        make_trial("lost-answer", POP, [SELECT, COMMIT, PUSH, POP], charges=0),
    )


def store_log(store: Path, log: TrialLog, run_id: str = "abc123") -> Path:
    """Store a log as a run folder with its results, and return the folder."""
    store.mkdir(parents=True, exist_ok=True)
    folder = create_run_folder(store, Plan(log.source or "scenarios", "docker", compose="market", store=str(store)), run_id)
    write_trials(folder, log)
    (folder / "results.json").write_bytes(check_trials(log, str(folder)).to_json())
    return folder
