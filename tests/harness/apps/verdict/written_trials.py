"""Builds trials and findings field by field, for tests that need exact facts. memory_shop.py derives them from an application."""

from msgspec.structs import replace

from splitbrain.harness.apps.verdict.comparing import Comparison
from splitbrain.harness.apps.verdict.findings import Finding
from splitbrain.harness.apps.verdict.judge import Broken, Judge
from splitbrain.harness.apps.verdict.patterns import Pattern
from splitbrain.harness.apps.verdict.rules import decide
from splitbrain.harness.store.trials import (
    Change,
    Injection,
    Message,
    Observation,
    Part,
    Point,
    Request,
    ScenarioRecord,
    Shown,
    TableUse,
    TrialLog,
    TrialRecord,
)

COMMIT = Point("api", "db", "COMMIT")
OUTCOMES = {"2": "ok", "4": "refused"}
LATEST_ORIGINAL = -1  # `make_log` replaces it with the number of the last trial that is no repeat
ROUTES = ["POST /pay"]


def add(table, **values):
    return Change("db", table, "add", values, is_linked=True)


def update(table, **values):
    return Change("db", table, "update", values, is_linked=True)


def remove(table, **values):
    return Change("db", table, "remove", values, is_linked=True)


def send(name="POST /charges", **fields):
    return Change("mock", name, "send", is_linked=True, **fields)


def make_temporary(change):
    return replace(change, is_temporary=True)


def unlink(change):
    return replace(change, is_linked=False)


def use(table, **fields):
    return TableUse("db", table, **fields)


def show(parts, number=1, route="GET /cart", **fields):
    """Return an answer. A part that is given as a text has one value."""
    return Shown(number, route, {path: Part(1, part) if isinstance(part, str) else part for path, part in parts.items()}, **fields)


def write(table, at_s=1.0, **fields):
    """Return a message that has written to a table."""
    return Message(Point("api", "db", f"UPDATE {table}"), at_s, traits=["effect"], meanings=["write"], writes=[table], **fields)


def inject(fault, point=COMMIT):
    return Injection(fault, point, 0.1, "api_1", "verified")


def make_trial(answers, *changes, fault="", shown=None, texts=None, probes=None, seen=None, broken=None, **fields):
    """Return a trial. `answers` has its steps in order, each with its status unless that is 200: `a b:409 c:timeout`."""
    requests = []
    for word in answers.split():
        step, _, answer = word.partition(":")
        answer = answer or "200"
        text = (texts or {}).get(step, "POST /pay")
        shape = answer if answer.isdecimal() else ""
        requests.append(Request(step, text, "api", OUTCOMES.get(answer[0], "unsure"), answer, 0, 1, shape, (shown or {}).get(step)))
    deadline = Observation(10, seen, broken or {}, changes=list(changes), probes=probes)
    trial = TrialRecord(0, "s", f"s.{fault or 'plain'}", [request.step for request in requests], requests=requests, deadline=deadline)
    return replace(trial, **{"injections": [inject(fault)] if fault else [], **fields})


def hit(*changes, answer="a", **fields):
    return make_trial(answer, *changes, fault="lost-answer", **fields)


def race(answers, *changes, **fields):
    return make_trial(answers, *changes, fault="race", **fields)


def repeat(trial):
    return replace(trial, repeats=LATEST_ORIGINAL)


def run_alone(*changes, **fields):
    """Return the fault-free trials of the one step `a`."""
    return [make_trial(""), make_trial("a", *changes, **fields), make_trial("a", *changes, **fields)]


def run_in_turn(alone, both, second=200, **fields):
    """Return the fault-free trials of the equal steps `a` and `b`. `second` is the status of the one that runs later."""
    singles = [make_trial(step, *alone, **fields) for step in "aabb"]
    return [make_trial(""), *singles, make_trial(f"a b:{second}", *both, **fields), make_trial(f"b a:{second}", *both, **fields)]


def make_log(*trials, **fields):
    """Return a log of the scenario `s`, with its trials numbered from 1. Each field goes to the scenario or to the log."""
    numbered, original = [], None
    for number, trial in enumerate(trials, 1):
        if trial.repeats is None:
            original = number
        numbered.append(replace(trial, number=number, repeats=original if trial.repeats == LATEST_ORIGINAL else trial.repeats))
    of_scenario = {name: fields.pop(name) for name in ScenarioRecord.__struct_fields__ if name in fields}
    steps = sorted({step for trial in trials for step in trial.steps})
    scenario = replace(ScenarioRecord("s", steps, {}, 10, has_effects=True), **of_scenario)
    return replace(TrialLog("shop.toml", [], scenarios=[scenario], trials=numbered), **fields)


def make_judge(*trials, **fields):
    log = make_log(*trials, **fields)
    return Judge(log, log.scenarios[0])


def compare(references, trial, later=(), **fields):
    """Return a trial beside the references that ran before it, and those that ran `later`."""
    judge = make_judge(*references, trial, *later, **fields)
    numbered = judge.trials[len(references)]
    return Comparison(judge.weights, numbered, numbered.deadline)


def name_rule(references, trial, **fields):
    difference = decide(compare(references, trial, **fields))
    return difference and (difference.decided_by, difference.kind)


def describe(references, trial, **fields):
    """Return the rule, the kind, the rows and the amount of a difference."""
    difference = decide(compare(references, trial, **fields))
    return difference.decided_by, difference.kind, difference.rows, difference.amount


def make_finding(difference, trial=None, pattern="", routes=(), is_confirmed=True, **fields):
    """Return a finding of effects in trial 1. If it is confirmed, trial 2 has repeated that."""
    trial = replace(trial or make_trial("a", fault="lost-answer"), number=1)
    scenario = ScenarioRecord("s", trial.steps, {}, 10, has_effects=True, routes=list(routes))
    finding = Finding(scenario, difference.name, pattern, difference.kind, **fields)
    for each in [trial, replace(trial, number=2, repeats=1)] if is_confirmed else [trial]:
        finding.add(each, Broken(difference.name, difference.kind, "the values", difference), Pattern(pattern))
    return finding
