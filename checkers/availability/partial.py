"""Finds the outages of only some keys, as when one shard is down. It needs no knowledge of the shards.

A *streak* is a series of unserved requests on one key, with no success on that key between them. Most streaks are no outage of the key:
they are the requests to a dead node or a replica, or a few conflicts in a row. So a streak counts only if it is too long for chance, and
if the nodes show that the key is to blame:

- one node refused the key, then served another key, and then refused the key again; or
- every node that served anything at about that time refused the key.

Streaks that overlap form one outage. So do those that follow each other in a workload that keeps moving to new keys, if the first key
never succeeded again and the second never had before.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.availability.outages import MAX_PAUSE_NS, Measured, Service
from splitbrain.checkers.availability.requests import Ints, KeyUses, Requests
from splitbrain.checkers.availability.spans import SECOND, Span
from splitbrain.checkers.availability.usual_refusals import MAX_CHANCE

MIN_STREAK = 3
MAX_SILENCE_NS = 5 * SECOND  # after this long without a request, nothing is known about a key


class _Streak(NamedTuple):
    """The unserved requests on a key, the time that they span, and the key's successes right before and after them."""

    key: int
    unserved: Ints
    span: Span
    before: int | None
    after: int | None


def find_partial_outages(service: Service, uses: KeyUses) -> list[Measured]:
    """Return the outages during which other keys were served, in order."""
    if not len(uses.key):
        return []
    requests, first_fault = service.requests, service.observation.first_fault
    early = service.select_pending(Span(0, first_fault))
    healthy_rates = _measure_failure_rates(requests, early[requests.end[early] < first_fault])
    watched = (streak for streak in _list_streaks(service, uses) if not _is_sparse(service, streak.key))
    significant = (streak for streak in watched if not _is_chance(service, uses, streak, healthy_rates))
    streaks = [streak for streak in significant if _is_key_to_blame(service, streak)]
    outages = [_measure_streaks(service, group) for group in _group_streaks(streaks)]
    return [outage for outage in outages if outage.length >= service.resolution and _were_others_served(service, outage)]


def _is_sparse(service: Service, key: int) -> bool:
    """Return whether the load seldom asks for this key. It may fail in two short outages of all keys, and not be tried between them."""
    prefix = service.observation.sparse_prefix
    return bool(prefix) and service.requests.name_key(key).startswith(prefix)


def _measure_failure_rates(requests: Requests, sample: Ints) -> dict[int, float]:
    """Return, by node, the share of these requests that it did not serve."""
    asked = np.bincount(requests.node[sample])
    failed = np.bincount(requests.node[sample], ~requests.is_served[sample])
    return {node: float(failed[node] / asked[node]) for node in np.flatnonzero(asked).tolist()}


def _is_chance(service: Service, uses: KeyUses, streak: _Streak, healthy_rates: dict[int, float]) -> bool:
    """Return whether failures that have nothing to do with the key, such as conflicts or lost packets, can explain a streak."""
    requests = service.requests
    nodes = requests.node[streak.unserved].tolist()
    if math.prod(healthy_rates.get(node, 0.0) for node in nodes) > MAX_CHANCE:
        return True
    # Compare with the requests of that time that used only keys which were being served.
    meanwhile = slice(*np.searchsorted(uses.request, (streak.unserved[0], streak.unserved[-1])))
    is_member = service.is_member[uses.request[meanwhile]]
    request, key = uses.request[meanwhile][is_member], uses.key[meanwhile][is_member]
    is_served_then = requests.is_served[request] & (requests.end[request] <= requests.start[streak.unserved[-1]])
    on_unserved_keys = request[~np.isin(key, key[is_served_then])]
    rates = _measure_failure_rates(requests, np.setdiff1d(request, on_unserved_keys))
    usual_rate = min(rates.values(), default=0.0)
    return math.prod(rates.get(node, usual_rate) for node in nodes) > MAX_CHANCE


def _sort_by_key(service: Service, uses: KeyUses) -> KeyUses:
    """Return the uses by this service's requests, sorted by key and then by request."""
    chosen = np.flatnonzero(service.is_member.take(uses.request))
    request, key = uses.request.take(chosen), uses.key.take(chosen)
    if key.dtype == np.int32:  # sorting one packed number is several times as fast, which matters for the many uses of transactions
        packed = np.left_shift(key, 32, dtype=np.int64, out=chosen)
        packed |= request
        packed.sort()
        return KeyUses(np.bitwise_and(packed, 0xFFFFFFFF, out=request), np.right_shift(packed, 32, out=packed))
    order = np.argsort(key, kind="stable")
    return KeyUses(request[order], key[order])


def _list_streaks(service: Service, uses: KeyUses) -> Iterator[_Streak]:
    requests = service.requests
    request, key = _sort_by_key(service, uses)
    # Cut the unserved uses into series: at a success, at the next key, and at a long silence.
    failed = np.flatnonzero(~requests.is_served[request])
    silences = requests.start[request[failed[1:]]] - requests.end[request[failed[:-1]]]
    is_cut = (np.diff(failed) > 1) | (np.diff(key[failed]) != 0) | (silences > MAX_SILENCE_NS)
    bounds = np.concatenate(([0], np.flatnonzero(is_cut) + 1, [len(failed)]))
    distinct_so_far = np.cumsum(np.concatenate(([0, 1], is_cut | (np.diff(request[failed]) != 0))))  # a transaction may use a key twice
    is_long = np.diff(distinct_so_far[bounds]) >= MIN_STREAK
    firsts, lasts = failed[bounds[:-1][is_long]], failed[bounds[1:][is_long] - 1]

    def find_successes(positions: Ints) -> Ints:
        positions = positions.clip(0, len(request) - 1)
        return np.where((key[positions] == key[firsts]) & requests.is_served[request[positions]], request[positions], -1)

    befores, afters = find_successes(firsts - 1), find_successes(lasts + 1)
    # Replicas that refuse writes cause countless series, each of which the primary ends at once.
    is_brief = (afters >= 0) & (requests.end[afters] - requests.start[request[firsts]] < service.resolution)
    for first, last, before, after in np.column_stack((firsts, lasts, befores, afters))[~is_brief].tolist():
        unserved = requests.drop_answered(np.unique(request[first : last + 1]))
        if len(unserved) < MIN_STREAK:
            continue
        end = int(requests.end[unserved].max())
        if after >= 0:
            end = min(end, int(requests.end[after]))
        span = Span(int(requests.start[unserved[0]]), end)
        yield _Streak(int(key[first]), unserved, span, before if before >= 0 else None, after if after >= 0 else None)


def _is_key_to_blame(service: Service, streak: _Streak) -> bool:
    requests = service.requests
    nodes = requests.node[streak.unserved]
    nearby = service.select_pending(Span(streak.span.start - MAX_PAUSE_NS, streak.span.end + MAX_PAUSE_NS))
    served = nearby[requests.is_served[nearby]]
    for node in set(nodes.tolist()):
        refused = streak.unserved[nodes == node]
        others = served[requests.node[served] == node]
        if ((requests.start[others] >= requests.end[refused].min()) & (requests.end[others] <= requests.start[refused[-1]])).any():
            return True
    return set(requests.node[served].tolist()) <= set(nodes.tolist())


def _group_streaks(streaks: list[_Streak]) -> list[list[_Streak]]:
    groups: list[list[_Streak]] = []
    latest: _Streak | None = None  # the streak that ends last so far
    for streak in sorted(streaks, key=lambda streak: streak.span):
        if latest is not None and _is_continuation(latest, streak):
            groups[-1].append(streak)
        else:
            groups.append([streak])
        if latest is None or streak.span.end > latest.span.end:
            latest = streak
    return groups


def _is_continuation(earlier: _Streak, later: _Streak) -> bool:
    pause = later.span.start - earlier.span.end
    if pause < 0:
        return True
    return earlier.after is None and later.before is None and pause <= MAX_SILENCE_NS


def _measure_streaks(service: Service, streaks: list[_Streak]) -> Measured:
    requests = service.requests
    unserved = np.unique(np.concatenate([streak.unserved for streak in streaks]))
    beginning = int(requests.start[unserved[0]])
    # The gap lies between the nearest successes on any of these keys.
    befores = [streak.before for streak in streaks if streak.before is not None and streak.before < unserved[0]]
    afters = [streak.after for streak in streaks if streak.after is not None and streak.after > unserved[-1]]
    before, after = max(befores, default=None), min(afters, default=None)
    start = beginning if before is None else int(requests.end[before])
    end = max(streak.span.end for streak in streaks) if after is None else int(requests.end[after])
    pending = unserved if after is None else np.append(unserved, after)
    outage = service.measure(Span(start, end), max(start, beginning), pending, before, after)
    # A healthy key has short streaks too, if transactions use it together with one that is down.
    longest = max(len(streak.unserved) for streak in streaks)
    keys = dict.fromkeys(streak.key for streak in streaks if 2 * len(streak.unserved) >= longest)
    return outage._replace(keys=tuple(keys), unproven=service.measure_unproven(outage))


def _were_others_served(service: Service, outage: Measured) -> bool:
    """Return False if this is just an outage of all keys, seen once more."""
    starts = service.requests.start[outage.unserved]
    first, last = np.searchsorted(service.served_at, (starts[0] + service.resolution, starts[-1] - service.resolution))
    return bool(first < last)
