"""Select the sample (checkers/samples.py) of a large queue history: all ops on the elements about which something may be wrong.

An element is *sound* if it was enqueued once, no drain returned it, and either it came out after its enqueue began and never again (with
acknowledged deliveries: never again after an ack), or it was not acknowledged and never came out. No rule has a finding about it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.act_arrays import ActArrays, Ints, Mask, count, find_first, read_act_arrays, reduce_by_group
from splitbrain.checkers.samples import Sample
from splitbrain.checkers.transactions.txns import NEVER
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.arrays.codes import NULL, is_scalar, number_codes
from splitbrain.harness.history.history import History


class _Queue(NamedTuple):
    """The calls of a queue with their elements.

    element   for each call, the index in `elements` of what it enqueued, acknowledged or dequeued; other calls have that of null
    drained   for each element, whether a drain returned it
    always    the numbers of the calls that belong to every excerpt: drains, and dequeues with unknown outcome
    """

    acts: ActArrays
    element: Ints
    elements: Ints
    drained: Mask
    always: Ints


def select_sample(history: History) -> Sample | None:
    """Return the sample, or None unless the history has one queue of scalars. Its facts count only the sound elements."""
    if (queue := _read_queue(history)) is None:
        return None
    acts, element, size = queue.acts, queue.element, len(queue.elements)
    is_enqueue, is_ack, is_dequeue = acts.named("enqueue"), acts.named("ack"), acts.named("dequeue") & acts.ok
    is_element = (queue.elements != NULL)[element]
    takes, enqueues = is_dequeue & is_element, is_enqueue & ~acts.failed
    taken, tried, acked = (np.bincount(element[calls], minlength=size) for calls in (takes, enqueues, is_enqueue & acts.ok))
    suspect = queue.drained | (tried > 1) | (taken < acked)
    # A take is a phantom if it ended before the enqueue began. It may be a duplicate if it is not the only one, or began after an ack.
    enqueued_at = reduce_by_group(np.minimum, element[enqueues], acts.call[enqueues], size, NEVER)
    suspect[element[takes & (acts.done < enqueued_at[element])]] = True
    if is_ack.any():
        acked_at = reduce_by_group(np.minimum, element[is_ack & acts.ok], acts.done[is_ack & acts.ok], size, NEVER)
        suspect[element[takes & (acts.call > acked_at[element])]] = True
    else:
        suspect |= taken > 1
    sampled = suspect[element] & is_element
    facts = {
        "attempted": count(is_enqueue & ~sampled),
        "acknowledged": int(acked[~suspect].sum()),
        "dequeued": int(taken[~suspect].sum()),
        "recovered": count(~suspect & (taken > 0) & (acked == 0)),
    }
    # The last empty dequeue shows what is missing, and any ack shows that deliveries are acknowledged.
    excerpt = acts.excerpt(np.flatnonzero(sampled), queue.always, np.flatnonzero(is_dequeue & ~is_element)[-1:], find_first(is_ack, 1))
    return Sample(excerpt, {}, facts)


def select_excerpt(history: History, anomalies: Sequence[Anomaly]) -> History | None:
    """Return the quoted ops, all ops on the witnesses' elements, and those that may have taken any element."""
    if (queue := _read_queue(history)) is None:
        return None
    acts, witnesses = queue.acts, [anomaly.witness for anomaly in anomalies]
    named = [witness["element"] for witness in witnesses if "element" in witness]
    named += [value for witness in witnesses for value, _ in witness.get("elements", ())]
    wanted = np.isin(queue.elements, np.array([acts.table.strings.encode(value) for value in named], np.int64))
    quoted = acts.find_numbers([index for anomaly in anomalies for index in anomaly.ops])
    return acts.excerpt(quoted, np.flatnonzero(wanted[queue.element]), queue.always)


def _read_queue(history: History) -> _Queue | None:
    if (acts := read_act_arrays(history, "enqueue", "dequeue", "drain", "ack")) is None:
        return None
    is_dequeue, is_drain = acts.named("dequeue"), acts.named("drain")
    codes, given = acts.get_scalars(acts.call), acts.get_scalars(acts.done[is_dequeue & acts.ok])
    drains = acts.table.parse(acts.done[is_drain & acts.ok], "value")
    drained = drains.items()[1].codes
    if codes is None or given is None or not drains.is_list.all() or not is_scalar(drained).all():
        return None
    if ((codes == NULL) != (is_dequeue | is_drain)).any() or (drained == NULL).any():  # null must mean that there is no element
        return None
    codes[is_dequeue & acts.ok] = given
    element, elements = number_codes(codes)
    return _Queue(acts, element, elements, np.isin(elements, drained), np.flatnonzero(is_drain | (is_dequeue & acts.crashed)))
