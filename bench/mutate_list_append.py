"""Mutation score of the list-append checker's tests: break the checker in small ways, one at a time, and see the tests fail.

bench/mutate_list_append.py [exact] [unordered] [arrays]       some minutes; works on a copy, exit 0 if no mutant survives

Not among them, since they change nothing: calling a model open that is ruled out anyway; taking a read of an unknown transaction that
committed for one that was observed (it committed because an acknowledged one read from it); taking a failed transaction's reads as they
come (whoever made the arrays says already that it saw nothing); naming edges between components too, or an append before that of a wr edge
(nobody looks at them); a helper of real time for each completion instead of each batch.
"""

from __future__ import annotations

import sys

from mutation import score

TESTS = ["tests/checkers/test_list_append.py", "tests/checkers/test_list_append_random.py", "tests/checkers/test_models.py"]
# file of checkers/, text, what it becomes
MUTANTS = [
    ("transactions/cycles.py", "(2, 2, 3, -1), (4, 4, -1, -1)", "(2, 2, 3, -1), (4, 4, 3, -1)"),
    ("transactions/cycles.py", "frozenset({4})", "frozenset({3, 4})"),
    ("transactions/cycles.py", "for hidden in (\"\", suffix)", "for hidden in (suffix,)"),
    ("transactions/cycles.py", "limit = FAR if best is None else len(best) - 2", "limit = FAR if best is None else len(best) - 3"),
    ("transactions/cycles.py", "limit = FAR if best is None else len(best) - 1", "limit = FAR if best is None else len(best) + 1"),
    ("transactions/cycles.py", "low=component[start]", "low=component[start] + 1"),
    ("transactions/cycles.py", "reverse=True", "reverse=False"),
    ("transactions/cycles.py", "if len(best) == 2", "if len(best) <= 3"),
    ("transactions/region.py", "self.ret[last] < self.call[first] and", "self.ret[last] <= self.call[first] + 1 and"),
    ("transactions/region.py", " and self.process[last] != self.process[first]", ""),
    ("transactions/region.py", "line[at + 1 :]", "line[at + 2 :]"),
    ("transactions/components.py", "order[target] < low[vertex]", "order[target] > low[vertex]"),
    ("transactions/components.py", "                sealed = True\n", ""),
    ("list_append/dependencies.py", "why.kind < known.kind", "why.kind > known.kind"),
    ("list_append/dependencies.py", "        if element in committed:\n            following = element", "        following = element"),
    ("list_append/dependencies.py", "yield writer, following, Why(WW, name, before, element, unread=True)", "pass"),
    ("list_append/dependencies.py", "yield reading.txn, writer, Why(RW, key.name, before, element, unread=True)", "pass"),
    ("list_append/dependencies.py", "first.number != second.number", "True"),
    ("list_append/versions.py", "self.committed[append.txn.number] and element", "append.txn.outcome == OK and element"),
    ("list_append/versions.py", "        if not key.compatible:\n            return []\n", ""),
    ("list_append/versions.py", "append.txn.outcome == INFO and", "append.txn.outcome != OK and"),
    ("list_append/versions.py", "tuple(dict.fromkeys(longest))", "longest"),
    ("list_append/versions.py", "self.readings.sort(", "sorted(self.readings, "),
    ("transactions/txns.py", "if type(value) is int or type(value) is str:", "if isinstance(value, int | str):"),
    ("transactions/txns.py", "() if outcome == OK else None", "None"),
    ("transactions/txns.py", "done.index if done is not None and outcome != INFO", "done.index if done is not None"),
    ("list_append/phenomena.py", "known[mop.key] = (True, mop.value)", "pass"),
    ("list_append/phenomena.py", "reversed(txn.mops)", "txn.mops"),
    ("list_append/phenomena.py", "or append.txn is reading.txn or append.txn.outcome == FAIL", "or append.txn.outcome == FAIL"),
    ("list_append/phenomena.py", "or append.txn is reading.txn or append.txn.outcome == FAIL", "or append.txn is reading.txn"),
    ("list_append/phenomena.py", "            dirty = None\n        else", "            pass\n        else"),
    ("list_append/phenomena.py", "if len(txns) > 1:", "if len(txns) > 2:"),
    ("list_append/phenomena.py", "more[: len(less)] != less", "more[: len(less)] < less"),
    ("list_append/checker.py", "why.kind != RW", "why.kind == RW"),
    ("transactions/composition.py", "holds=strongest(holding)", "holds=strongest(decided)"),
    ("models.py", "frozenset(anomaly for anomaly, meaning in relations.meaning.items() if meaning & banned)", "banned"),
]  # fmt: skip

KERNELS, EDGES, GRAPH = "list_append/kernels.py", "list_append/edge_kernels.py", "transactions/graph_kernels.py"
SELECTED, SWIFT = "list_append/selected.py", "list_append/fast.py"
WHOLE = "transactions/whole_graph.py"
OF_ARRAYS = [
    (KERNELS, "length[m] = 0 if outcome[t] == OK else -1", "length[m] = -1"),
    (KERNELS, "and owner[last[k]] == t:", "and owner[last[k]] >= 0:"),
    (KERNELS, "outcome[owner[a]] == INFO and not", "not"),
    (KERNELS, "seen_length[k] if seen_start[k] == start[m] else 0", "seen_length[k]"),
    (KERNELS, "length[m] > length[best[key[m]]]", "length[m] >= length[best[key[m]]]"),
    (KERNELS, "elements[whole + j] != elements[mine + j]", "elements[whole + j] < elements[mine + j]"),
    (KERNELS, "or not committed[owner[a]] or place[a] >= 0", "or place[a] >= 0"),
    (KERNELS, "or not committed[owner[a]] or place[a] >= 0", "or not committed[owner[a]]"),
    (KERNELS, "place[m] = -2 - at[key[m]]", "pass"),
    (KERNELS, "own > length[m] or elements[start[m] + length[m] - own] != value[i]", "own > length[m]"),
    (KERNELS, "length[before] + own != length[m]", "length[before] + own > length[m]"),
    (KERNELS, "0 <= place[i] < length[m]:\n                        odd", "0 <= place[i] <= length[m]:\n                        odd"),
    (KERNELS, "0 <= place[i] < length[m]:\n                        odd", "0 < place[i] < length[m]:\n                        odd"),
    (KERNELS, "outcome[t] == INFO or bad[key[m]] or", "outcome[t] == INFO or"),
    (KERNELS, "outcome[t] == INFO or bad[key[m]] or", "bad[key[m]] or"),
    (KERNELS, "final[a] or owner[a] == t", "final[a]"),
    (KERNELS, "            if not told:\n                half", "            if True:\n                half"),
    (KERNELS, "if fresh and updates:", "if updates:"),
    (KERNELS, "if fresh and updates:", "if fresh:"),
    (KERNELS, "or key[b] == shown:", "or False:"),
    (KERNELS, "not 0 <= place[b] < length[m]", "not 0 <= place[b] <= length[m]"),
    (KERNELS, "            mixed[t] = True\n", ""),
    (KERNELS, "w == t or size[w] < 2 or", "size[w] < 2 or"),
    (EDGES, "if s == t or ret[s] < call[t]:", "if s == t or ret[s] <= call[t] + 1:"),
    (EDGES, "source[edges], target[edges], kind[edges] = t, up + begin[k], what", "pass"),
    (EDGES, "if low > begin[k]:", "if low > begin[k] + 1:"),
    (EDGES, "if high + 1 < begin[k + 1]:", "if high + 2 < begin[k + 1]:"),
    (EDGES, "range(offset[k] + 1, offset[k + 1]):\n            edges", "range(offset[k] + 2, offset[k + 1]):\n            edges"),
    (EDGES, "low, end = begin[k], begin[k + 1]", "low, end = begin[k], begin[k]"),
    (EDGES, "at = offset[k + 1] - offset[k] + j - begin[k]", "at = 0"),
    (GRAPH, "latest[v] >= ret[v]", "latest[v] > ret[v] + 1"),
    (KERNELS, "doubtful[key[m]] = True", "pass"),
    (GRAPH, "latest[w] = max(latest[w], latest[v])", "latest[w] = latest[v]"),
    (GRAPH, "return end == count", "return True"),
    (GRAPH, "source[edges], target[edges] = newest, newest + 1\n                    edges += 1", "pass"),
    (GRAPH, "order[w] < low[v]", "order[w] > low[v]"),
    (WHOLE, "graph.kind != 2", "graph.kind != 1"),
    (WHOLE, "[found[0]] > 1)", "[found[0]] > 2)"),
    (SWIFT, "found[:, 5], rank, found[:, 2]", "rank, found[:, 5], found[:, 2]"),
    (SWIFT, "found[:, 5], rank, found[:, 2], found[:, 1]", "found[:, 5], rank, found[:, 1]"),
    (SWIFT, "lists.ret[s] >= lists.call[t]", "lists.ret[s] < lists.call[t]"),
    (SELECTED, "fractured(versions, frozenset(mixed))", "fractured(versions)"),
    (SELECTED, "by_key.sort(key=lambda pair: pair[0])", "pass"),
    (SELECTED, "one.txns == cast_]", "True]"),
    (SELECTED, "versions.keys = {name: versions.keys[name] for name in names if name in versions.keys}", "pass"),
    (SELECTED, "if parts is None or len(sifted.odd) else parts.cyclic", "if parts is None else parts.cyclic"),
    (SELECTED, "if len(part) > 1]", "if len(part) > 2]"),
    (SELECTED, "bool(orders.place[proof] < 0)", "False"),
    (SELECTED, "if not counts and not orders.observed:", "if not orders.observed:"),
    (SELECTED, "(int(calls[w]), int(calls[r]), int(lists", "(int(calls[r]), int(calls[w]), int(lists"),
]  # fmt: skip

UNORDERED = [
    ("unordered.py", "if len(tie[1]) > 1]", "if len(tie[1]) > 2]"),
    ("unordered.py", "            kept = implied([model])\n", "            kept = frozenset(SNAPSHOTS)\n"),
    ("unordered.py", "                fits = False\n", "                pass\n"),
    ("unordered.py", "FAMILY - violated - kept - (", "FAMILY - violated - ("),
    ("unordered.py", "            if number in component:\n", "            if True:\n"),
    ("unordered.py", "frozenset.intersection(*(ruled_out", "frozenset.union(*(ruled_out"),
    ("unordered.py", "pair not in keys and inside.issuperset(pair)", "inside"),
    ("unordered.py", 'if len(bases) == 1 else "not-snapshot-isolated"', 'if True else "not-snapshot-isolated"'),
    ("events.py", "self.out[source].append(2 * self.at[target] + 1)", "self.out[source + 1].append(2 * self.at[target])"),
    ("events.py", "self.out[source + 1].append(2 * self.at[target])", "self.out[source].append(2 * self.at[target])"),
    ("events.py", "[event + 1] if event % 2 == 0 else []", "[]"),
    ("events.py", "line, place = txn.process if by_process else 0,", "line, place = 0,"),
    ("events.py", "            if begins and line in newest:\n", "            if False:\n"),
    ("events.py", "                if line in newest:\n", "                if False:\n"),
    ("events.py", "or (self._force(same) and self._fits(same))", ""),
    ("events.py", "key=lambda one: place[2 * one + 1])", "key=lambda one: -place[2 * one + 1])"),
    ("events.py", "                if len(closed) == 2:\n", "                if len(closed) >= 1:\n"),
    ("events.py", "                    self.out[2 * a + 1].append(2 * b)\n", "                    self.out[2 * b + 1].append(2 * a)\n"),
    ("events.py", "                    self.out[2 * a + 1].append(2 * b)\n", "                    pass\n"),
    ("events.py", "self._way(2 * b, 2 * a + 1)", "self._way(2 * b + 1, 2 * a + 1)"),
    ("events.py", "        if (line.second, line.first) in used:", "        if False:"),
    ("events.py", "        if (line.second, line.first) in used:", "        if True:"),
    ("events.py", "                by_order = True\n", "                pass\n"),
    ("events.py", "if by_order or (kind == RW and left % 2):", "if by_order:"),
    ("events.py", "return place if count == len(out) else None", "return place"),
    ("either.py", "zip(refuted.lines[:-2], told, strict=False)", "zip(refuted.lines[:-1], told, strict=False)"),
    ("either.py", '!= (told["first"], told["second"]))', "!= ())"),
]  # fmt: skip
ROADS = ["-m", "not slow", "-k", "not large_file", "tests/checkers/test_list_append_swift.py", "tests/harness/test_txn_columns.py"]
PARTS = {
    "exact": ("list-append", "", MUTANTS, TESTS),
    "unordered": ("list-append, unread appends", "list_append", UNORDERED, ["tests/checkers/test_list_append_unordered.py"]),
    "arrays": ("list-append by arrays", "", OF_ARRAYS, ROADS),
}

if __name__ == "__main__":
    chosen = [name for name in sys.argv[1:] if name in PARTS] or list(PARTS)
    sys.exit(max(score(*PARTS[name], jit=name == "arrays") for name in chosen))
