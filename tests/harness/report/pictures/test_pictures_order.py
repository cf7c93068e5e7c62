"""The picture of a linearizability violation shows a valid order that no other one beats, as a brute-force replay confirms."""

import math
import random
import re

import msgspec
import pytest

from splitbrain.checkers.monitors import Queue
from splitbrain.checkers.objects import Linearizable
from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.harness.check.checking import check_case
from splitbrain.harness.check.jobs.case import CheckRequest, read_case
from splitbrain.harness.check.witnesses import longest_order
from splitbrain.harness.report.page.finding import build_finding
from splitbrain.harness.report.pictures import linearization
from splitbrain.harness.report.pictures.linearization import get_order
from testkit.checkers import oracle_linearizable, oracle_monitors, oracle_objects
from testkit.checkers.compare_linearizable import MODEL
from testkit.checkers.compare_monitors import CHECKERS
from testkit.harness.stored_runs import write_stored_run
from testkit.pictures import check, draw, make_history, read_text, read_texts, run_in_turn, select

SEEDS = range(120)


def list_next(ends, done):
    """Return the operations that real time allows after those that are done."""
    return [call for call in ends if call not in done and all(other in done for other, end in ends.items() if end < call)]


def try_all_orders(ends, step, state, done=frozenset(), seen=None):
    """Yield (operations done, state) for every valid order."""
    seen = set() if seen is None else seen
    if (done, repr(state)) not in seen:
        seen.add((done, repr(state)))
        yield done, state
        for call in list_next(ends, done):
            for after in step(state, call):
                yield from try_all_orders(ends, step, after, done | {call}, seen)


def read_drawn(picture, css):
    """Return the invocation numbers in the list under a picture."""
    return [int(re.search(r"\(#(\d+)\)\. ", text)[1]) for text in read_texts(picture, css, "li")]


def assert_picture_is_true(picture, returns, step, starts, acted=()):
    """Replay the drawn order, and compare it with every other order. Each start is a state, with the open operations that it used up."""
    ends = {call: math.inf if ret is None else ret for call, ret in returns.items()}
    order, done, states = read_drawn(picture, "sb-placed"), frozenset(acted), [state for state, _ in starts]
    for call in order:
        assert call in list_next(ends, done)
        done, states = done | {call}, [after for state in states for after in step(state, call)]
    assert states
    completed = {call for call in ends if ends[call] < math.inf}
    longest = max(
        len(each & completed) for start, used in starts for each, _ in try_all_orders(ends, step, start, frozenset({*used, *acted}))
    )
    assert longest <= len(done & completed) < len(completed)
    assert longest == len(done & completed) or "may use them again" in read_text(picture)
    blocked = read_drawn(picture, "sb-blocked")
    assert blocked and sorted(blocked) == sorted(completed.intersection(list_next(ends, done)))
    assert any(not any(step(state, call) for call in blocked) for state in states)
    # Each numbered point lies on a bar, and to the right of its predecessor. So does each cross.
    bars = [{name: float(value) for name, value in bar[0].attrib.items()} for bar in select(picture, "sb-op")]
    points, crosses = (
        [(float(badge[0].get("cx")), float(badge[0].get("cy"))) for badge in select(picture, f"sb-badge {css}")]
        for css in ("sb-placed", "sb-blocked")
    )
    assert len(points) == len(order) and len(crosses) >= len(blocked)
    assert points == sorted(points) and all(cross[0] > point[0] for cross in crosses for point in points)
    for x, y in points + crosses:
        assert sum(bar["x"] < x < bar["x"] + bar["width"] and bar["y"] < y < bar["y"] + bar["height"] for bar in bars) >= 1


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("kind", oracle_linearizable.KINDS)
def test_order_of_a_register_agrees_with_brute_force(kind):
    checker = LinearizableRegister(MODEL.get(kind, "cas-register"), failed_cas="observes" if kind == "observing-cas" else "nothing")
    drawn = 0
    for seed in SEEDS:
        history = oracle_linearizable.random_history(random.Random(seed), kind)
        results = check(checker, history, "linearizable")
        for anomaly in results.anomalies:
            quotes = {quote["call"]: quote for quote in anomaly.witness["operations"]}

            def step(state, call, quotes=quotes):
                f, a, b = (quotes[call][field] for field in "fab")
                f = {"held": "write", "not": "failed-cas"}.get(f, f)
                answer, after = oracle_linearizable.apply(f, state, [a, b] if "cas" in f else a)
                return [after] if (oracle_linearizable.same(answer, a) if f == "read" else answer is not False) else []

            returns = {call: quote["ret"] for call, quote in quotes.items()}
            assert_picture_is_true(draw(anomaly, history, results), returns, step, [(anomaly.witness["initial"], frozenset())])
            drawn += 1
    assert drawn >= 10


@pytest.mark.slow
@pytest.mark.parametrize("name", oracle_objects.ORACLE_OBJECTS)
def test_order_of_an_object_agrees_with_brute_force(name):
    thing, model, settings = oracle_objects.ORACLE_OBJECTS[name]
    drawn = 0
    for seed in SEEDS:
        history = oracle_objects.random_history(random.Random(seed), name)
        results = check(Linearizable(model, **settings), history, "linearizable")
        ops = {op.call: op for op in oracle_objects.operations(history, ("cas",) if "failed_cas" in settings else ())}

        def step(state, call, ops=ops):
            return thing.after(state, ops[call])

        for anomaly in results.anomalies:
            (order, returns), begin = get_order(anomaly), anomaly.witness["begin"]
            if begin >= 0 and anomaly.witness["parts"] is not None:
                continue  # its starting states are those of some parts of the object, which the oracle does not know
            # The order must begin in a state that the earlier operations can leave.
            earlier = {call: op.ret for call, op in ops.items() if op.ret <= begin or call in order["acted"]}
            still_open = {call: math.inf for call, ret in returns.items() if ret is None and call < begin}
            starts = [
                (state, done - earlier.keys())
                for done, state in try_all_orders(earlier | still_open, step, thing.start)
                if done >= earlier.keys()
            ]
            picture = draw(anomaly, history, results)
            assert ("may use them again" in read_text(picture)) == bool(still_open)
            for item in [item for item in picture.iter("li") if "Took effect before" in read_text(item)]:
                item.clear()
            assert_picture_is_true(picture, returns, step, starts, order["acted"])
            drawn += 1
    assert drawn >= 5


@pytest.mark.slow
@pytest.mark.parametrize("kind", oracle_monitors.KINDS)
def test_order_of_a_monitored_container_agrees_with_brute_force(kind):
    drawn = total = 0
    for seed in SEEDS:
        history = oracle_monitors.random_history(random.Random(seed), kind)
        results = check(CHECKERS[kind](), history, "linearizable")
        ops = {op.call: op for op in oracle_monitors.operations(history)}

        def step(state, call, ops=ops):
            after, answer = oracle_monitors.act(kind, ops[call].f, state, ops[call].argument, False)
            return [after] if ops[call].ret == math.inf or oracle_monitors.fits(kind, ops[call], answer) else []

        for anomaly in results.anomalies:
            order, returns = get_order(anomaly)
            picture, total = draw(anomaly, history, results), total + 1
            assert select(picture, "sb-op")
            if order is not None and anomaly.witness.get("begin", -1) < 0:
                assert_picture_is_true(picture, returns, step, [((), frozenset())])
                drawn += 1
    assert drawn >= max(10, total * 0.6)


def draw_first(checker, history):
    results = check(checker, history, "linearizable")
    return draw(results.anomalies[0], history, results)


STALE = run_in_turn((0, "write", 1, 1), (1, "write", 2, 2), (2, "read", None, 1))


def test_stale_read_is_explained_in_the_picture_on_focus_and_in_a_list():
    picture = draw_first(LinearizableRegister(), make_history(*((*row, f"n{row[0] + 1}") for row in STALE)))
    assert read_texts(picture, "sb-op") == ["write 1", "write 2", "read → 1"] and read_texts(picture, "sb-state") == ["1", "2"]
    assert read_text(select(picture, "sb-names")[0]) == "time (s)process 0on n1process 1on n2process 2on n3register"
    reason = "Cannot come next: the register is 2, but it returned 1."
    assert read_texts(picture, "sb-blocked", "li") == [f"✕read → 1 by process 2 on n3 (#4). {reason}"]
    note = select(picture, "sb-hover")[-1]
    assert note.get("tabindex") == "0" and note.get("aria-label") == f"#4–#5, 0.004–0.005 s {reason}"


def test_history_without_times_is_labelled_with_op_numbers():
    picture = draw_first(LinearizableRegister(), make_history(*STALE, step_ns=0))
    assert "op number" in read_text(picture) and "0.000" not in read_text(picture)


def test_long_values_are_cut_around_their_difference():
    old, new = ("a" * 200 + middle + "z" * 200 for middle in ("OLD", "NEW"))
    picture = draw_first(
        LinearizableRegister(), make_history(*run_in_turn((0, "write", old, old), (0, "write", new, new), (0, "read", None, old)))
    )
    (reason,) = read_texts(picture, "sb-blocked", "li")
    assert re.search(r"it returned …a+OLDz+… where the register has …a+NEWz+…", reason) and len(reason) < 330


QUEUE = run_in_turn((0, "enqueue", 1, 1), (0, "enqueue", 2, 2), (1, "dequeue", None, 2), (1, "dequeue", None, 1))


def test_queue_shows_its_contents_and_the_operations_that_must_wait():
    picture = draw_first(Queue(), make_history(*QUEUE))
    assert read_texts(picture, "sb-state") == ["empty", "holds [1]", "holds [1, 2]"]
    assert "Cannot come next: the queue holds [1, 2]; " in read_texts(picture, "sb-blocked", "li")[0]
    reason = "Cannot come next: it began after #4 had completed, so it must follow that."
    assert read_texts(picture, "sb-idle", "li") == [f"–dequeue → 1 by process 1 (#6). {reason}"]


def test_only_the_end_of_a_long_order_is_drawn(monkeypatch):
    monkeypatch.setattr(linearization, "MAX_STEPS", 1)
    picture = draw_first(Queue(), make_history(*QUEUE))
    assert read_texts(picture, "sb-badge sb-placed") == ["2"] and read_texts(picture, "sb-state") == ["holds [1]", "holds [1, 2]"]
    assert "Only 3 of the other 4 are drawn" in read_text(picture)


def test_object_stored_by_an_earlier_release_keeps_its_reasons():
    history = make_history(*QUEUE)
    results = check(Linearizable("queue"), history, "linearizable")
    witness = {name: value for name, value in results.anomalies[0].witness.items() if name != "order"}
    picture = draw(msgspec.structs.replace(results.anomalies[0], witness=witness), history, results)
    assert select(picture, "sb-timeline") and read_texts(picture, "sb-op sb-blocked") == ["dequeue → 2"]
    assert "Cannot come next: if the object holds [1, 2], " in read_text(picture)


def test_no_order_is_claimed_if_the_search_runs_out_of_budget(monkeypatch):
    monkeypatch.setattr(longest_order, "MAX_CONFIGS", 1)
    picture = draw_first(LinearizableRegister(), make_history(*STALE))
    assert select(picture, "sb-timeline") and len(select(picture, "sb-op")) == 3 and not select(picture, "sb-placed")


def test_run_shows_its_fault_under_the_operations(tmp_path):
    case = read_case(write_stored_run(tmp_path / "20260101T000000-x-abcdef", 400), CheckRequest())
    results = check_case(case, CheckRequest())
    finding = build_finding(results.anomalies[0], case.timeline, results)
    assert finding.begin < finding.end and finding.kind == "stale-read"
    (fault,) = select(draw(results.anomalies[0], case.history, results), "sb-fault")
    assert fault.find("text").text.startswith("partition between n1 and {n2, n3}")
