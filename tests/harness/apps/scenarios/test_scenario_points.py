"""Which faults of a scenario are tried, in what order, and which are left out as equivalent."""

import asyncio
from types import SimpleNamespace

from msgspec.structs import replace

from splitbrain.harness.apps.scenarios.points import Learned, find_stable_messages, plan_cases
from splitbrain.harness.apps.scenarios.scenario import Scenario
from splitbrain.harness.core.decisions.sweep import Case, Sweep
from splitbrain.harness.store.trials import Message, Point, Request, TrialRecord


def make(name, route="web db", at_s=0.0, traits=()):
    verb, _, table = name.partition(" ")
    meaning = {"SELECT": "read", "COMMIT": "commit", "BEGIN": "other", "LPOP": "other"}.get(verb, "write")
    is_effect = verb in ("COMMIT", "POST", "LPOP") or "effect" in traits
    message = Message(Point(*route.split(), name), at_s, traits=["expects_answer", *["effect"] * is_effect, *traits], meanings=[meaning])
    message.reads, message.writes = ([table], []) if verb == "SELECT" else ([], ["*" if verb == "POST" else table] if table else [])
    return message


CHECKOUT = [
    make("POST /checkout", "nginx web"),
    make("SELECT sessions"),
    make("SELECT countries"),
    make("SELECT totals"),
    make("SELECT stock"),
    make("INSERT orders"),
    make("UPDATE stock"),
    make("COMMIT orders"),
    make("UPDATE sessions", traits=["effect"]),
    make("POST /mail", "web mail", traits=["late"]),
]
WRITES = ["INSERT orders", "UPDATE stock", "COMMIT orders", "UPDATE sessions", "POST /mail"]


def plan(name="buy", second="POST /checkout", changed=()):
    scenario = Scenario(name, {"a": "POST /checkout", "b": second})
    return list(plan_cases(scenario, Learned({"a": CHECKOUT, "b": CHECKOUT}, 0.1, changed), lambda service: service != "nginx", {"nginx"}))


def list_names(planned, fault):
    return [case.plan.faults[0][1].point.name for case, is_equivalent in planned if case.fault == fault and not is_equivalent]


def test_races_are_tried_at_writes_first_and_at_reads_only_if_they_can_matter():
    assert list_names(plan(), "race") == [*WRITES, "SELECT stock"]
    assert "SELECT totals" in list_names(plan(changed={"totals"}), "race")  # written by a trigger
    assert len(list_names(plan(second="POST /other"), "race")) == 12
    assert sum(case.fault == "race" for case, _ in plan()) == 2 * len(CHECKOUT)


def test_one_fault_stands_for_those_that_leave_the_same_effects():
    assert list_names(plan(), "lost-answer") == ["COMMIT orders", "UPDATE sessions", "POST /mail", "POST /checkout", "UPDATE stock"]
    assert list_names(plan(), "crash-after") == ["COMMIT orders", "UPDATE sessions", "POST /mail"]
    assert list_names(plan(), "crash-before") == ["POST /mail"]


def test_a_found_race_leaves_only_the_last_write_of_its_transaction():
    races = {case.plan.faults[0][1].point.name: case.plan.transaction for case, _ in plan() if case.fault == "race"}
    assert races["INSERT orders"] == races["SELECT stock"] == races["COMMIT orders"] != races["POST /mail"]
    assert {case.plan.faults[0][1].point.name for case, _ in plan() if case.plan.is_last_write} == {
        "POST /checkout",
        "UPDATE stock",
        "UPDATE sessions",
        "POST /mail",
    }


def test_scenarios_and_kinds_of_fault_take_turns():
    sweep, tried = Sweep(), []
    sweep.add(case for name in ("one", "two") for case, is_equivalent in plan(name) if not is_equivalent)

    async def attempt(case, _):
        tried.append((case.plan.scenario.name, case.fault))
        return ""

    asyncio.run(sweep.run(attempt, lambda _: len(tried) < 14))
    faults = ("race", "lost-answer", "lost-request", "crash-before", "crash-after")
    assert set(tried) == {(name, fault) for name in ("one", "two") for fault in faults}


def test_dropped_cases_are_counted_and_progress_has_an_estimate():
    sweep, said = Sweep(), []
    sweep.add(Case(str(number), "race", number, number) for number in range(5))

    async def attempt(case, _):
        said.append(sweep.describe_progress())
        sweep.drop(lambda other: case.plan == 1 and other.plan == 3)
        return ""

    asyncio.run(sweep.run(attempt, lambda _: True))
    coverage = sweep.measure_coverage("")
    assert said == ["1 of 5", "2 of 5", "3 of 4, about 0 s left", "4 of 4"]
    assert (coverage.cases, coverage.cases_tried, coverage.redundant, coverage.not_tried) == (4, 4, 1, [])


def test_the_estimate_counts_slow_cases_and_is_a_guess_until_each_fault_was_timed(monkeypatch):
    sweep, said, spent = Sweep(), [], []
    monkeypatch.setattr("splitbrain.harness.core.decisions.sweep.time", SimpleNamespace(monotonic=lambda: sum(spent)))
    cases = [("race", 1), ("race", 1), ("race", 7), ("race", 3), ("crash", 20), ("crash", 20), ("crash", 20)]
    sweep.add(Case(str(number), fault, number, seconds) for number, (fault, seconds) in enumerate(cases))

    async def attempt(case, _):
        said.append(sweep.describe_progress())
        spent.append(case.plan)
        return ""

    asyncio.run(sweep.run(attempt, lambda _: True))
    assert said[3:] == ["4 of 7, perhaps 9 s left", "5 of 7, perhaps 6 s left", "6 of 7, about 20 s left", "7 of 7"]


def test_polls_and_periodic_jobs_are_no_points():
    messages = [
        make("COMMIT runs", at_s=0.05),
        make("LPOP hooks", "web redis", 0.15),
        make("LPOP tags", "web redis", 1.0),
        make("COMMIT worker", at_s=2.0),
        make("COMMIT events", at_s=4.0, traits=["by_value"]),
    ]
    trial = TrialRecord(1, "s", "s", ["a"], requests=[Request("a", "POST /", "web", "ok", "200", 0, 0.1)], messages=messages)
    stable = find_stable_messages(trial, trial, lambda message: message.writes == ["worker"])
    assert [(each.point.name, "late" in each.traits) for each in stable] == [
        ("COMMIT runs", False),
        ("LPOP hooks", True),
        ("COMMIT events", True),
    ]


def test_the_answer_to_a_query_within_a_request_is_no_delivery():
    messages = [make("SELECT issues", at_s=0.01), make("SELECT projects", at_s=0.02), make("SELECT jobs", "worker db", 0.03)]
    for message in messages[1:]:
        message.point = replace(message.point, on="answer")
    trial = TrialRecord(1, "s", "s", ["a"], requests=[Request("a", "POST /", "web", "ok", "200", 0, 0.1)], messages=messages)
    assert [str(each.point) for each in find_stable_messages(trial, trial)] == ["web -> db: SELECT issues", "db -> worker: SELECT jobs"]
