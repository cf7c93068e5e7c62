"""The causal workload in simulated time: each key is written once, in reply to what was read, and a non-causal database is caught."""

import pytest

from splitbrain.checkers.sequential import CausalRegister
from splitbrain.checkers.sessions import MonotonicReads, ReadYourWrites
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.generators import limit
from splitbrain.harness.core.generators.simulate import simulate
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.history.history import History
from splitbrain.workloads.causal import CausalWorkload


def make_workload(threads=6, seed=7, **options):
    return CausalWorkload(WorkloadContext(("n1", "n2", "n3"), threads, "run1-", options, "causal", seed))


def make_database(late):
    """Return a fake database with one map, in which an even-numbered line becomes visible only `late` ns after it was written."""
    written = {}

    def complete(op):
        key, done = op.value["key"], Op(-1, op.time + 10, op.process, OK, op.f, dict(op.value), None, op.node)
        if op.f == "write":
            written[key] = op.time
        elif key in written and op.time >= written[key] + late * (int(key[-1]) % 2 == 0):
            done.value["value"] = 1
        return done

    return complete


def simulate_history(late):
    history = simulate(limit(3000, make_workload().load()), make_database(late), 6, ())
    return [Op(i, op.time, op.process, op.type, op.f, op.value) for i, op in enumerate(history)]


def test_each_line_is_written_once_by_a_reader_of_the_previous_line():
    seen, written, looked_back = {}, set(), 0
    for op in simulate_history(0):
        key = op.value["key"]
        talk, _, line = key.rpartition(".")
        before = f"{talk}.{int(line) - 1}"
        if op.f == "write" and op.type == "invoke":
            assert key not in written and key.startswith("run1-t")
            assert line == "0" or before in seen[op.process]
            written.add(key)
        elif op.f == "read" and op.type == OK and op.value["value"]:
            after = f"{talk}.{int(line) + 1}"
            looked_back += after in seen.setdefault(op.process, set())
            seen[op.process].add(key)
    assert len(written) > 200 and looked_back > 500


def test_database_that_shows_answers_before_questions_is_caught():
    for late, valid in ((0, True), (200, False)):
        verdict = CausalRegister().check(History(simulate_history(late)), CheckContext(expected="causal"))
        assert verdict.valid is valid
        assert [anomaly.type for anomaly in verdict.anomalies] == ["noncausal"] * (not valid)


def make_lagging_database(op_ns=30, late_ns=100):
    """Return a fake database that replicates late, but keeps all session guarantees: a session always finds what it has seen."""
    written, met = {}, set()

    def complete(op):
        key, done = op.value["key"], Op(-1, op.time + op_ns + op.process, op.process, OK, op.f, dict(op.value), None, op.node)
        if op.f == "write":
            written[key] = op.time, op.node
        elif key in written and ((op.process, key) in met or op.node == written[key][1] or op.time >= written[key][0] + late_ns):
            done.value["value"] = 1
        if done.value["value"]:
            met.add((op.process, key))
        return done

    return complete


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(1, 6))
def test_causal_violation_is_caught_although_session_guarantees_hold(seed):
    history = simulate(limit(700, make_workload(seed=seed, hop=True).load()), make_lagging_database(), 6, ())
    events = [Op(i, op.time, op.process, op.type, op.f, op.value) for i, op in enumerate(history)]
    assert ReadYourWrites().check(History(events), CheckContext()).valid is not False
    assert MonotonicReads().check(History(events), CheckContext()).valid is True
    assert CausalRegister().check(History(events), CheckContext(expected="causal")).valid is False


@pytest.mark.parametrize(("threads", "live"), [(1, 1), (6, 1), (12, 2), (24, 4)])
def test_more_threads_have_more_conversations(threads, live):
    history = simulate(limit(50, make_workload(threads).load()), make_database(0), threads, ())  # before any has had its sixty ops
    assert {op.value["key"].partition(".")[0] for op in history} == {f"run1-t{number}" for number in range(live)}


def test_hopping_sessions_use_all_nodes():
    nodes = [op.node for op in simulate(limit(300, make_workload(hop=True).load()), make_database(0), 6, ()) if op.type == "invoke"]
    assert all(nodes.count(node) > 60 for node in ("n1", "n2", "n3"))
