"""Tests of the table of consistency models: its basic relations, and agreement with Elle's table if that is available."""

import re
from pathlib import Path

import pytest

from splitbrain.checkers.list_append import ListAppend
from splitbrain.checkers.models import load_model_table, model_named, prohibited, ruled_out, strongest, weakest
from splitbrain.checkers.rw_register import RwRegister
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import UsageError
from tests.checkers.list_append_examples import serial

ELLE = Path(__file__).resolve().parents[3] / "shared" / "reference" / "elle_models.tsv"


def test_table_has_37_models_and_resolves_aliases():
    assert len(load_model_table().implies) == 37
    assert model_named("PL-3") == model_named("serializable") == "serializable"
    assert model_named("PL-SS") == model_named("strong-serializable") == model_named("Strict-Serializable") == "strict-serializable"
    assert model_named("causal") == model_named("causal", transactions=False) == "causal"
    with pytest.raises(UsageError, match="'acid'"):
        model_named("acid")


def test_implication_is_a_partial_order():
    implies = load_model_table().implies
    for model, weaker in implies.items():
        for other in weaker:
            assert implies[other] <= weaker
            assert other == model or model not in implies[other]
            assert prohibited(other) <= prohibited(model)


def test_weakest_models_ruled_out_by_each_anomaly():
    assert weakest(ruled_out(["G0"])) == ["read-uncommitted"]
    assert weakest(ruled_out(["G1a"])) == weakest(ruled_out(["garbage-read"])) == ["read-committed"]
    assert weakest(ruled_out(["G-single-item"])) == ["consistent-view", "repeatable-read"]
    assert weakest(ruled_out(["G-nonadjacent-item"])) == ["repeatable-read", "snapshot-isolation"]
    assert weakest(ruled_out(["G2-item"])) == ["repeatable-read"]
    assert weakest(ruled_out(["fractured-read"])) == ["consistent-view", "read-atomic", "repeatable-read"]
    assert weakest(ruled_out(["lost-update"])) == ["cursor-stability", "update-atomic"]
    assert weakest(ruled_out(["G2-item-process"])) == ["strong-session-serializable"]
    assert weakest(ruled_out(["G1c-realtime"])) == ["strong-read-committed"]
    assert ruled_out(["G2-item-realtime"]) == {"strict-serializable"}
    assert ruled_out([]) == frozenset()


def test_strongest_drops_implied_models():
    assert strongest(["read-committed", "snapshot-isolation", "serializable", "strong-snapshot-isolation"]) == [
        "serializable",
        "strong-snapshot-isolation",
    ]


def test_eleven_models_and_linearizable_prohibit_nothing():
    nothing = sorted(model for model in load_model_table().implies if not prohibited(model))
    assert nothing == [
        "1SR", "PRAM", "causal", "eventual-consistency", "linearizable", "monotonic-reads", "monotonic-writes", "read-your-writes",
        "sequential", "session-serializable", "view-serializable", "writes-follow-reads",
    ]  # fmt: skip


@pytest.mark.parametrize(("checker", "write", "read"), [(ListAppend, "append", [1]), (RwRegister, "w", 1)])
def test_implied_model_holds_only_if_a_stronger_one_does(checker, write, read):
    wrote, read_it, missed = (0, [[write, "x", 1]]), (1, [["r", "x", read]]), (1, [["r", "x", None]])
    for name in load_model_table().implies:
        assert checker(name).check(serial(wrote, read_it), CheckContext()).valid is True, name
    late = serial(wrote, missed)
    assert checker("view-serializable").check(late, CheckContext()).valid is True
    assert checker("linearizable").check(late, CheckContext()).valid is False  # the read is stale
    assert checker("strict-serializable").check(late, CheckContext()).valid is False


@pytest.mark.skipif(not ELLE.is_file(), reason="Elle's table is not beside this checkout")
def test_table_matches_elle():
    models, anomalies, _ = ELLE.read_text().split("\n\n")
    written = {"GSI": "G-SI", "GSIa": "G-SIa", "GSIb": "G-SIb"}  # Elle's two parts write these differently
    for line in models.splitlines()[1:]:
        name, _, listed = [*line.split("\t"), "", ""][:3]
        expected = {anomaly for anomaly in listed.split() if not anomaly.endswith("-cycle-exists")}
        ours = prohibited(model_named(re.sub(r" \(.*", "", name), transactions=False))
        cycles = {weak + suffix for weak in ("non-monotonic-read", "fractured-read", "causality-violation") for suffix in ("", "-process")}
        whole = {name + suffix for name in ("nonserializable", "not-snapshot-isolated") for suffix in ("", "-process", "-realtime")}
        assert ours - {"garbage-read", "G-SIa"} - cycles - whole == expected, name
    for line in anomalies.splitlines()[1:]:
        name, _, implied = line.partition("\t")
        meaning = load_model_table().meaning[written.get(name, name)]
        assert {written.get(other, other) for other in implied.split()} <= meaning
