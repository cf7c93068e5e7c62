"""Recorded histories of other tools, each in its own format, get their known verdicts.

They are stored beside this checkout, not in it. tests/corpora/manifest.tsv lists each with its format and verdict.
"""

import time

import msgspec
import pytest

from splitbrain.checkers.linearizable import verify_witness as verify_register
from splitbrain.checkers.linearizable.fast import prefilter_registers
from splitbrain.checkers.list_append import verify_witness as verify_lists
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import known_models
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from testkit.checkers.tables import with_table
from tests.checkers.corpora import CORPORA, check_recorded, check_with_model, pytestmark, rows  # noqa: F401  (pytest finds it by name)

BUDGET_S = 60


REGISTERS = [row for row in rows("cas-register", "kv EDN") if "rw-register" not in row[0]]


@pytest.mark.slow
def test_all_register_histories_get_their_known_verdict_in_a_minute():
    """49 logs of Jepsen's etcd test, 5 of Porcupine's kv, 62 of Knossos', 5 of elle-cli's."""
    start, wrong, invalid, sizes = time.perf_counter(), [], 0, []
    for path, expected in REGISTERS:
        verdict, history = check_recorded(path)
        if verdict.valid is not expected:
            wrong.append((path, verdict.valid, verdict.reason))
        invalid += verdict.valid is False
        for anomaly in verdict.anomalies:
            sizes.append(len(anomaly.witness["operations"]))
            if sizes[-1] <= 14:  # a proof by trying every order
                assert verify_register(history, anomaly), (path, anomaly.message)
    assert not wrong
    assert sorted(sizes)[len(sizes) // 2] <= 4 and max(sizes) <= 30  # of up to 2,000 operations
    assert (len(REGISTERS), invalid) == (121, 46)
    assert time.perf_counter() - start < BUDGET_S


@pytest.mark.costly
def test_compiled_code_alone_gives_the_register_histories_their_known_verdict():
    decided = 0
    for path, expected in REGISTERS:
        found = prefilter_registers(with_table(read_history(CORPORA / path)).table, work=10**7)
        if found is not None:  # it is None for appends, and for values that are not scalars
            assert {found.decide(key, in_full=True) for key in found.list_suspects()} == (set() if expected else {False}), path
            decided += 1
    assert decided >= 100


@pytest.mark.costly
def test_observing_failed_cas_changes_no_verdict():
    specs = known_models()["cas-register"].checkers
    for path, expected in REGISTERS[:49]:
        history = read_history(CORPORA / path)
        checker = find("checkers", specs[0].name)(**specs[0].options, failed_cas="observes")
        verdict = checker.check(history, CheckContext(expected="linearizable"))
        assert verdict.valid is expected, path
        small = [anomaly for anomaly in verdict.anomalies if len(anomaly.witness["operations"]) <= 14]
        assert all(verify_register(history, anomaly) for anomaly in small)


@pytest.mark.costly
@pytest.mark.parametrize(("path", "types"), [("huge-scc.edn", {"G-single-item-realtime"}), ("paper-example.edn", {"G-single-item"})])
def test_elle_list_append_histories_have_their_known_anomalies(path, types):
    verdict, history = check_recorded(f"jepsen-io+elle/{path}")
    assert verdict.valid is False and set(verdict.counts) == types
    assert all(verify_lists(history, anomaly) for anomaly in verdict.anomalies if len(anomaly.ops) <= 8)


SETS = "ligurio+elle-cli/histories/jepsen"


def test_jepsen_set_history_is_valid():
    verdict, _ = check_recorded(f"{SETS}/set.edn", "set")
    assert verdict.valid is True


def test_set_full_history_is_valid_only_when_adds_are_unwrapped():
    """The adds are keyed tuples [0, i] and the reads plain i. Taken literally all are lost, as the manifest says."""
    verdict, history = check_recorded(f"{SETS}/set_full.edn", "set-full")
    assert verdict.valid is False and verdict.counts["lost-write"] == 293
    unwrapped = [msgspec.structs.replace(op, value=op.value[1]) if op.f == "add" else op for op in history.ops]
    assert check_with_model(History(unwrapped), known_models()["set-full"]).valid is True
