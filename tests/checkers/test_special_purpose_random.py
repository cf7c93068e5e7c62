"""Each special-purpose checker against a naive version of its definition, on small random histories."""

import random

import pytest

from splitbrain.checkers.acts import Act
from splitbrain.checkers.counter import find_decreasing_reads
from splitbrain.checkers.predicate_g2 import PredicateG2
from splitbrain.checkers.set_full import SetFull
from splitbrain.checkers.staleness import Staleness
from splitbrain.checkers.transactions.txns import NEVER
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.history.history import History
from testkit.checkers import oracle_set_full
from testkit.checkers.special_purpose import CASES, case, compare, distribution
from tests.checkers.history_lines import check_lines, put
from tests.checkers.history_lines import history as lines_of

HISTORIES = 500


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_checker_matches_its_definition(name):
    seen, types, differences = distribution(name, range(HISTORIES))
    assert not differences, differences[:3]
    assert seen["invalid"] >= 0.3 * HISTORIES, seen
    assert seen["crashed"] >= 0.2 * HISTORIES, seen
    assert seen["ops"] >= 6 * HISTORIES, seen
    assert seen["n"] - seen["invalid"] - seen["unknown"] >= 0.1 * HISTORIES, seen
    rare = set(getattr(case(name), "RARE", ()))
    assert set(case(name).TYPES) - rare <= set(types) <= set(case(name).TYPES), types


@pytest.mark.parametrize("name", CASES)
def test_the_same_history_gets_the_same_verdict(name):
    assert compare(name, 7) == compare(name, 7)


def test_nonmonotonic_counter_reads_match_the_definition():
    """Compare pair by pair, on arbitrary intervals and values, to reach the corner cases of the algorithm."""
    rng, found = random.Random(5), 0
    for _ in range(3000):
        free = rng.sample(range(200), 40)
        spans = [sorted((at, min((end for end in free[20:] if end > at), default=300 + at))) for at in free[:10]]  # reads are short
        reads = [Act("", 0, None, "ok", call, ret, None, call // 30 + rng.randint(0, 3), None, 0, 0) for call, ret in spans]
        adds = []
        for at in free[10:20]:
            ret = at + rng.randint(1, 60) + 0.5 if rng.random() < 0.9 else NEVER  # between two positions, so that none is taken twice
            adds.append((Act("", 0, None, "ok", at, ret, None, None, None, 0, 0), rng.randint(0, 3)))
        reported = {later.call: (earlier, between) for earlier, later, between in find_decreasing_reads(adds, reads)}
        for later in reads:
            sums = {r.call: sum(n for a, n in adds if a.call > r.ret and a.ret < later.call) for r in reads if r.ret < later.call}
            bad = {r.call for r in reads if r.call in sums and later.given < r.given + sums[r.call]}
            assert (later.call in reported) == bool(bad)
            if bad:
                earlier, between = reported[later.call]
                assert earlier.call in bad and between == sums[earlier.call]
                found += 1
    assert found > 1000


@pytest.mark.parametrize("name", sorted({*CASES} - {"bank", "unique_ids", "long_fork", "predicate_g2"}))
def test_history_without_real_time_is_unknown(name):
    for seed in range(20):
        history, context, options = case(name).random_history(random.Random(seed))
        verdict = case(name).CHECKER(**options).check(History(history.ops, {"order": "session"}), context)
        assert (verdict.valid, "real-time order cannot be checked" in verdict.reason) == ("unknown", True)


@pytest.mark.parametrize("checker", [SetFull, Staleness])
def test_sets_and_staleness_without_real_time_are_unknown(checker):
    history, _ = oracle_set_full.random_history(random.Random(1))
    assert checker().check(History(history.ops, {"order": "session"}), CheckContext()).valid == "unknown"


def test_inserts_of_two_sessions_are_not_ordered_by_real_time():
    lines = [*put(0, "insert", '["k",[1,null]]'), *put(1, "insert", '["k",[null,1]]')]
    strict = check_lines(PredicateG2(), lines)
    assert [anomaly.kind for anomaly in strict.anomalies] == ["realtime"]
    loose = check_lines(PredicateG2(), History(lines_of(*lines).ops, {"order": "session"}))
    assert ([anomaly.kind for anomaly in loose.anomalies], loose.not_models) == (["concurrent"], ["serializable"])
    own = [*put(0, "insert", '["k",[1,null]]'), *put(0, "insert", '["k",[null,1]]')]
    assert [anomaly.kind for anomaly in check_lines(PredicateG2(), History(lines_of(*own).ops, {"order": "session"})).anomalies] == [
        "process"
    ]
