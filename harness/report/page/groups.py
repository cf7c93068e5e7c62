"""Groups a verdict's anomalies by type for report.html, and chooses the examples that are drawn.

Checkers count every anomaly but keep a witness for only some, so a group's count comes from `counts` and not from the witnesses.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.meanings import describe_anomaly, describe_anomaly_type, misses_own_write
from splitbrain.harness.report.violations import SEARCH_TYPES
from splitbrain.harness.store.results import Results

MAX_EXAMPLES = 3  # of one type
MAX_DRAWN = 24  # on a page, except that every type gets one


class Group(NamedTuple):
    """The anomalies of one type.

    name      the type, or its more specific kind if every anomaly is known to be of that kind
    means     what that is, in plain language
    total     how many the checkers found
    kinds     otherwise: kind -> how many of the witnesses have it
    allowed   whether the expected model allows them
    examples  the witnesses to draw
    unit      what `total` counts: "keys" if a key is reported only once, however many of its operations are wrong
    """

    type: str
    name: str
    means: str
    total: int
    kinds: dict[str, int]
    allowed: bool
    examples: list[Anomaly]
    unit: str = "findings"


def group_anomalies(results: Results, lead: Anomaly | None) -> list[Group]:
    """Return a group for each type: that of `lead`, which is also its first example, then other violations, then allowed types."""
    types = list(dict.fromkeys([*([lead.type] if lead else []), *(anomaly.type for anomaly in results.anomalies), *results.counts]))
    limit = max(1, min(MAX_EXAMPLES, MAX_DRAWN // max(1, len(types))))
    return sorted((_build_group(type_, results, lead, limit) for type_ in types), key=lambda group: group.allowed)


def _build_group(type_: str, results: Results, lead: Anomaly | None, limit: int) -> Group:
    witnesses = sorted((each for each in results.anomalies if each.type == type_), key=lambda each: (each is not lead, each.allowed))
    total = max(results.counts.get(type_, 0), len(witnesses))
    name = type_
    kinds = Counter(each.kind for each in witnesses if each.kind)
    # A kind such as `stale-read` says more than `nonlinearizable`, but names the group only if all that were counted have it.
    if type_ == "nonlinearizable" and list(kinds.values()) == [total]:
        name, _ = kinds.popitem()
    is_per_key = type_ in SEARCH_TYPES and any(each.key is not None for each in witnesses)
    return Group(
        type=type_,
        name=name,
        means=_describe_group(type_, witnesses, total, results),
        total=total,
        kinds=dict(kinds),
        allowed=is_type_allowed(type_, results),
        examples=_choose_examples(witnesses, limit),
        unit="keys" if is_per_key else "findings",
    )


def _describe_group(type_: str, witnesses: Sequence[Anomaly], total: int, results: Results) -> str:
    """Return the description that all anomalies of a group share, or else that of their type."""
    general = results.meanings.get(type_, describe_anomaly_type(type_))
    # Those without a witness may be of another kind.
    if total > len(witnesses) and any(each.kind or misses_own_write(each) for each in witnesses):
        return general
    descriptions = {describe_anomaly(each, results.meanings) for each in witnesses}
    if len(descriptions) != 1:
        return general
    return descriptions.pop() or general


def is_type_allowed(type_: str, results: Results) -> bool:
    """Return whether the checked model allows anomalies of this type."""
    if results.valid is True:
        return True
    if results.broken:
        return type_ not in results.broken
    # An invalid verdict that names no type may be due to any.
    return results.valid is not False


def _choose_examples(witnesses: Sequence[Anomaly], limit: int) -> list[Anomaly]:
    """Return the first of each kind before the others: three examples of different kinds say more than three of one kind."""
    first_of_kind = {each.kind: each for each in reversed(witnesses)}
    return sorted(witnesses, key=lambda each: first_of_kind[each.kind] is not each)[:limit]
