"""Tells the refusals that a system also gives when it is healthy, such as "busy", from those that a fault causes.

A *sporadic* refusal is a quick one, by a node that served the request before it. So a follower that refuses all writes gives none. An error
is *usual* if it was given sporadically before the first fault, on several occasions: refusals with no success between them are one
occasion, however long that outage lasts. An error that ceased soon after the start of the load belongs to the warm-up, and is not usual.
Errors are compared without the words that vary, such as addresses.
"""

from __future__ import annotations

import math
from collections import Counter
from itertools import compress

import numpy as np

from splitbrain.checkers.availability.requests import Ints, Requests
from splitbrain.harness.core.decisions.followers import generalize_refusal

MAX_CHANCE = 1e-6  # refusals in a row that are less likely than this are no coincidence
MIN_OCCURRENCES = 2
WARM_UP_SHARE = 0.2  # of the requests before the first fault


def list_error_kinds(requests: Requests, unserved: Ints) -> list[str]:
    """Return the errors of these requests, without the words that vary."""
    return [generalize_refusal(error or "") for error in requests.list_errors(unserved)]


def drop_warm_up(requests: Requests, refusals: Ints, healthy: Ints) -> Ints:
    """Return the refusals, all among the `healthy` requests, whose error was still given after the first few of those requests."""
    errors = list_error_kinds(requests, refusals)
    is_late = np.searchsorted(healthy, refusals) >= WARM_UP_SHARE * len(healthy)
    lasting = set(compress(errors, is_late))
    kept: Ints = refusals[np.array([error in lasting for error in errors], np.bool_)]
    return kept


class UsualRefusals:
    """The sporadic refusals among the `healthy` requests of one kind. A quick refusal takes less than `quick_ns`."""

    def __init__(self, requests: Requests, healthy: Ints, quick_ns: int) -> None:
        self._requests, self._quick_ns = requests, quick_ns
        asked = requests.drop_answered(healthy)
        by_node = asked[np.argsort(requests.node[asked], kind="stable")]
        earlier, later = by_node[:-1], by_node[1:]
        after_success = later[requests.is_served[earlier] & (requests.node[earlier] == requests.node[later])]
        sporadic = drop_warm_up(requests, self._select_quick(after_success[~requests.is_served[after_success]]), asked)
        errors = list_error_kinds(requests, sporadic)
        successes_before = np.searchsorted(asked[requests.is_served[asked]], sporadic).tolist()
        occasions = Counter(error for error, _ in set(zip(errors, successes_before, strict=True)))
        self._rates = {error: count / len(after_success) for error, count in Counter(errors).items() if occasions[error] >= MIN_OCCURRENCES}

    def _select_quick(self, unserved: Ints) -> Ints:
        requests = self._requests
        quick: Ints = unserved[(requests.done[unserved] >= 0) & (requests.end[unserved] - requests.start[unserved] < self._quick_ns)]
        return quick

    def select_coincidences(self, unserved: Ints, max_chance: float = MAX_CHANCE) -> Ints:
        """Of requests that failed in a row, return those that are bad luck. Their nodes gave only usual refusals, and not too many."""
        if not self._rates:
            return unserved[:0]
        nodes = self._requests.node
        quick = self._select_quick(unserved)
        rates = np.array([self._rates.get(error, 0.0) for error in list_error_kinds(self._requests, quick)])
        usual = quick[rates > 0]
        if math.prod(rates[rates > 0].tolist()) <= max_chance:
            return unserved[:0]
        troubled_nodes = nodes[np.setdiff1d(unserved, usual)]
        coincidences: Ints = usual[~np.isin(nodes[usual], troubled_nodes)]
        return coincidences
