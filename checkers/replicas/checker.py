"""Compare the last dump of each node, key by key. The package docstring describes the rule."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from functools import partial
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers import signatures
from splitbrain.checkers.acts import Act, list_acts, make_unsupported_op_error
from splitbrain.checkers.findings import Findings, unknown_without_real_time
from splitbrain.checkers.transactions.txns import JsonValue, format_value, to_hashable, to_json_value
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import FAIL, INFO
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.arrays.columns import TYPES
from splitbrain.harness.history.history import History

DIVERGENCE = "replica-divergence"
ABSENT = JsonValue("absent", "absent")
READ_OPS = frozenset({"read", "dump", "get", "watch", "poll", "scan"})
ALL_KEYS = object()


class Dump(NamedTuple):
    """A node's last successful dump, and its values by key."""

    act: Act
    holds: dict[Hashable, Hashable]


class Replicas:
    """Checks `dump` ops. Other ops only show which keys may still have been changing."""

    name: ClassVar[str] = "replicas"
    signature = signatures.REPLICAS

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, in which counts are of keys.

        The facts are "nodes" ({node: number of keys}), "differing" and "unsettled" (differing keys that may still have been changing).
        """
        if (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        all_acts = list_acts(_drop_settled_ops(history))
        dumps = last_dumps(all_acts)
        facts: dict[str, Any] = {"nodes": {node: len(dump.holds) for node, dump in dumps.items()}, "differing": 0, "unsettled": 0}
        findings = Findings(context.expected, [DIVERGENCE])
        if len(dumps) < 2:
            return findings.verdict(
                facts, f"{format_count(len(dumps), 'node has', 'nodes have')} a successful dump; a comparison needs two"
            )
        changing = _find_changing_keys(all_acts, dumps)
        for key in dict.fromkeys(key for dump in dumps.values() for key in dump.holds):
            values = {node: dump.holds.get(key, ABSENT) for node, dump in dumps.items()}
            if len(set(values.values())) > 1:
                facts["differing"] += 1
                if key in changing or ALL_KEYS in changing:
                    facts["unsettled"] += 1
                else:
                    findings.add(DIVERGENCE, (), partial(_explain, key, values, dumps))
        return findings.verdict(facts, _unknown_reason(facts, dumps, changing, context))


def _drop_settled_ops(history: History) -> History:
    """Return a large history without the ops that had a known outcome before the first dump began. They cannot matter."""
    if (table := history.table) is None or (calls := table.calls()) is None:
        return history
    first_dump = table.named("dump").argmax()
    return History(table.excerpt(calls.invoke[(calls.outcome == TYPES.index(INFO)) | (calls.done > first_dump)]), history.header)


def last_dumps(all_acts: Sequence[Act]) -> dict[str, Dump]:
    """Return each node's last successful dump."""
    latest: dict[str, Act] = {}
    for act in all_acts:
        if act.f == "dump" and act.ok:
            if act.node is None:
                raise make_unsupported_op_error(act, "a dump names no node")
            if act.node not in latest or act.call > latest[act.node].call:
                latest[act.node] = act
    as_list = {isinstance(act.given, list): act for act in latest.values() if act.given is not None}
    if len(as_list) > 1:
        raise make_unsupported_op_error(as_list[True], f"a dump returned a list, but dump #{as_list[False].call} returned a map")
    return {node: Dump(latest[node], _parse_dump(latest[node])) for node in sorted(latest)}


def _parse_dump(act: Act) -> dict[Hashable, Hashable]:
    value = act.given
    if isinstance(value, list):
        return {position: to_hashable(element) for position, element in enumerate(value)}
    if isinstance(value, dict):
        return {to_hashable(key): to_hashable(element) for key, element in value.items()}
    if value is None:
        return {}
    raise make_unsupported_op_error(act, f"a dump returned {str(value)[:60]!r}, neither a map nor a list")


def _find_changing_keys(all_acts: Sequence[Act], dumps: Mapping[str, Dump]) -> dict[Any, Act]:
    """Map each key that may have changed between the first and the last dump to such a write. ALL_KEYS stands for unknown keys."""
    first, last = min(dump.act.call for dump in dumps.values()), max(dump.act.ret for dump in dumps.values())
    has_list_dump = any(isinstance(dump.act.given, list) for dump in dumps.values())  # keys are positions: a write may move any of them
    changing: dict[Any, Act] = {}
    for act in all_acts:
        if act.f not in READ_OPS and act.outcome != FAIL and act.call < last and act.ret > first:
            for key in [ALL_KEYS] if has_list_dump else _written_keys(act):
                changing.setdefault(key, act)
    return changing


def _written_keys(act: Act) -> list[Any]:
    """Return the keys that an op writes, each also as a string, since that is how a dump's JSON map spells it."""
    value = act.asked
    if isinstance(value, dict) and "key" in value:
        return [to_hashable(value["key"]), str(value["key"])]
    if act.f == "txn" and isinstance(value, list) and all(isinstance(mop, list) and len(mop) > 1 for mop in value):
        return [name for mop in value if mop[0] != "r" for name in (to_hashable(mop[1]), str(mop[1]))]
    return [ALL_KEYS]


def _unknown_reason(facts: Mapping[str, Any], dumps: Mapping[str, Dump], changing: Mapping[Any, Act], context: CheckContext) -> str:
    if missing := [node for node in context.nodes if node not in dumps]:
        return f"no dump of {', '.join(missing)} succeeded"
    if facts["unsettled"]:
        act = next(iter(changing.values()))
        differ = format_count(facts["unsettled"], "key differs", "keys differ")
        return f"{differ}, and writes to them may have come between the dumps (the first is {act.f} #{act.call})"
    return "" if any(dump.holds for dump in dumps.values()) else "all dumps are empty, so nothing was compared"


def _explain(key: Hashable, values: Mapping[str, Hashable], dumps: Mapping[str, Dump]) -> Anomaly:
    by_value: dict[Hashable, list[str]] = {}
    for node, value in values.items():
        by_value.setdefault(value, []).append(node)
    parts = [
        f"{_format_short(value)} on {', '.join(f'{node} (#{dumps[node].act.call})' for node in nodes)}" for value, nodes in by_value.items()
    ]
    ops = sorted(index for dump in dumps.values() for index in dump.act.ops)
    witness = {"key": to_json_value(key), "dumps": {node: dump.act.call for node, dump in dumps.items()}}
    return Anomaly(DIVERGENCE, f"{format_value(key)} is {'; '.join(parts)}", ops, key=to_json_value(key), witness=witness)


def _format_short(value: Hashable) -> str:
    return format_value(value)[:80]


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted dumps are in the history, belong to the named nodes, and differ in the key."""
    calls = {call.invoke.index: call for call in history.calls()}
    distinct_values = set()
    for node, index in anomaly.witness["dumps"].items():
        call = calls[index]
        if (
            call.outcome != "ok"
            or call.invoke.f != "dump"
            or call.completion is None
            or node not in (call.completion.node, call.invoke.node)
        ):
            return False
        value, key = call.completion.value, anomaly.witness["key"]
        if isinstance(value, list):
            distinct_values.add(to_hashable(value[key]) if key < len(value) else ABSENT)
        else:
            distinct_values.add(
                next((to_hashable(element) for name, element in (value or {}).items() if to_hashable(name) == to_hashable(key)), ABSENT)
            )
    return len(distinct_values) > 1
