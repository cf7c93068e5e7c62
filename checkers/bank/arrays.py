"""Select the sample (checkers/samples.py) of a large bank history: the reads that are reported, and those that decide a fact."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from splitbrain.checkers.act_arrays import MAX_ADDEND, ActArrays, Ints, count, find_first, mark_changes, read_act_arrays, reduce_by_group
from splitbrain.checkers.bank import NEGATIVE, NIL, TOTAL, UNEXPECTED
from splitbrain.checkers.samples import Sample
from splitbrain.harness.history.arrays.codes import NULL, number_codes
from splitbrain.harness.history.history import History


class _Reads(NamedTuple):
    """For each read: its accounts (all, unknown ones, those that the first read lacks, and null ones), its total and its debt."""

    size: Ints
    unexpected: Ints
    new: Ints
    nulls: Ints
    total: Ints
    debt: Ints


def select_sample(history: History, accounts: frozenset[str] | None, total: int | None, allows_debt: bool) -> Sample | None:
    """Return the sample, or None unless each successful read is a map of small integers and nulls."""
    if (acts := read_act_arrays(history, "transfer", "read")) is None or abs(total or 0) >= MAX_ADDEND:
        return None
    numbers = np.flatnonzero(acts.named("read") & acts.ok)
    numbers = numbers[np.argsort(acts.done[numbers], kind="stable")]
    if not len(numbers) or (reads := _measure_reads(acts, numbers, accounts)) is None:
        return None
    complete = np.flatnonzero(reads.nulls == 0)
    totals = reads.total[complete]
    expected = total if total is not None else totals[0] if len(totals) else 0
    # The first complete read is the reference. The extremes also show whether any total is not 0.
    chosen = [np.zeros(1, np.int64), complete[:1], complete[[totals.argmin(), totals.argmax()] if len(totals) else []]]
    has_other_accounts = (reads.new > 0) | (reads.size != reads.size[0])
    chosen += [find_first(mask, 1) for mask in (has_other_accounts, reads.size > 0, (reads.total != 0) | (reads.debt > 0))]
    forbids_debt = not allows_debt and bool(totals.any())
    severities = {UNEXPECTED: reads.unexpected, NIL: reads.nulls, TOTAL: abs(reads.total - expected), NEGATIVE: reads.debt * forbids_debt}
    counts, sound = {}, np.ones(len(numbers), np.bool_)
    for type_, severity in severities.items():  # a read counts only for the first rule that it violates
        wrong = sound & (severity > 0)
        sound &= ~wrong
        counts[type_] = count(wrong)
        chosen += [find_first(wrong), np.flatnonzero(wrong)[-1:], np.array([(severity * wrong).argmax()])]
    facts = {"reads": len(numbers), "transfers": acts.count_outcomes(acts.named("transfer"))}
    return Sample(acts.excerpt(numbers[np.concatenate(chosen)]), counts, facts)


def _measure_reads(acts: ActArrays, numbers: Ints, accounts: frozenset[str] | None) -> _Reads | None:
    table, parts = acts.table, []
    known = np.array([table.strings.encode(account) for account in accounts or ()], np.int64)
    first_accounts = table.parse(acts.done[numbers[:1]], "value").members()[1]
    for batch in acts.split_into_batches(numbers):
        reads = table.parse(acts.done[batch], "value")
        owner, account, balances = reads.members()
        is_null = balances.codes == NULL
        balance = np.where(is_null, 0, balances.codes)
        if not reads.is_map.all() or not ((balance > -MAX_ADDEND) & (balance < MAX_ADDEND)).all():
            return None
        if not mark_changes(np.sort(owner << 32 | number_codes(account)[0])).all():  # a map repeats an account
            return None
        is_unexpected = ~np.isin(account, known) & (accounts is not None)
        addends = (np.ones(len(owner)), is_unexpected, ~np.isin(account, first_accounts), is_null, balance, -balance.clip(max=0))
        parts.append([reduce_by_group(np.add, owner, addend, len(batch)) for addend in addends])
    return _Reads(*map(np.concatenate, zip(*parts, strict=True)))
