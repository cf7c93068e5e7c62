"""The fast path: computes the zones of all keys at once from columns, for a large history of unique integers.

Why it exists  it checks a million ops in a fraction of a second; plain Python takes half a minute.
Relies on      the same rules as zones.py, without cas. It only finds the values that violate them; the rest of the package explains these,
               and judges every unusual history (a value written twice, ops that do not pair).

Right          what zones.py finds wrong with a key is wrong with two of its values, or with one read, and it finds the first in an order
               that does not depend on other values: so it finds the same if it sees all such values and nothing else.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from splitbrain.harness.compiled.threads import both, in_parts
from splitbrain.harness.history.columns import Columns

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

MOST = 1 << 31  # positions and keys fit into one integer together
GROUP = 1 << 16  # lines; keys are judged in groups of about so many, side by side, whose tables fit into a core's cache


class Sifted(NamedTuple):
    """keys: number of keys with relevant ops; bad: numbers of those that are not linearizable; observed: whether any read succeeded; ops:
    positions of all ops on values that prove it."""

    keys: int
    bad: NDArray[np.int64]
    observed: bool
    ops: NDArray[np.int64]


class _Group(NamedTuple):
    """Of a group of keys: how many have relevant ops, whether any read succeeded, the invocations of ops that prove a violation."""

    keys: int
    observed: bool
    begun: NDArray[np.int64]


def sift(columns: Columns, keyed: str = "auto") -> Sifted | None:
    """The keys that are not linearizable, or None if the rest of the package must decide. Registers start as null."""
    import numpy as np

    from splitbrain.checkers.linearizable.kernels import count_calls, gather

    count = len(columns.kind)
    if count >= MOST or not set(columns.fs) <= {"read", "write"} or columns.result.any() or not _keys_are_plain(columns, keyed):
        return None
    bits = max(1, min(columns.keys, count // GROUP)).bit_length() - 1
    calls = np.zeros(1 << bits, np.int64)
    partner, _ = both(columns.pair, lambda: count_calls(columns.kind, columns.key, calls), count)
    if partner is None:
        return None
    begins = np.cumsum(calls) - calls
    ends, ops = begins.copy(), [np.empty(calls.sum(), dtype) for dtype in ("i8", "i8", "i8", "i8", "?", "?")]
    writing = columns.fs.index("write") if "write" in columns.fs else -1
    gather(columns.kind, columns.f, writing, columns.key, columns.value, columns.null, partner, bits, ends, *ops)

    def judged(low: int, high: int) -> list[_Group | None]:
        groups = range(*np.searchsorted(begins, (low, high)))
        return [_judged((columns.keys >> bits) + 1, *(column[begins[n] : ends[n]] for column in ops)) for n in groups]

    every = [group for part in in_parts(judged, int(calls.sum())) for group in part]
    found = [group for group in every if group is not None]
    if len(found) < len(every) or not found:
        return None
    begun = np.concatenate([group.begun for group in found])
    done = partner[begun]
    proof = np.sort(np.concatenate((begun, done[done >= 0])))
    bad = np.flatnonzero(np.bincount(columns.key[begun]))
    return Sifted(sum(group.keys for group in found), bad, any(group.observed for group in found), proof)


def _judged(
    keys: int, call: NDArray[np.int64], ret: NDArray[np.int64], key: NDArray[np.int64], value: NDArray[np.int64],
    null: NDArray[np.bool_], write: NDArray[np.bool_],
) -> _Group | None:  # fmt: skip
    """The ops of a group whose keys are numbers below `keys`; None if they are unusual."""
    import numpy as np

    from splitbrain.checkers.linearizable.kernels import clusters

    writes = int(np.count_nonzero(write))
    most = writes + keys
    low, high, of_key = np.empty(most, np.int64), np.empty(most, np.int64), np.empty(most, np.int64)
    forward = np.empty(most, np.bool_)
    table = np.full(1 << max(4, (2 * writes).bit_length()), -1, np.int32)
    of_zone, of_op, wrong = np.empty(most, np.int64), np.empty(len(call), np.int64), np.zeros(most + 1, np.bool_)
    zones = clusters(call, ret, key, value, null, write, writes, table, keys, low, high, forward, of_key, of_zone, of_op, wrong)
    if zones < 0:
        return None
    wrong[of_zone[_compare(low[:zones], high[:zones], forward[:zones], of_key[:zones])]] = True
    wrong[-1] = True  # the cluster of reads of what was never written
    return _Group(int(np.count_nonzero(np.bincount(key))), writes < len(call), call[wrong[of_op]])


def _keys_are_plain(columns: Columns, keyed: str) -> bool:
    """Whether the columns have the same keys as the general reader would find."""
    if not columns.pairs:
        return keyed == "auto"
    reads = columns.fs.index("read") if "read" in columns.fs else -1
    asking = (columns.kind == 0) & (columns.f == reads)
    return bool(asking.any() and columns.null[asking].all())


def _compare(low: NDArray[np.int64], high: NDArray[np.int64], forward: NDArray[np.bool_], key: NDArray[np.int64]) -> NDArray[np.int64]:
    """Two forward zones of a key that overlap, and a backward zone with the forward one around it, for all keys."""
    import numpy as np

    at = (key << 32) + low + 1
    first = np.flatnonzero(forward)
    first = first[np.argsort(at[first])]
    starts, ends, keys = at[first], high[first], key[first]
    overlap = np.flatnonzero((keys[1:] == keys[:-1]) & (low[first][1:] < ends[:-1]))
    back = np.flatnonzero(~forward)
    outer = np.searchsorted(starts, at[back], side="right") - 1
    back, outer = back[outer >= 0], outer[outer >= 0]
    inside = (keys[outer] == key[back]) & (high[back] < ends[outer])
    return np.concatenate((first[overlap], first[overlap + 1], back[inside], first[outer[inside]]))
