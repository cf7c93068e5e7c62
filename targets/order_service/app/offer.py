"""Computes an offer from its entries, which are only added and never changed.

All copies of an entry are equal, and their order of arrival does not matter. If databases differ there is no conflict to resolve: the union
of their entries is complete. A state is {JSON text: entry} (kind_gset.py), with these entries:

    ["offered", units, closes]        closes: seconds since 1970. Written once; of two concurrent ones the smaller counts
    ["placed", order, unit]           an order took a unit
    ["changed", order, text, tag]     a new version of the order's text; the one with the greatest tag is current

Source: Helland: Immutability changes everything, CIDR 2015.
"""

from __future__ import annotations

from typing import Any, NamedTuple

Tag = list[Any]


class Offer(NamedTuple):
    """An offer of `units` items until `closes`. `placed` maps an order to its unit, and `texts` to its current (tag, text)."""

    units: int
    closes: float
    placed: dict[str, int]
    texts: dict[str, tuple[Tag, Any]]

    @property
    def free(self) -> list[int]:
        """Units that no order has, according to these entries."""
        return sorted(set(range(self.units)) - set(self.placed.values()))

    def entries(self, order: str) -> list[list[Any]]:
        """Return the entries that establish the offer and this order."""
        return [["offered", self.units, self.closes], ["placed", order, self.placed[order]]]


def fold_offer(state: dict[str, list[Any]]) -> Offer | None:
    """Return the offer that these entries describe, or None if there is none."""
    offered: list[list[Any]] = []
    placed: dict[str, int] = {}
    texts: dict[str, tuple[Tag, Any]] = {}
    for entry_type, *fields in state.values():
        if entry_type == "offered":
            offered.append(fields)
        elif entry_type == "placed":
            placed[fields[0]] = fields[1]
        elif entry_type == "changed":
            order, text, tag = fields
            texts[order] = max(texts.get(order, (tag, text)), (tag, text), key=lambda version: version[0])
    if not offered:
        return None
    units, closes = min(offered)
    return Offer(units, closes, placed, texts)
