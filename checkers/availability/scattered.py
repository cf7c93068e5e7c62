"""Finds what may be an outage of one shard in a workload that writes each key only once.

No key fails twice there. All that shows is that nodes refuse some requests between others that they serve, and clearly more often than
before the first fault. That is what a dead shard looks like, but also what lost packets or a proxy with a dead backend look like. So such
an outage may be too long by its whole length: it is reported, and can make a verdict unknown, but never invalid.

Refusals with an error that the healthy system gave too are counted apart from the others, so that frequent "busy" answers hide no shard.
An error that it never gave has no usual share at all.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator

import numpy as np

from splitbrain.checkers.availability.outages import MAX_PAUSE_NS, Measured, Service
from splitbrain.checkers.availability.requests import Ints, KeyUses
from splitbrain.checkers.availability.spans import join_spans
from splitbrain.checkers.availability.usual_refusals import MIN_OCCURRENCES, drop_warm_up, list_error_kinds

MIN_FAILURES = 10
MAX_SILENCE_NS = 2 * MAX_PAUSE_NS
SAMPLED_USES = 1000
# By how many standard deviations a measured share may be off. The worst of many series is further off than the one healthy phase.
HEALTHY_DEVIATIONS, SERIES_DEVIATIONS = 2.0, 3.0
# Conflicts and "busy" answers also vary with the load and the machine, so their odds must have grown by at least this factor.
USUAL_DRIFT = 2.0
MIN_VARIED_ERRORS = 3  # a healthy system that gave this many errors only once words each refusal anew
MAX_SETBACK = 4  # a series is over once it has had this many refusals fewer than a raised share would give


def find_scattered_outages(service: Service, uses: KeyUses) -> list[Measured]:
    """Return the times after the first fault in which serving nodes kept refusing requests; [] if the workload reuses its keys."""
    sampled = uses.key[:SAMPLED_USES][service.is_member[uses.request[:SAMPLED_USES]]]
    if not len(sampled) or len(set(sampled.tolist())) < len(sampled):
        return []
    requests = service.requests
    excessive = np.intersect1d(_list_excessive_refusals(service), uses.request)
    asked = zip(requests.start[excessive].tolist(), requests.end[excessive].tolist(), strict=True)
    outages = []
    for gap in join_spans(asked, MAX_SILENCE_NS):
        series = excessive[(requests.start[excessive] >= gap.start) & (requests.start[excessive] <= gap.end)]
        outage = service.measure(gap, gap.start, series, None, None)
        if outage.length > MAX_SILENCE_NS:  # anything shorter may be one node's election
            keys = uses.key[np.searchsorted(uses.request, series)]
            outages.append(outage._replace(excess=outage.length, keys=tuple(keys.tolist())))
    return outages


def _list_excessive_refusals(service: Service) -> Ints:
    """Return the refusals of the times in which serving nodes refused a clearly larger share of their requests than when healthy."""
    requests = service.requests
    refusals = _list_refusals_between_successes(service)
    trials = np.union1d(service.served, refusals)
    healthy = trials[requests.end[trials] < service.observation.first_fault]
    is_healthy = np.isin(refusals, healthy)
    healthy_errors = Counter(list_error_kinds(requests, drop_warm_up(requests, refusals[is_healthy], healthy)))
    usual = {error for error, count in healthy_errors.items() if count >= MIN_OCCURRENCES}
    rare = healthy_errors.keys() - usual

    later = refusals[~is_healthy]
    errors = list_error_kinds(requests, later)
    new = set(errors) - healthy_errors.keys()
    if len(rare) >= MIN_VARIED_ERRORS:
        rare, new = rare | new, set()

    found = [refusals[:0]]
    for group, drift in ((usual, USUAL_DRIFT), (rare, 1.0), (new, 1.0)):
        count = sum(healthy_errors[error] for error in group)
        share = _bound_share(count, len(healthy), HEALTHY_DEVIATIONS)[1] if count else 0.0
        usual_share = drift * share / (drift * share + 1 - share)
        found += _find_raised_series(service, later[np.array([error in group for error in errors], np.bool_)], trials, usual_share)
    return np.concatenate(found)


def _bound_share(count: int, total: int, deviations: float) -> tuple[float, float]:
    """Return the least and the greatest probability that fit `count` of `total`: Wilson's interval."""
    middle = count + deviations**2 / 2
    radius = deviations * math.sqrt(count * (total - count) / total + deviations**2 / 4)
    return (middle - radius) / (total + deviations**2), (middle + radius) / (total + deviations**2)


def _find_raised_series(service: Service, refusals: Ints, trials: Ints, usual_share: float) -> Iterator[Ints]:
    """Yield each series of the refusals whose share of the `trials` at that time is certainly above the usual one."""
    requests = service.requests
    silences = requests.start[refusals[1:]] - requests.end[refusals[:-1]]
    for unbroken in np.split(refusals, np.flatnonzero(silences > MAX_SILENCE_NS) + 1):
        positions = np.searchsorted(trials, unbroken)
        for first, last in _find_dense_parts(positions.tolist(), usual_share):
            count, total = last - first + 1, int(positions[last] - positions[first]) + 1
            if count >= MIN_FAILURES and _bound_share(count, total, SERIES_DEVIATIONS)[0] > usual_share:
                yield unbroken[first : last + 1]


def _find_dense_parts(positions: list[int], share: float) -> Iterator[tuple[int, int]]:
    """Yield the first and the last index of each part of the positions whose surplus over this share is greatest."""
    first = 0
    while first < len(positions):
        last, greatest = first, 0.0
        for index in range(first + 1, len(positions)):
            surplus = (index - first) - share * (positions[index] - positions[first])
            if surplus < max(0.0, greatest - MAX_SETBACK):
                break
            if surplus > greatest:
                last, greatest = index, surplus
        yield first, last
        first = last + 1


def _list_refusals_between_successes(service: Service) -> Ints:
    requests = service.requests
    unserved = service.members[~requests.is_served[service.members]]
    found = [unserved[:0]]
    for node in set(requests.node[unserved].tolist()):
        own = unserved[requests.node[unserved] == node]
        served_at = service.served_at[requests.node[service.served] == node]
        start, end = requests.start[own], requests.end[own]
        follows_success = np.searchsorted(served_at, start - MAX_PAUSE_NS) < np.searchsorted(served_at, start, side="right")
        precedes_success = np.searchsorted(served_at, start, side="right") < np.searchsorted(served_at, end + MAX_PAUSE_NS)
        found.append(own[follows_success & precedes_success])
    return requests.drop_answered(np.sort(np.concatenate(found)))
