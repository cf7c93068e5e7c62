"""Compares the rate that a run was to have with the one that it reached before its first fault."""

from __future__ import annotations

import math

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.core.events.load import ClientsConfigured
from splitbrain.harness.core.op import INVOKE
from splitbrain.harness.core.records.load_rate import LoadRate
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.store.results import Results

MIN_SPAN_S = 0.5
ENOUGH = 0.85  # the share of the rate that counts as reaching it
CHANCE = 2.0  # standard deviations by which random gaps may lower the count
MIN_BUSY = 0.5  # the share of their time that clients wait for answers, from which they are too few
HEADROOM = 2.0  # operations are due at random times, so there must be more clients than are busy on average


def add_load_rate(case: Case, results: Results) -> None:
    """Fill `rate`."""
    results.rate = _measure_rate(case)


def _measure_rate(case: Case) -> LoadRate | None:
    from splitbrain.harness.history.arrays.outline import KINDS  # it loads numpy, which the check of a small file does not need

    clients = case.context.log.first(ClientsConfigured)
    loaded = [phase.end for phase in case.context.phases if phase.name in ("healthy", "fault")]
    if clients is None or not clients.rate or not clients.threads or not loaded:
        return None
    outline = case.history.outline
    end = int(outline.time[(outline.process < 0) & (outline.kind == KINDS[INVOKE])].min(initial=max(loaded)))
    invocations, completions = outline.calls()
    sent, answered = outline.time[invocations], outline.time[completions].clip(max=end)
    answered[completions < 0] = end
    start = int(answered.min(initial=end))  # until the first answer, the clients are connecting
    if (span_s := (end - start) / 1e9) < MIN_SPAN_S:
        return None
    is_counted = (sent >= start) & (sent < end)
    count, expected = int(is_counted.sum()), clients.rate * span_s
    waited_s = float((answered - sent)[is_counted].sum()) / 1e9
    is_missed = clients.is_rate_given and count < ENOUGH * expected - CHANCE * math.sqrt(expected)
    return LoadRate(clients.rate, round(count / span_s, 1), clients.threads, round(waited_s / max(1, count), 6), is_missed)


def describe_missed_rate(rate: LoadRate) -> str:
    """Say what was reached, why, and whether more clients would help."""
    reached = f"--rate {rate.wanted:g} was not reached: only {rate.reached:,.0f} a second before the first fault"
    if rate.reached * rate.latency_s < MIN_BUSY * rate.clients:
        return f"{reached}; more clients would not help, since they were mostly idle: the workload or Splitbrain's CPU time is the limit"
    needed = math.ceil(HEADROOM * rate.wanted * rate.latency_s)
    why = f"{format_count(rate.clients, 'client')} waited {rate.latency_s * 1000:,.1f} ms for each answer"
    return f"{reached}, since {why}; try --concurrency {needed}, unless the system is at its limit"
