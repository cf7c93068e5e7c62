"""Select the sample (checkers/samples.py) of a large history of ids: the ops that returned the first repeated ids, and one other."""

from __future__ import annotations

from heapq import nsmallest
from typing import Any

import numpy as np

from splitbrain.checkers.act_arrays import Ints, count, find_first, read_act_arrays
from splitbrain.checkers.samples import Sample
from splitbrain.checkers.transactions.txns import format_value, to_hashable
from splitbrain.checkers.unique_ids import DUPLICATE, MAX_SHOWN_IDS
from splitbrain.harness.history.arrays.codes import NULL, SHORT, STRING, Strings, is_integer, is_string, number_codes
from splitbrain.harness.history.history import History


def select_sample(history: History) -> Sample | None:
    """Return the sample, or None unless all values are scalars."""
    if (acts := read_act_arrays(history, "generate")) is None or acts.get_scalars(acts.call) is None:
        return None
    ok, decode = np.flatnonzero(acts.ok), acts.table.strings.decode
    if (given := acts.get_scalars(acts.done[ok])) is None or not len(given):
        return None
    number, ids = number_codes(given)
    times = np.bincount(number)
    # Only ids that were returned as often as the last one shown have to be formatted.
    frequent = times >= max(2, np.sort(times)[-MAX_SHOWN_IDS:][0])
    names = (format_value(to_hashable(decode(code))) for code in ids[frequent].tolist())
    shown = nsmallest(MAX_SHOWN_IDS, zip((-times[frequent]).tolist(), names, strict=True))
    facts: dict[str, Any] = {"attempted": len(acts.call), "acknowledged": len(ok), "duplicated": {name: -n for n, name in shown}}
    if is_integer(ids).all():
        extremes = [given.argmin(), given.argmax()]
    elif is_string(ids).all():
        extremes = [np.argmax(given == code) for code in _find_extreme_strings(acts.table.strings, ids)]
    else:  # there is no range, which ids of two types or a constant show
        extremes = [np.argmin(is_integer(given)), np.argmin(is_string(given))]
    repeated = np.isin(number, find_first(times > 1))
    return Sample(acts.excerpt(ok[repeated], ok[extremes], ok[find_first(given != NULL, 1)]), {DUPLICATE: count(times > 1)}, facts)


def _find_extreme_strings(strings: Strings, codes: Ints) -> tuple[int, int]:
    """Return the codes of the least and the greatest of these distinct strings. UTF-8 sorts as the code points do."""
    short, interned = codes[codes < STRING], codes[codes >= STRING]
    # A short string's bytes are in its code, the first one lowest.
    as_numbers = (short - SHORT).astype(np.uint64).byteswap()
    candidates = short[[as_numbers.argmin(), as_numbers.argmax()] if len(short) else []].tolist()
    for choose in (np.min, np.max):
        # Keep the strings with the extreme byte at each place in turn. One that has ended has the byte -1.
        left, place = interned - STRING, 0
        while len(left) > 1:
            at = strings.bounds[left] + place
            byte = np.where(at < strings.bounds[left + 1], strings.text.take(at, mode="clip"), np.int16(-1))
            left, place = left[byte == choose(byte)], place + 1
        candidates += (left + STRING).tolist()
    return min(candidates, key=strings.decode), max(candidates, key=strings.decode)
