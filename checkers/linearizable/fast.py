"""The fast path for large histories: decides the keys of a table (table.py) with compiled code, on all cores.

It checks a million operations in a fraction of a second, where plain Python takes a minute. A key with unique writes and no cas is decided
by its zones (zones.py), and any other by the depth-first search (depth_first.py). This is only a prefilter: strict.py gets the operations
of the keys that are not linearizable or not decided, and explains or searches them. It checks every unusual history whole (values of
the wrong shape, invocations and completions that do not pair up).

The prefilter does not change the result. Each conflict that zones.py finds involves two values or one read, and it reports the first one in
an order that does not depend on other values. So it finds the same conflict when it sees only the values that are in some conflict.
"""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.linearizable import kernels
from splitbrain.checkers.linearizable.compiled import OpArrays, search_in_threads
from splitbrain.checkers.linearizable.depth_first import FOR_ZONES, INVALID, UNDECIDED, VALID
from splitbrain.harness.compiled.parallel import run_in_parts
from splitbrain.harness.core.op import FAIL, Op
from splitbrain.harness.history.arrays.codes import NULL, number_codes
from splitbrain.harness.history.arrays.outline import KINDS
from splitbrain.harness.history.arrays.shapes import TUPLES, UNKEYED
from splitbrain.harness.history.arrays.table import Table
from splitbrain.harness.history.arrays.tokens import detect_form, view_as_registers

GROUP_OPS = 1 << 15  # zones are computed for groups of keys with about this many ops, whose tables fit a core's cache
BATCH_KEYS = 16  # keys that are searched in full together
ROLES = {"read": kernels.READ, "get": kernels.READ, "write": kernels.WRITE, "put": kernels.WRITE, "cas": kernels.CAS}


class Prefiltered:
    """The keys of a table, numbered in order of their first relevant operation, with what the quick attempt found about each.

    keys       the code of each key
    is_unique  whether each key's writes are unique, so that strict.py would use zones
    observed   whether any read or cas succeeded, or a cas failed
    keyed      the option `keyed` with which a part of the history has the same keys as the whole
    """

    def __init__(self, table: Table, form: tuple[int, ...], keys: NDArray[np.int64], ops: OpArrays, initial: int, work: int) -> None:
        self.table, self.keys, self.keyed = table, keys, "tuple" if form == TUPLES else "auto"
        self._ops, self._initial, self._work = ops, initial, work
        self._results, self.is_unique = np.zeros(len(keys), np.int8), np.zeros(len(keys), np.bool_)
        self._full_results: dict[int, int] = {}
        search_in_threads(ops, np.arange(len(keys)), initial, -1, self._results, self.is_unique)  # only finds the keys for zones
        for_zones = self._results == FOR_ZONES
        if work >= 0:
            search_in_threads(ops, np.flatnonzero(~for_zones), initial, 0, self._results, self.is_unique)
        self._is_suspect = _find_zone_conflicts(ops, for_zones, initial) | np.repeat(~for_zones, np.diff(ops.starts))
        if for_zones.any():
            self._results[for_zones] = np.where(np.logical_or.reduceat(self._is_suspect, ops.starts[:-1])[for_zones], INVALID, VALID)
        answered = (ops.role != kernels.WRITE) & (ops.ret != kernels.NEVER)
        self.observed = bool(answered.any() or (table.kind[table.named("cas")] == KINDS[FAIL]).any())

    def list_suspects(self) -> list[int]:
        """Return the numbers of the keys that are not known to be linearizable."""
        suspects: list[int] = np.flatnonzero(self._results != VALID).tolist()
        return suspects

    def decide(self, key: int, *, in_full: bool) -> bool | None:
        """Return whether a key is linearizable, or None if the quick attempt or, with `in_full`, the full search does not tell.

        The full search also covers the next undecided keys, to keep all cores busy.
        """
        result = int(self._results[key])
        if in_full and result == UNDECIDED and self._work > 0 and not self.is_unique[key]:
            if key not in self._full_results:
                batch = key + np.flatnonzero((self._results[key:] == UNDECIDED) & ~self.is_unique[key:])[:BATCH_KEYS]
                results = np.zeros_like(self._results)
                search_in_threads(self._ops, batch, self._initial, self._work, results, self.is_unique)
                self._full_results = dict(zip(batch.tolist(), results[batch].tolist(), strict=True))
            result = self._full_results[key]
        return None if result == UNDECIDED else result == VALID

    def decode(self, key: int) -> list[Op]:
        """Return a key's relevant ops; if zones have decided it, only those on the conflicting values."""
        rows = slice(*self._ops.starts[key : key + 2])
        return self.table.excerpt(self._ops.call[rows][self._is_suspect[rows]])


def prefilter_registers(
    table: Table, keyed: str = "auto", initial: Any = None, *, observes: bool = False, skip_null: bool = False, work: int = 0
) -> Prefiltered | None:
    """Make a quick attempt at each key. Return None if the plain checker must take the whole history.

    `observes` keeps failed cas, and `skip_null` drops reads of null. `work` is as for `search_keys`.
    """
    if not set(table.fs) <= ROLES.keys() or table.partner is None:
        return None
    table = view_as_registers(table, keyed)
    form, roles = detect_form(table, keyed), np.array([ROLES.get(name, 0) for name in table.names], np.int8)
    if skip_null and form == TUPLES and (table.value[table.named("read", "get") & (table.kind == 0)] != NULL).any():
        return None  # `fail_nil_reads` recognizes [key, null] only as the answer to the same request
    lines = (table.kind, table.f, table.partner, table.shape, table.key, table.value, table.second)
    invocations, key_codes = np.empty(len(table), np.int32), np.empty(len(table), np.int64)
    count = kernels.select_calls(lines, table.process, roles, np.array(form, np.int8), observes, skip_null, invocations, key_codes)
    if count <= 0:
        return None
    key_numbers, keys = number_codes(key_codes[:count])
    del key_codes
    ops = OpArrays.allocate(np.concatenate(([0], np.cumsum(np.bincount(key_numbers)))))
    kernels.gather(lines, roles, form != UNKEYED, invocations[:count], key_numbers, ops.starts.copy(), ops[:5])
    del invocations, key_numbers
    return Prefiltered(table, form, keys, ops, table.encode(initial), work)


def _find_zone_conflicts(ops: OpArrays, is_chosen: NDArray[np.bool_], initial: int) -> NDArray[np.bool_]:
    """Return the mask of the ops of the chosen keys whose value is in a conflict of zones."""
    in_conflict = np.zeros(len(ops.call), np.bool_)

    def check_groups(low: int, high: int) -> None:
        # Each thread gets a range of ops, and checks the keys that begin in it.
        for first, end in pairwise(dict.fromkeys(np.searchsorted(ops.starts, [*range(low, high, GROUP_OPS), high]).tolist())):
            if is_chosen[first:end].any():
                key = np.repeat(np.arange(end - first), np.diff(ops.starts[first : end + 1]))
                rows: Any = slice(ops.starts[first], ops.starts[end])
                if not is_chosen[first:end].all():
                    rows = np.flatnonzero(is_chosen[first:end][key])
                    key, rows = key[rows], rows + ops.starts[first]
                value = ops.a[rows]
                in_conflict[rows] = _check_group(
                    end - first, ops.call[rows], ops.ret[rows], key, value, value == initial, ops.role[rows] == kernels.WRITE
                )

    run_in_parts(check_groups, len(ops.call))
    return in_conflict


def _check_group(
    keys: int, call: NDArray[np.int32], ret: NDArray[np.int32], key: NDArray[np.int64], value: NDArray[np.int64],
    null: NDArray[np.bool_], write: NDArray[np.bool_],
) -> NDArray[np.bool_]:  # fmt: skip
    """Return the mask of the conflicting ops of one group, whose keys are numbered below `keys`. `null` marks the initial value."""
    write_count = int(np.count_nonzero(write))
    # There is one cluster per write, and one for the initial value of each key.
    max_zones = write_count + keys
    low, high, zone_key = np.empty(max_zones, np.int64), np.empty(max_zones, np.int64), np.empty(max_zones, np.int64)
    forward = np.empty(max_zones, np.bool_)
    # A hash table from (key, value) to cluster, at most half full.
    table = np.full(1 << max(4, (2 * write_count).bit_length()), -1, np.int32)
    zone_cluster, op_cluster, is_violating = np.empty(max_zones, np.int64), np.empty(len(call), np.int64), np.zeros(max_zones + 1, np.bool_)
    zone_count = kernels.compute_zones(
        call, ret, key, value, null, write, write_count, table, keys, low, high, forward, zone_key, zone_cluster, op_cluster, is_violating
    )
    is_violating[
        zone_cluster[_find_conflicting_zones(low[:zone_count], high[:zone_count], forward[:zone_count], zone_key[:zone_count])]
    ] = True
    is_violating[-1] = True  # reads of values that were never written have cluster -1
    return is_violating[op_cluster]


def _find_conflicting_zones(
    low: NDArray[np.int64], high: NDArray[np.int64], forward: NDArray[np.bool_], key: NDArray[np.int64]
) -> NDArray[np.int64]:
    """Return the zones that conflict: overlapping forward zones of a key, and backward zones with the forward zone around them."""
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
