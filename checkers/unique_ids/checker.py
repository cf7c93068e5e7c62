"""Find the ops that returned each id. The package docstring describes the rule."""

from __future__ import annotations

from collections.abc import Hashable
from functools import partial
from typing import Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.acts import Act, acts_by_key, format_key_prefix, get_acts_of_key, make_unsupported_op_error
from splitbrain.checkers.findings import Findings
from splitbrain.checkers.samples import take_sample
from splitbrain.checkers.transactions.txns import format_value, to_hashable, to_json_value
from splitbrain.checkers.unique_ids import DUPLICATE, MAX_SHOWN_IDS
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History


class UniqueIds:
    """Checks `generate` ops, whose completion is the id. With keys, ids need only be unique within their key."""

    name: ClassVar[str] = "unique-ids"
    signature = signatures.UNIQUE_IDS

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, in which counts are of ids that were returned more than once.

        The facts are "attempted", "acknowledged", "duplicated" ({id: times}, for at most 48 ids) and, if all ids have one type, "range"
        ([lowest, highest]).
        """
        findings = Findings(context.expected, [DUPLICATE])
        attempted, acknowledged, duplicated = 0, 0, {}
        values: list[Any] = []
        sample = take_sample("unique_ids", history)
        for key, acts in acts_by_key(sample.history).items():
            attempted += len(acts)
            holders = _group_by_id(acts)
            acknowledged += sum(map(len, holders.values()))
            values += [to_json_value(id_) for id_ in holders]
            for id_, owners in holders.items():
                if len(owners) > 1:
                    duplicated[format_key_prefix(key) + format_value(id_)] = len(owners)
                    findings.add(DUPLICATE, (), partial(_explain, key, id_, owners))
        facts: dict[str, Any] = {"attempted": attempted, "acknowledged": acknowledged}
        facts["duplicated"] = dict(sorted(duplicated.items(), key=lambda item: (-item[1], item[0]))[:MAX_SHOWN_IDS])
        if values and (all(type(value) is int for value in values) or all(type(value) is str for value in values)):
            facts["range"] = [min(values), max(values)]
        facts = sample.correct(findings, facts)
        return findings.verdict(facts, "" if any(value is not None for value in values) else "no generate returned an id")


def _group_by_id(acts: list[Act]) -> dict[Hashable, list[Act]]:
    holders: dict[Hashable, list[Act]] = {}
    for act in acts:
        if act.f != "generate":
            raise make_unsupported_op_error(act, f"{act.f!r} is not `generate`")
        if act.ok:
            holders.setdefault(to_hashable(act.given), []).append(act)
    return holders


def _explain(key: Hashable, id_: Hashable, owners: list[Act]) -> Anomaly:
    quoted = " and ".join(f"#{act.call}{act.place} (process {act.process})" for act in owners[:4])
    more = f" and {len(owners) - 4} others" if len(owners) > 4 else ""
    message = f"{format_key_prefix(key)}the id {format_value(id_)} was returned {len(owners)} times: by {quoted}{more}"
    return Anomaly(
        DUPLICATE,
        message,
        sorted(index for act in owners[:4] for index in act.ops),
        key=to_json_value(key),
        witness={"id": to_json_value(id_), "given": [act.call for act in owners[:4]]},
    )


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether at least two ops are quoted, and all succeeded and returned that id."""
    id_by_call = {act.call: act.given for act in get_acts_of_key(history, anomaly.key) if act.ok}
    quoted = set(anomaly.witness["given"])
    return len(quoted) > 1 and all(
        call in id_by_call and to_hashable(id_by_call[call]) == to_hashable(anomaly.witness["id"]) for call in quoted
    )
