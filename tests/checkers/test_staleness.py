"""Measured staleness: small histories by hand, and random ones against every order of the writes (oracle_staleness.py)."""

import random

import msgspec
import pytest

from splitbrain.checkers.staleness import Staleness, verify_witness
from splitbrain.checkers.staleness.report import format_staleness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from testkit.checkers import oracle_memory, oracle_staleness
from testkit.checkers.compare_staleness import check, compare


def history(text, step=1000):
    """Parse lines `process type f value`."""
    ops = []
    for line in text.strip().splitlines():
        process, type_, f, value = line.split(maxsplit=3)
        ops.append(Op(len(ops), len(ops) * step, int(process), type_, f, msgspec.json.decode(value), node=f"n{int(process) % 2}"))
    return History(ops)


TWO_BEHIND = """
0 invoke write 1
0 ok write 1
0 invoke write 2
0 ok write 2
0 invoke write 3
0 ok write 3
1 invoke read null
1 ok read 1
"""


def test_versions_and_seconds_behind_are_counted_from_acknowledgements():
    verdict = check(history(TWO_BEHIND, step=1_000_000_000))
    assert verdict.valid is True and "only measured" in verdict.reason
    assert verdict.facts["worst"] == [{"op": 6, "key": None, "value": 1, "versions": [2, 2], "seconds": [3.0, 3.0]}]  # #3 to #6
    assert verdict.facts["versions"]["least"]["1"] == 2 and verdict.facts["nodes"]["n1"]["reads"] == 1


@pytest.mark.parametrize(
    ("options", "valid"),
    [({"max_versions": 1}, False), ({"max_versions": 2}, True), ({"max_seconds": 2.5}, False), ({"max_seconds": 3}, True)],
)
def test_max_versions_and_max_seconds_decide_the_verdict(options, valid):
    recorded = history(TWO_BEHIND, step=1_000_000_000)
    verdict = check(recorded, **options)
    assert verdict.valid is valid
    assert verdict.counts == ({} if valid else {"too-stale": 1})
    for anomaly in verdict.anomalies:
        assert verify_witness(recorded, anomaly) and anomaly.ops == [0, 1, 6, 7]
        assert "at least 2 newer versions had been acknowledged, the first 3.000 s before it began" in anomaly.message


def test_overlapping_writes_can_make_a_bound_unknown():
    recorded = history("0 invoke write 1\n1 invoke write 2\n0 ok write 1\n1 ok write 2\n2 invoke read null\n2 ok read 1")
    assert check(recorded).facts["worst"][0]["versions"] == [0, 1]
    verdict = check(recorded, max_versions=0)
    assert verdict.valid == "unknown" and "1 read may exceed the bound" in verdict.reason
    assert check(recorded, max_versions=1).valid is True


def test_unmeasurable_reads_give_unknown_or_garbage_read():
    assert check(history("0 invoke write 1\n0 ok write 1")).valid == "unknown"
    twice = history(
        "0 invoke write 1\n0 ok write 1\n0 invoke write 1\n0 ok write 1\n0 invoke read null\n0 ok read 1\n1 invoke read null\n1 ok read 1"
    )
    assert check(twice, max_versions=0).valid == "unknown"
    again = check(history("0 invoke write null\n0 ok write null\n1 invoke read null\n1 ok read null"))
    assert again.valid == "unknown" and again.facts["unsure"] == 1  # the null of the start, or the one that was written
    garbage = check(history("0 invoke write 1\n0 ok write 1\n0 invoke read null\n0 ok read 7"))
    assert garbage.valid is False and garbage.counts == {"garbage-read": 1}
    early = check(history("0 invoke read null\n0 ok read 7\n1 invoke write 7\n1 ok write 7"), max_versions=0)
    assert early.valid is False and early.counts == {"garbage-read": 1}
    untimed = check(history(TWO_BEHIND, step=0), max_seconds=1)
    assert untimed.valid == "unknown" and "no times" in untimed.reason
    with pytest.raises(UsageError, match="max_versions=-1 is out of range"):
        Staleness(max_versions=-1)


def test_false_witness_is_rejected():
    recorded = history(TWO_BEHIND, step=1_000_000_000)
    (anomaly,) = check(recorded, max_versions=1).anomalies
    for wrong in ({"versions": [1, 2]}, {"value": 2}, {"op": 0}, {"max_versions": 2}):
        assert not verify_witness(recorded, msgspec.structs.replace(anomaly, witness={**anomaly.witness, **wrong}))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["unique", "cas", "duplicates"])
def test_random_histories_are_measured_as_the_definition_says(kind):
    invalid = crashed = ops = 0
    for i in range(400):
        recorded = oracle_memory.random_history(random.Random(f"staleness {kind} {i}"), kind)
        differences, wrong = compare(recorded, i % 2)
        assert not differences, (kind, i, differences)
        calls = list(recorded.calls())
        invalid, crashed, ops = invalid + wrong, crashed + any(c.outcome == "info" for c in calls), ops + len(calls)
    assert invalid >= 0.3 * 400 and crashed >= 0.2 * 400 and ops >= 6 * 400


def test_message_uses_the_singular_for_one_version():
    from splitbrain.harness.core.op import Op
    from splitbrain.harness.history.history import History

    lines = [(0, "write", 1, 1), (0, "write", 2, 2), (1, "read", None, 1)]
    ops = [
        Op(2 * i + at, i, p, type_, f, v)
        for i, (p, f, *vs) in enumerate(lines)
        for at, (type_, v) in enumerate(zip(("invoke", "ok"), vs, strict=True))
    ]
    (anomaly,) = Staleness(max_versions=0).check(History(ops), CheckContext()).anomalies
    assert "at least 1 newer version had been acknowledged" in anomaly.message


def with_faults(recorded, rng):
    """Add faults, some overlapping. Return the history and (kind, first position, last position) of each."""
    places = sorted(rng.randint(0, len(recorded.ops)) for _ in range(4))
    acts = list(zip(places, rng.choice([("a+", "a-", "b+", "b-"), ("a+", "b+", "a-", "b-"), ("a+", "b+", "b-", "b?")]), strict=True))
    ops, first, spans = [], {}, []

    def nemesis(line, type_, f, value=None):
        ops.append(Op(0, 0, f"nemesis:{line}", type_, f, value))
        return len(ops) - 1

    for at in range(len(recorded.ops) + 1):
        for _, (line, does) in [act for act in acts if act[0] == at]:
            if does == "+":
                first[line] = nemesis(line, "invoke", line * 3)
                nemesis(line, "ok", line * 3)
            elif does == "-":
                nemesis(line, "invoke", "heal", {"of": first[line]})
                spans.append((line * 3, first.pop(line), nemesis(line, "ok", "heal")))
            else:  # one that was never in place
                nemesis(line, "invoke", "ccc")
                nemesis(line, "fail", "ccc")
        ops += recorded.ops[at : at + 1]
    spans += [(line * 3, since, len(ops)) for line, since in first.items()]
    ops = [msgspec.structs.replace(op, index=at, time=recorded.ops[-1].time * at // len(ops)) for at, op in enumerate(ops)]
    return History(ops), spans


@pytest.mark.costly
def test_distribution_matches_the_individual_reads():
    stale = overlapping = 0
    for i in range(300):
        rng = random.Random(f"distribution {i}")
        recorded, spans = with_faults(oracle_memory.random_history(rng, "unique"), rng)
        expected = {at: row for at, row in oracle_staleness.measure_by_definition(recorded).items() if isinstance(row, tuple)}
        facts = check(recorded).facts
        groups = {}
        for at in expected:
            kinds = {kind for kind, first, last in spans if first <= at <= last} or {"no fault"}
            overlapping += len(kinds) > 1
            for kind in kinds:
                groups.setdefault(kind, []).append(expected[at])
        assert {kind: (group["reads"], group["behind"], group["versions"]["least"]["1"]) for kind, group in facts["faults"].items()} == {
            kind: (len(rows), sum(row[0] > 0 for row in rows), max(row[0] for row in rows)) for kind, rows in groups.items()
        }
        counted = facts["histogram"]["versions"]
        assert sum(count for _, count in counted) == len(expected)
        if expected:
            assert counted[0] == [0, sum(row[0] == 0 for row in expected.values())]
            late = sum(row[2] / 1e6 <= 1 for row in expected.values())
            assert sum(count for bound, count in facts["histogram"]["ms"] if bound is not None and bound <= 1) == late
        stale += any(row[0] for row in expected.values())
    assert stale > 60 and overlapping > 30


def test_distribution_is_formatted_as_text_and_histogram():
    recorded = history(TWO_BEHIND + "1 invoke read null\n1 ok read 3\n", step=1_000_000_000)
    report = format_staleness(check(recorded).facts, in_full=True)
    assert report[:2] == [
        "staleness: 1 of 2 reads behind (50 %); all within 2 versions; all within 3 s",
        "  on n1: 1 of 2 reads behind (50 %); all within 2 versions; all within 3 s",
    ]
    assert [line.split() for line in report[4:7]] == [["0", "█" * 40, "1"], ["1", "0"], ["2", "█" * 40, "1"]]
    assert format_staleness(check(history("0 invoke write 1\n0 ok write 1\n0 invoke read null\n0 ok read 1")).facts, in_full=True) == [
        "staleness: none of 1 read was provably stale"
    ]


@pytest.mark.parametrize("node", [0, ["a"], {"a": 1}])
def test_any_node_and_process_of_another_tool_is_measured(node):
    lines = [("invoke", "write", 1), ("ok", "write", 1), ("invoke", "read", None), ("ok", "read", 1)]
    verdict = check(History([Op(index, index, 10**30, *line, None, node) for index, line in enumerate(lines)]))
    assert (verdict.valid, list(verdict.facts["nodes"])) == (True, [str(node)])
