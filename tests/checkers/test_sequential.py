"""Sequential, causal and PRAM consistency of registers: hand-written histories, planted anomalies, and false witnesses."""

import msgspec
import pytest

from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.checkers.sequential import CausalRegister, PramRegister, SequentialRegister, verify_witness
from splitbrain.checkers.sequential.programs import read_program
from splitbrain.checkers.sequential.search import has_order
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import UsageError
from tests.checkers.sequential_examples import history, lagging

MODELS = {
    "sequential": SequentialRegister(),
    "causal": CausalRegister(),
    "convergent": CausalRegister(one_order=True),
    "PRAM": PramRegister(),
}


def list_violated(text):
    """Return the models that a history violates, verifying each witness."""
    recorded = history(text) if isinstance(text, str) else text
    names = []
    for name, checker in MODELS.items():
        verdict = checker.check(recorded, CheckContext(expected=name))
        assert verdict.valid is not True or name == "convergent" or verdict.holds == [name]
        if verdict.valid is False:
            names.append(name)
            (anomaly,) = verdict.anomalies
            assert verify_witness(recorded, anomaly), anomaly.message
    return names


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("0 write x 1\n1 write x 2\n2 read x 1", []),  # stale, and no model but linearizability minds
        # the writes of one process, seen backwards
        ("0 write x 1\n0 write x 2\n1 read x 2\n1 read x 1", ["sequential", "causal", "convergent", "PRAM"]),
        # of two keys: y came after x, and is seen without it
        ("0 write x 1\n0 write y 1\n1 read y 1\n1 read x null", ["sequential", "causal", "convergent", "PRAM"]),
        # two readers see two writers in opposite orders: each has a view, together they have no order
        ("0 write x 1\n1 write x 2\n2 read x 1\n2 read x 2\n3 read x 2\n3 read x 1", ["sequential", "convergent"]),
        # a reply is seen without the question: causality goes through process 1
        ("0 write x 1\n1 read x 1\n1 write y 1\n2 read y 1\n2 read x null", ["sequential", "causal", "convergent"]),
        # each misses the other's write (Dekker): causal, not sequential
        ("0 write x 1\n0 read y null\n1 write y 1\n1 read x null", ["sequential"]),
        # an example of Bouajjani et al., figure 3: convergent, yet no view of process 1 exists
        ("0 write z 1\n0 write x 1\n0 write y 1\n1 write x 2\n1 read z null\n1 read y 1\n1 read x 2", ["sequential", "causal", "PRAM"]),
        ("0 read x 7", ["sequential", "causal", "convergent", "PRAM"]),
        ("0 write x 7 fail\n1 read x 7", ["sequential", "causal", "convergent", "PRAM"]),
        ("0 write x 7 info\n1 read x 7\n2 read x null", []),  # it may act at any time
        ("0 write x 7 info\n1 read x 7\n1 read x null", ["sequential", "causal", "convergent", "PRAM"]),
        ("0 write x 7 info\n0 write y 1\n1 read y 1\n1 read x null\n1 read x 7", []),  # also after what its process did next
        ("0 write z 1\n0 write x 7 info\n0 write y 1\n3 write x 5\n1 read y 1\n1 read x 5\n1 read x 7", []),
        ("0 write x 1\n0 write x null\n1 read x 1\n1 read x null", []),  # somebody wrote the initial value again
        # that 2 came before 1 in x puts y's 6 before the read of 5: what follows from what follows
        (
            "1 write y 5\n1 write y 6\n1 write x 2\n1 write z 1\n0 write x 1\n0 write q 1\n2 read q 1\n2 read y 5\n2 read z 1\n2 read x 1",
            ["sequential", "causal", "PRAM"],
        ),
        ("0 write x 1\n0 cas x [1,2]\n1 cas x [1,3]", ["sequential"]),  # elsewhere a cas of another process is a write
        ("0 cas x [1,2] fail\n1 write x 1\n1 read x 1", []),
    ],
)
def test_small_histories_violate_the_expected_models(text, expected):
    assert list_violated(text) == expected


def test_message_names_each_edge_and_the_cycle():
    verdict = SequentialRegister().check(history("0 write x 1\n0 write x 2\n1 read x 2\n1 read x 1"), CheckContext())
    (anomaly,) = verdict.anomalies
    assert anomaly.type == "nonsequential" and anomaly.key == "x" and anomaly.ops == list(range(8))
    assert anomaly.rules_out == ["linearizable", "sequential", "strict-serializable"]
    assert "process 1 read 1 (#6-#7, key 'x') (same process)" in anomaly.message and anomaly.message.endswith("a circle: #0 < #2 < #0.")


def test_cycle_in_the_forced_order_needs_no_search():
    # Both saw 5 before they wrote, so whoever still read 5 afterwards came before the other's write.
    text = "2 write x 5\n2 write y 5\n0 read x 5\n1 read y 5\n0 write x 1\n1 write y 1\n0 read y 5\n1 read x 5"
    assert SequentialRegister(budget=0).check(history(text), CheckContext()).valid is False


def test_a_crashed_op_acts_after_what_its_process_had_completed():
    program = read_program(history("0 write x 1\n0 write y 7 info\n1 read y 7\n1 read x null"), "auto", "nothing", "register", None)
    assert not has_order(program, None, 100)
    program = read_program(history("0 write x 1\n0 write y 7 info\n1 read y 7\n1 read x 1"), "auto", "nothing", "register", None)
    assert has_order(program, None, 100)


def test_repeated_values_are_searched_and_the_part_that_has_no_order_is_small():
    text = "0 write x 1\n0 write x 2\n1 write x 1\n1 read x 2\n1 read x 1\n1 read x 2\n2 write y 1\n2 read y 1"
    verdict = SequentialRegister().check(history(text), CheckContext())
    (anomaly,) = verdict.anomalies
    assert "every order of these operations fails" in anomaly.message and len(anomaly.ops) <= 12 and anomaly.key == "x"
    assert verify_witness(history(text), anomaly)
    unsure = PramRegister().check(history("0 write x 1\n1 write x 1\n2 read x 1"), CheckContext())
    assert unsure.valid == "unknown" and "several writers" in unsure.reason


def test_no_observations_or_spent_budget_is_unknown():
    nothing = SequentialRegister().check(history("0 write x 1"), CheckContext())
    assert nothing.valid == "unknown" and "nothing was observed" in nothing.reason
    many = history("\n".join(f"{i % 3} write x {i % 2}\n{3 + i % 3} read x {i * i % 2}" for i in range(12)))
    spent = SequentialRegister(budget=1).check(many, CheckContext())
    assert spent.valid == "unknown" and "more than 1 states" in spent.reason
    with pytest.raises(UsageError, match="one_order='x' is not true or false"):
        CausalRegister(one_order="x")


@pytest.mark.parametrize(("model", "valid"), [("sequential", False), ("causal", True), ("PRAM", True), ("read-your-writes", "unknown")])
def test_register_checker_delegates_to_the_expected_model(model, valid):
    recorded = history("0 write x 1\n0 read y null\n1 write y 1\n1 read x null\n2 read x 1\n2 read y 1")
    assert LinearizableRegister().check(recorded, CheckContext(expected="linearizable")).valid is False
    verdict = LinearizableRegister().check(recorded, CheckContext(expected=model))
    assert verdict.valid == valid and verdict.facts["nonlinearizable"] == 1
    fork = history("0 write x 1\n1 write x 2\n2 read x 1\n2 read x 2\n3 read x 2\n3 read x 1")
    context = CheckContext(expected="causal")
    assert [LinearizableRegister(one_order=one).check(fork, context).valid for one in (False, True)] == [True, False]
    linear = history("0 write x 1\n1 read x 1")
    assert LinearizableRegister().check(linear, CheckContext(expected=model)).holds == ["linearizable"]


PLANTED = {
    "backwards": ("sequential causal convergent PRAM", ["8 write k0 -1", "8 write k0 -2", "9 read k0 -2", "9 read k0 -1"]),
    "fork": (
        "sequential convergent",
        ["8 write k0 -1", "9 write k0 -2", "10 read k0 -1", "10 read k0 -2", "11 read k0 -2", "11 read k0 -1"],
    ),
    "reply": ("sequential causal convergent", ["8 write a -1", "9 read a -1", "9 write b -1", "10 read b -1", "10 read a null"]),
    "misses": ("sequential", ["8 write a -1", "8 read b null", "9 write b -1", "9 read a null"]),
}


@pytest.mark.costly
@pytest.mark.parametrize("name", PLANTED)
def test_planted_anomalies_are_found_in_larger_histories(name):
    lines = lagging(600, 1)
    models, added = PLANTED[name]
    planted = history("\n".join(lines[:300] + added + lines[300:]))
    assert list_violated(planted) == models.split()
    for model in models.split():
        (anomaly,) = MODELS[model].check(planted, CheckContext()).anomalies
        assert len(anomaly.ops) <= 2 * len(added)


def test_the_untouched_history_stays_valid():
    recorded = history("\n".join(lagging(600, 1)))
    assert list_violated(recorded) == []
    assert LinearizableRegister().check(recorded, CheckContext(expected="linearizable")).valid is False


def test_false_witness_is_rejected():
    recorded = history("0 write x 1\n0 write x 2\n1 read x 2\n1 read x 1\n2 write x 3\n2 cas x [3,4]")
    (anomaly,) = SequentialRegister().check(recorded, CheckContext()).anomalies
    quoted = anomaly.witness["operations"]

    def changed(operations, kind="sequential"):
        return msgspec.structs.replace(anomaly, kind=kind, witness={**anomaly.witness, "operations": operations})

    assert verify_witness(recorded, changed(quoted))
    assert not verify_witness(recorded, changed([]))
    assert not verify_witness(recorded, changed(quoted[1:]))  # the writer of what is read is missing
    assert not verify_witness(recorded, changed([*quoted, quoted[0]]))
    assert not verify_witness(recorded, changed([*quoted, {**quoted[0], "index": 99}]))
    assert not verify_witness(recorded, changed([{**quoted[0], "a": 5}, *quoted[1:]]))
    assert not verify_witness(recorded, changed([{**quoted[0], "process": 5}, *quoted[1:]]))
    assert not verify_witness(recorded, changed(quoted[:3]))
    for model in ("causal", "PRAM", "convergent"):
        assert verify_witness(recorded, changed(quoted, model)) and not verify_witness(recorded, changed(quoted[:3], model))


def test_witness_may_not_omit_a_write_that_explains_a_failed_cas():
    register = SequentialRegister(register="cas-register", failed_cas="observes")
    refused = "0 write x 1\n0 cas x [1,2] fail"
    (anomaly,) = register.check(history(refused), CheckContext()).anomalies
    explained = history(refused + "\n1 write x 3")
    assert register.check(explained, CheckContext()).valid is True and not verify_witness(explained, anomaly)
