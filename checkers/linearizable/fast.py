"""The fast path for large histories of unique integers: computes the zones of all keys at once from columns.

zones.py defines zones and clusters. *Columns* are the history as arrays, with one entry per *line* (an invocation or a completion).

It checks a million operations in a fraction of a second, where plain Python takes half a minute. It applies the rules of zones.py, without
cas, but only as a prefilter that finds the values that violate them. The rest of the package explains those, and checks every unusual
history (a value written twice, invocations and completions that do not pair up).

The prefilter does not change the result. Each conflict that zones.py finds involves two values or one read, and it reports the first one in
an order that does not depend on other values. So it finds the same conflict when it sees only the values that are in some conflict.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from splitbrain.harness.compiled.parallel import run_both, run_in_parts
from splitbrain.harness.history.arrays.columns import Columns

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

MAX_LINES = 1 << 31  # so that a position and a key fit into one 64-bit integer
GROUP_LINES = 1 << 16  # keys are checked in parallel, in groups of about this many lines, whose tables fit a core's cache


class Prefiltered(NamedTuple):
    """The result of the prefilter.

    keys      the number of keys with relevant operations
    bad       the numbers of the keys that are not linearizable
    observed  whether any read succeeded
    ops       the positions of all operations on the conflicting values
    """

    keys: int
    bad: NDArray[np.int64]
    observed: bool
    ops: NDArray[np.int64]


class _GroupResult(NamedTuple):
    """The result for one group of keys. `keys` and `observed` are as in `Prefiltered`; `begun` has the invocations of conflicting ops."""

    keys: int
    observed: bool
    begun: NDArray[np.int64]


def prefilter_registers(columns: Columns, keyed: str = "auto") -> Prefiltered | None:
    """Find the keys that are not linearizable. Return None if the plain checker must decide. Registers are assumed to start as null."""
    import numpy as np

    from splitbrain.checkers.linearizable.kernels import count_calls, gather

    line_count = len(columns.kind)
    if line_count >= MAX_LINES or not set(columns.fs) <= {"read", "write"} or columns.result.any() or not _has_plain_keys(columns, keyed):
        return None
    # There are 2**bits groups, and the low bits of a key's number select its group.
    group_bits = max(1, min(columns.keys, line_count // GROUP_LINES)).bit_length() - 1
    calls_per_group = np.zeros(1 << group_bits, np.int64)
    partner, _ = run_both(columns.pair, lambda: count_calls(columns.kind, columns.key, calls_per_group), line_count)
    if partner is None:
        return None
    # `ops` has one array per field (call, ret, key, value, null, write). Group n occupies begins[n]:ends[n] of each.
    begins = np.cumsum(calls_per_group) - calls_per_group
    ends, ops = begins.copy(), [np.empty(calls_per_group.sum(), dtype) for dtype in ("i8", "i8", "i8", "i8", "?", "?")]
    write_code = columns.fs.index("write") if "write" in columns.fs else -1
    gather(columns.kind, columns.f, write_code, columns.key, columns.value, columns.null, partner, group_bits, ends, *ops)

    def check_groups(low: int, high: int) -> list[_GroupResult | None]:
        # Each thread gets a range of positions in `ops`, and checks the groups that begin in that range.
        groups = range(*np.searchsorted(begins, (low, high)))
        return [_check_group((columns.keys >> group_bits) + 1, *(column[begins[n] : ends[n]] for column in ops)) for n in groups]

    results = [group for part in run_in_parts(check_groups, int(calls_per_group.sum())) for group in part]
    checked = [group for group in results if group is not None]
    # One unusual group sends the whole history to the plain checker.
    if len(checked) < len(results) or not checked:
        return None
    begun = np.concatenate([group.begun for group in checked])
    done = partner[begun]
    witness_ops = np.sort(np.concatenate((begun, done[done >= 0])))
    bad = np.flatnonzero(np.bincount(columns.key[begun]))
    return Prefiltered(sum(group.keys for group in checked), bad, any(group.observed for group in checked), witness_ops)


def _check_group(
    keys: int, call: NDArray[np.int64], ret: NDArray[np.int64], key: NDArray[np.int64], value: NDArray[np.int64],
    null: NDArray[np.bool_], write: NDArray[np.bool_],
) -> _GroupResult | None:  # fmt: skip
    """Check the operations of one group, whose keys are numbered below `keys`. Return None if they are unusual."""
    import numpy as np

    from splitbrain.checkers.linearizable.kernels import compute_zones

    write_count = int(np.count_nonzero(write))
    # There is one cluster per write, and one for the initial value of each key.
    max_zones = write_count + keys
    low, high, zone_key = np.empty(max_zones, np.int64), np.empty(max_zones, np.int64), np.empty(max_zones, np.int64)
    forward = np.empty(max_zones, np.bool_)
    # A hash table from (key, value) to cluster, at most half full.
    table = np.full(1 << max(4, (2 * write_count).bit_length()), -1, np.int32)
    zone_cluster, op_cluster, is_violating = np.empty(max_zones, np.int64), np.empty(len(call), np.int64), np.zeros(max_zones + 1, np.bool_)
    zone_count = compute_zones(
        call, ret, key, value, null, write, write_count, table, keys, low, high, forward, zone_key, zone_cluster, op_cluster, is_violating
    )
    if zone_count < 0:
        return None
    is_violating[
        zone_cluster[_find_conflicting_zones(low[:zone_count], high[:zone_count], forward[:zone_count], zone_key[:zone_count])]
    ] = True
    is_violating[-1] = True  # reads of values that were never written have cluster -1
    return _GroupResult(int(np.count_nonzero(np.bincount(key))), write_count < len(call), call[is_violating[op_cluster]])


def _has_plain_keys(columns: Columns, keyed: str) -> bool:
    """Return whether the columns have the same keys as the general reader would find."""
    if not columns.pairs:
        return keyed == "auto"
    read_code = columns.fs.index("read") if "read" in columns.fs else -1
    read_calls = (columns.kind == 0) & (columns.f == read_code)
    return bool(read_calls.any() and columns.null[read_calls].all())


def _find_conflicting_zones(
    low: NDArray[np.int64], high: NDArray[np.int64], forward: NDArray[np.bool_], key: NDArray[np.int64]
) -> NDArray[np.int64]:
    """Return the zones that conflict: overlapping forward zones of a key, and backward zones with the forward zone around them."""
    import numpy as np

    # One sort key orders the zones by key, then by start. The + 1 is for the initial value, whose zone starts at -1.
    sort_key = (key << 32) + low + 1
    forward_zones = np.flatnonzero(forward)
    forward_zones = forward_zones[np.argsort(sort_key[forward_zones])]
    starts, ends, keys = sort_key[forward_zones], high[forward_zones], key[forward_zones]
    # If any two forward zones of a key overlap, then so do two that are adjacent in this order.
    overlap = np.flatnonzero((keys[1:] == keys[:-1]) & (low[forward_zones][1:] < ends[:-1]))
    backward_zones = np.flatnonzero(~forward)
    # Compare each backward zone with the last forward zone that starts before it.
    outer = np.searchsorted(starts, sort_key[backward_zones], side="right") - 1
    backward_zones, outer = backward_zones[outer >= 0], outer[outer >= 0]
    inside = (keys[outer] == key[backward_zones]) & (high[backward_zones] < ends[outer])
    return np.concatenate((forward_zones[overlap], forward_zones[overlap + 1], backward_zones[inside], forward_zones[outer[inside]]))
