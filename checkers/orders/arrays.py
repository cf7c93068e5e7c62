"""Proves on arrays that most offers of a large history break no rule. The others, the *suspects*, are checked as usual.

Each rule of checker.py concerns one offer. Offers and orders are numbered here, and an array has an entry for each of them or for each
call. The reads make up most of the file, so they are parsed in batches. An *entry* is one order that one read shows.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec
import numpy as np

from splitbrain.checkers.act_arrays import ActArrays, Ints, Lookup, Mask, count, mark_changes, read_act_arrays, reduce_by_group
from splitbrain.checkers.orders.names import CLOCK_DRIFT, DEPEND_ON_ABSENCE, OPS
from splitbrain.checkers.transactions.txns import NEVER
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.arrays.codes import MISSING, NULL, is_string, number_codes
from splitbrain.harness.history.arrays.nodes import Nodes
from splitbrain.harness.history.history import History

LIMIT = 1 << 31  # of units and texts
MAX_LASTS_S = 1e6
NO_UNIT = -1


class Suspects(NamedTuple):
    """The calls on the suspects, the number of successes of each f, and what the final reads confirm of the other offers, by kind."""

    history: History
    facts: dict[str, int]
    acknowledged: dict[str, int]


class _Unusual(Exception):
    """The history has a value that the arrays do not cover."""


def _require(holds: Mask | np.bool_ | bool) -> None:
    if not np.all(holds):
        raise _Unusual


def _parse_members(acts: ActArrays, numbers: Ints, lines: Ints, *names: str) -> list[Ints]:
    """Return the codes of these members in the values of some calls. `lines` has a position for every call."""
    batches = (acts.table.parse(lines[batch], "value") for batch in acts.split_into_batches(numbers))
    return [np.concatenate(column) for column in zip(*([values.member(name).codes for name in names] for values in batches), strict=True)]


class _Shop:
    """The offers, orders and changes of a history, against which the reads are compared.

    offer, order  for each call of `requests`, the number of its offer and of its order (-1 for an offer)
    is_suspect    for each offer
    """

    def __init__(self, acts: ActArrays) -> None:
        self.acts, self.span = acts, len(acts.table)
        self.requests = requests = np.flatnonzero(~acts.named("read"))
        self.ok, self.done = acts.ok[requests], acts.done[requests]
        self.is_offer, self.is_attempt, self.is_change = (acts.named(f)[requests] for f in ("offer", "order", "change"))
        offer, order, self.text = _parse_members(acts, requests, acts.call, "offer", "order", "text")
        _require(is_string(offer) & (self.is_offer | is_string(order)) & (~self.is_change | ((self.text > 0) & (self.text < LIMIT))))
        _require(bool(self.is_attempt.any()))
        self.offer, self.offer_codes = number_codes(offer)
        self.is_suspect = np.bincount(self.offer[self.is_offer], minlength=len(self.offer_codes)) != 1
        # An order's name must identify it, as in the workload.
        self.order = np.full(len(requests), -1)
        self.order[~self.is_offer], order_codes = number_codes(order[~self.is_offer])
        self.offer_of = self._reduce(np.maximum, ~self.is_offer, self.offer, -1)
        _require(self.is_offer | (self.offer_of[self.order] == self.offer))
        self.offers, self.orders = Lookup(self.offer_codes), Lookup(order_codes)
        self._index_orders()
        self._index_changes()

    def _reduce(self, function: np.ufunc, chosen: Mask, values: Ints, initial: int) -> Ints:
        """Return for each order the minimum or maximum of the values of its chosen requests, and `initial` for the order -1."""
        return reduce_by_group(function, self.order[chosen], values[chosen], int(self.order.max()) + 2, initial)

    def _index_orders(self) -> None:
        acts, requests, placed = self.acts, self.requests, self.is_attempt & self.ok
        opened = self.is_offer & self.ok
        self.opened = reduce_by_group(np.minimum, self.offer[opened], self.done[opened], len(self.offer_codes), NEVER)
        self.attempted = self._reduce(np.minimum, self.is_attempt & ~acts.failed[requests], acts.call[requests], NEVER)
        self.placed = self._reduce(np.minimum, placed, self.done, NEVER)
        self.acknowledgements = np.sort((self.offer_of * self.span + self.placed)[self.placed < NEVER])
        self.unit = np.full(len(self.placed), NO_UNIT)
        self._note_units(self.order[placed], *_parse_members(acts, requests[placed], acts.done, "unit"))

    def _note_units(self, order: Ints, unit: Ints) -> None:
        """Record the units that responses name for these orders. An order with two is suspect."""
        _require((unit >= 0) & (unit < LIMIT))
        is_new = self.unit[order] == NO_UNIT
        self.unit[order[is_new]] = unit[is_new]
        self.is_suspect[self.offer_of[order[self.unit[order] != unit]]] = True

    def _index_changes(self) -> None:
        possible, succeeded = self.is_change & ~self.acts.failed[self.requests], np.flatnonzero(self.is_change & self.ok)
        self.texts = Lookup((self.order * LIMIT + self.text * possible)[possible])
        _require(self.texts.is_distinct)
        self.text_requested = np.append(self.acts.call[self.requests[possible]], NEVER)
        self.latest = self._reduce(np.maximum, self.is_change & self.ok, self.text, 0)
        # The acknowledged changes, sorted by order and time, with the running maximum of order * LIMIT + text before each.
        ends = self.order[succeeded] * self.span + self.done[succeeded]
        by_end = succeeded[np.argsort(ends)]
        self.change_ends = np.sort(ends)
        self.highest_text = np.append(0, np.maximum.accumulate(self.order[by_end] * LIMIT + self.text[by_end]))

    def compare_reads(self, reads: Ints) -> tuple[Ints, Ints]:
        """Mark the offers that these reads show wrongly. Return the read and the offer's code of each result."""
        acts = self.acts
        owner, asked = acts.table.parse(acts.call[reads], "value").member("offers").items()
        results = acts.table.parse(acts.done[reads], "value").member("orders")
        shown_owner, names, shown = results.members()
        # Each read must have one result for each offer that it asked for, in any order.
        offer = self.offers.find(names)
        expected, pairs = np.sort(owner << 32 | self.offers.find(asked.codes) + 1), np.sort(shown_owner << 32 | offer + 1)
        _require(np.array_equal(expected, pairs) and mark_changes(pairs).all() and results.is_map.all() and (offer >= 0).all())
        _require(shown.is_map | (shown.codes == NULL))
        call = acts.call[reads][shown_owner]
        base = offer * self.span
        required = np.searchsorted(self.acknowledgements, base + call) - np.searchsorted(self.acknowledgements, base)
        present = self._compare_entries(shown, offer, call, acts.done[reads][shown_owner])
        self.is_suspect[offer[(present != required) | (~shown.is_map & (self.opened[offer] < call))]] = True
        return reads[shown_owner].astype(np.int32), offer.astype(np.int32)

    def _compare_entries(self, shown: Nodes, offer: Ints, call: Ints, done: Ints) -> Ints:
        """Mark the offers that have a wrong entry. Return for each result how many of its orders were acknowledged before the read."""
        result, names, entries = shown.members()
        order, text = self.orders.find(names), entries.member("text").codes
        _require(text != MISSING)
        is_wrong = (self.offer_of[order] != offer[result]) | (self.attempted[order] > done[result])
        pairs = np.sort(result << 32 | order + 1)
        self.is_suspect[offer[pairs[~mark_changes(pairs)] >> 32]] = True  # a repeated name
        unit = entries.member("unit").codes
        self._note_units(*((order[~is_wrong], unit[~is_wrong]) if is_wrong.any() else (order, unit)))
        # A text must have been requested by the end of the read, and be no older than those acknowledged by its start.
        at = np.flatnonzero(text != NULL)
        _require((text[at] > 0) & (text[at] < LIMIT))
        is_wrong[at] |= self.text_requested[self.texts.find(order[at] * LIMIT + text[at])] > done[result[at]]
        at = np.flatnonzero(text.clip(0) < self.latest[order])
        lifted = order[at]
        newest = self.highest_text[np.searchsorted(self.change_ends, lifted * self.span + call[result[at]])]
        is_wrong[at] |= newest > lifted * LIMIT + text[at].clip(0)
        self.is_suspect[offer[result[is_wrong]]] = True
        return np.bincount(result[self.placed[order] < call[result]], minlength=len(offer))

    def compare_sales(self, grace: float) -> None:
        """Mark the offers with a unit that was sold twice or does not exist, or with an order that came too late."""
        table, units, deadline = self.acts.table, *np.full((2, len(self.offer_codes)), NEVER)
        invocations = table.iter_ops(self.acts.call[self.requests[self.is_offer]])
        for offer, op in zip(self.offer[self.is_offer].tolist(), invocations, strict=True):
            unit_count, lasts = op.value.get("units"), op.value.get("lasts")
            _require(
                type(unit_count) is int and abs(unit_count) < LIMIT and type(lasts) in (int, float) and abs(lasts + grace) < MAX_LASTS_S
            )
            units[offer] = unit_count
            if self.opened[offer] < NEVER:
                deadline[offer] = table.time[self.opened[offer]] + round((lasts * (1 + CLOCK_DRIFT) + grace) * 1e9)
        sold = np.flatnonzero(self.unit != NO_UNIT)
        offer, pairs = self.offer_of[sold], np.sort(self.offer_of[sold] * LIMIT + self.unit[sold])
        self.is_suspect[pairs[~mark_changes(pairs)] // LIMIT] = True
        self.is_suspect[offer[(self.unit[sold] >= units[offer]) | (table.time[self.attempted[sold]] > deadline[offer])]] = True

    def count_acknowledged(self) -> dict[str, Ints]:
        """Return for each offer whether it was acknowledged, and how many of its orders were, and had a change that was."""
        is_placed, size = self.placed < NEVER, len(self.offer_codes)
        return {
            "offers": (self.opened < NEVER).astype(np.int64),
            "orders": np.bincount(self.offer_of[is_placed], minlength=size),
            "texts": np.bincount(self.offer_of[is_placed & (self.latest > 0)], minlength=size),
        }


def find_suspects(history: History, grace: float, context: CheckContext) -> Suspects | None:
    """Return the suspects, or None if a value is unusual."""
    if (acts := read_act_arrays(history, *OPS)) is None or not len(reads := np.flatnonzero(acts.named("read") & acts.ok)):
        return None
    try:
        shop = _Shop(acts)
        _require(acts.table.node[acts.call[reads]] == acts.table.node[acts.done[reads]])
        batches = (shop.compare_reads(batch) for batch in acts.split_into_batches(reads))
        read, offer = map(np.concatenate, zip(*batches, strict=True))
        shop.compare_sales(grace)
    except _Unusual:
        return None
    # All reads that may count as final stay, since each rule asks whether a read is the last of its node for any offer.
    table, size = acts.table, len(shop.offer_codes)
    start = next((phase.start for phase in context.phases if phase.name == "final"), NEVER)
    is_final, node = table.time[acts.call[read]] >= start, table.node[acts.call[read]].astype(np.int64)
    last = reduce_by_group(np.maximum, number_codes(node * size + offer)[0], read, len(read), -1)
    # The final reads confirm all that was acknowledged before they began, for the offers that each answering node read.
    named = is_final & (node != (table.names.index("") if "" in table.names else -1))
    nodes_of_offer = np.bincount(np.unique((node * size + offer)[named]) % size, minlength=size)
    is_read_by_all = (nodes_of_offer == len(np.unique(node[named]))) & named.any()
    shop.is_suspect[shop.offer[shop.ok & (shop.done > acts.call[read[is_final]].min(initial=NEVER))]] = True
    counts, is_sound = shop.count_acknowledged(), ~shop.is_suspect
    # One sound offer with each kind of count stays, so that the checker has that kind of summary, and sees a successful order.
    # The last is read least often.
    for has_count in (*((column > 0) & is_read_by_all for column in counts.values()), counts["orders"] > 0):
        shop.is_suspect[np.flatnonzero(has_count & is_sound)[-1:]] = True
    kept = acts.excerpt(shop.requests[shop.is_suspect[shop.offer]], read[shop.is_suspect[offer] | is_final], last[last >= 0])
    names = set(map(table.strings.decode, shop.offer_codes[shop.is_suspect]))
    return Suspects(
        _keep_offers(kept, names),
        {f: count(acts.ok & acts.named(f)) for f in OPS},
        {kind: int(column[is_read_by_all & ~shop.is_suspect].sum()) for kind, column in counts.items()},
    )


def _keep_offers(history: History, offers: set[str]) -> History:
    """Return the history with only these offers in the results of its reads."""
    ops = [
        msgspec.structs.replace(op, value={"orders": {offer: shown for offer, shown in op.value["orders"].items() if offer in offers}})
        if (op.f, op.type) == ("read", OK)
        else op
        for op in history.ops
    ]
    return History(ops, history.header)


def select_excerpt(history: History, anomalies: Sequence[Anomaly]) -> History | None:
    """Return the quoted ops and, for the rules that depend on the absence of an op, all requests for their offers."""
    if (acts := read_act_arrays(history, *OPS)) is None:
        return None
    related = np.zeros(0, np.int64)
    if offers := [acts.table.strings.encode(anomaly.key) for anomaly in anomalies if anomaly.type in DEPEND_ON_ABSENCE]:
        requests = np.flatnonzero(~acts.named("read"))
        related = requests[np.isin(_parse_members(acts, requests, acts.call, "offer")[0], offers)]
    return acts.excerpt(acts.find_numbers([index for anomaly in anomalies for index in anomaly.ops]), related)
