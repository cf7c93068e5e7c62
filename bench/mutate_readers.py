"""Mutation score of the tests of what reads large files as arrays and judges them in parts: they must notice each small mistake.

bench/mutate_readers.py [PART ..]       some minutes; works on a copy, exit 0 if no mutant survives

Not among them, since they change nothing but the time or the memory: leaving an invocation's micro-ops where they are; storing a list
that could share its elements; leaving a file to the general reader that the compiled one could read, beyond those that tests name.
"""

from __future__ import annotations

import sys

from mutation import score

FILES, PARTS = "tests/harness/test_files_of_jepsen.py", "tests/checkers/test_side_by_side.py"
QUICK = "not damaged and not mutated and not one_byte and not witnesses"  # without a compiler these take most of the time
OF_OBJECTS, OF_TXNS = "tests/harness/test_columns.py", "tests/harness/test_txn_columns.py"
THREADS, GROUPS = "../compiled/threads.py", "../../checkers/linearizable/"
# file of harness/history/, text, what it becomes
MUTANTS = [
    ("scan.py", "if at - start == 18:", "if at - start == 19:"),
    ("scan.py", "(d[start] == ZERO and (at - start > 1 or negative))", "False"),
    ("scan.py", "return at if at == len(d) else byte_at(d, at, NEWLINE)", "return byte_at(d, at, NEWLINE)"),
    ("scan.py", "if 0 <= at < len(d) and d[at] == RETURN:", "if False:"),
    ("scan.py", "number[at] = text_number(d, more_starts[at], more_ends[at], table, begins, stops, count)", "number[at] = count"),
    ("field_kernels.py", "if at > begin + 2 and d[begin - 1] != MINUS:", "if False:"),
    ("field_kernels.py", "if edn and others > 1 and edn_end(d, opened - 1) != at + 1:", "if False:"),
    ("field_kernels.py", "literal_at(d, at, _RECORD) if past < 0 and edn else past", "past"),
    ("field_kernels.py", "        if same:\n            return -1\n", ""),
    ("field_kernels.py", " and d[past] in (COMMA, BRACE_END):", ":"),
    ("field_kernels.py", "time[before] - time[i] > (most - least) / 10", "False"),
    ("field_kernels.py", "return min(at + 1, len(d)) if found else -1", "return at if found else -1"),
    ("field_kernels.py", "if d[at] != (BRACE_END if maps & 1 else CLOSE):", "if False:"),
    ("edn_scan.py", "if keys[j] == hashed:", "if False:"),
    ("edn_scan.py", "        begin, end = begin + 1, end - 1\n", "        pass\n"),
    ("edn_scan.py", "elif integer_at(d, begin)[0] != end:", "elif False:"),
    ("edn_scan.py", "if forms[depth - 1, ITEMS] >= 0 and not is_key:", "if False:"),
    ("edn_scan.py", "if is_key or depth == MOST_DEPTH:", "if depth == MOST_DEPTH:"),
    ("edn_scan.py", "            count = forms[depth, FIRST_KEY]\n", ""),
    ("edn_scan.py", " and at - begin <= LONGEST", ""),
    ("edn_scan.py", " and _BETWEEN[d[at]] else", " else"),
    ("edn_json_kernels.py", "1 if is_key else 0", "0"),
    ("edn_json_kernels.py", "if literal_at(d, at, _NIL) == end else", "if literal_at(d, at, _NIL) >= 0 else"),
    ("edn_json_kernels.py", "maps >> 1, keyed >> 1, False", "maps >> 1, keyed >> 1, first"),
    ("edn_lines.py", "            raws += usual[taken:before]\n            taken = before\n", ""),
    ("edn_lines.py", ' if line.endswith(b"}") else b""', ""),
    ("edn_lines.py", " and marked(data) is data", ""),
    ("edn_lines.py", "is_spelled_usually(first) and ", ""),
    ("kernels.py", "seen & NEEDED != NEEDED or ", ""),
    ("kernels.py", " or (fields and (seen ^ fields) & ONCE)", ""),
    ("kernels.py", " or (seen & (1 << INDEX) and row[0] != base + i)", ""),
    ("kernels.py", "counts[ERRORS] = base + i, row[11]", "counts[ERRORS] = i, row[11]"),
    ("kernels.py", "counts[SHAPES] |= 1 <<", "counts[SHAPES] = 1 <<"),
    ("kernels.py", " and counts[KEYS] < len(starts):", ":"),
    ("txn_kernels.py", "(same == size or d[base + same] == separator)", "True"),
    ("txn_kernels.py", "(same == size and d[at + same] == separator)", "same == size"),
    ("txn_kernels.py", "longest[LENGTH] += length", "longest[LENGTH] = length"),
    ("txn_kernels.py", "        if plain:\n", "        if True:\n"),
    ("txn_kernels.py", "if kind[i] != 1 or call < 0", "if kind[i] == 0 or call < 0"),
    ("txn_kernels.py", " or process[call] != process[i]", ""),
    ("txn_kernels.py", " or count[call] != count[i]", ""),
    ("txn_kernels.py", "    if _repeats_writes(to, m, count[i], f, key, value):", "    if True:"),
    ("txn_kernels.py", " | (key[a] != key[b])", ""),
    ("txn_kernels.py", " | (value[a] != value[b])", ""),
    ("txn_kernels.py", "for a in range(asked + both, asked + size):", "for a in range(0):"),
    ("txn_kernels.py", "start[m] = stored + (", "start[m] = ("),
    ("txn_kernels.py", "(row[6] & (1 << INDEX) and row[7] != base + i) or ", ""),
    ("txn_kernels.py", "return at + same + 1, -1, before + 1", "return at + same + 1, -1, before"),
    ("txn_kernels.py", "seen & (1 << field)", "False"),
    ("txn_kernels.py", "seen & NEEDED == NEEDED", "True"),
    ("txn_kernels.py", "(row[6] ^ counts[FIELDS]) & ONCE", "False"),
    ("txn_kernels.py", "if separator != BLANK:  # between", "if True:  # between"),
    ("txn_parts.py", "        key[:] = renamed.astype(np.int32)[key]\n", ""),
    ("txn_parts.py", "        first[piece.lines] += taken\n", ""),
    ("txn_parts.py", "in (value, elements[piece.elements]) if", "in (value,) if"),
    ("txn_parts.py", " or len({piece.fields & ONCE for piece in found if piece.fields}) != 1", ""),
    ("columns.py", 'numbers, side="right")', 'numbers, side="left")'),
    ("columns.py", " - np.searchsorted(np.fromiter(self.odd, np.int64), places)", ""),
    ("columns.py", "raw.index != (at if fields >> INDEX & 1 else None) or ", ""),
    ("columns.py", " or (raw.time is None) == bool(fields >> TIME & 1)", ""),
    ("columns.py", "time[at], numbered[at] = raw.time, numbers.setdefault(raw.process, first + len(numbers))", "time[at] = raw.time"),
    ("columns.py", "if whole and fields >> FLOAT_TIME & 3:", "if False:"),
    ("columns.py", "    errors[:, 0] -= np.searchsorted(np.fromiter(odd, np.int64), errors[:, 0])\n", ""),
    ("columns.py", "if None in every or ", "if "),
    ("columns.py", " or any((one.fields ^ fields) & ONCE for one in found)", ""),
    ("columns.py", "        key[one.lines] = number[key[one.lines]]\n", ""),
    ("columns.py", "if end > at + 1 else ()", "if end > at + 2 else ()"),
    ("lines.py", "is_nemesis(raw.process) and ", ""),
    ("lines.py", " or not is_spelled_usually(fields)", ""),
    ("lines.py", "            op.value = raw.value\n", "            pass\n"),
    ("lines.py", "(SECOND if clock == SECONDS else 1)", "1"),
    ("lines.py", "if type_ != INVOKE and error is not None:", "if error is not None:"),
    ("pieces.py", "return open_ + sum(", "return sum("),
    ("formats/jsonl.py", 'data.find(b"\\n", end) < 0 and ', ""),
    ("formats/jsonl.py", "bool(header) and not torn", "bool(header)"),
    ("formats/jsonl.py", "len(history) + 1 + bool(header)", "len(history) + 1"),
    ("formats/jepsen_edn.py", "    if complete < len(data):\n", "    if False:\n"),
    ("session_kernels.py", " or session[count] < 0", ""),
    ("session_kernels.py", " or txn[count] < ABORTED", ""),
    ("session_columns.py", "(ids[1:] > ids[:-1])", "True"),
    ("text_kernels.py", " or start[i] > end[i]", ""),
    ("text_kernels.py", "(1 if start[i] == end[i] else 3)", "1"),
    (THREADS, "            own.append(number)\n", "            pass\n"),
    (THREADS, "    if errors:\n", "    if False:\n"),
    (THREADS, "for number in range(count + 1))", "for number in range(1, count + 2))"),
    (f"{GROUPS}kernels.py", "key[i] >> bits", "key[i] >> bits + 1"),
    (f"{GROUPS}fast.py", "if len(found) < len(every) or not found:", "if not found:"),
    (f"{GROUPS}fast.py", "any(group.observed for", "all(group.observed for"),
    ("../../checkers/list_append/fast.py", "bad[some], offset[some]", "bad[some], offset"),
    ("../../checkers/weak_isolation/resolved.py", "start - np.searchsorted(odd, start)", "start"),
    ("../../checkers/weak_isolation/fast.py", "if count <= len(edges):", "if True:"),
    ("../../checkers/weak_isolation/fast.py", "not sessions and level <= Level.READ_COMMITTED", "not sessions and level < Level.CAUSAL"),
    ("../../checkers/conventions.py", " or op.process != history.ops[asked[pair]].process", ""),
    ("../../checkers/conventions.py", "txn < begun.get(read, last)", "True"),
    ("session_columns.py", "None if (starts & self.write).any() else ", ""),
    ("../../checkers/conventions.py", "columns.rows(list(asked.values())).tolist()", "asked.values()"),
]  # fmt: skip

TESTS = {  # part -> (what the files of its mutants begin with, its tests)
    "EDN": (("edn_",), ["-k", "end_ or parser", FILES]),
    "transactions": (("txn_", "scan.py"), ["-k", f"{QUICK} and not registers and not parser", FILES, OF_TXNS]),
    "objects": (
        ("kernels.py", "columns.py", "field_", "lines.py", "pieces.py", "formats/"),
        ["-k", f"{QUICK} and not lists", FILES, OF_OBJECTS],
    ),
    "texts": (
        ("session_", "text_"),
        ["-k", "not keys", PARTS, *(f"tests/harness/test_{name}.py" for name in ("session_formats", "text_columns"))],
    ),
    "parts": (("../",), [PARTS, f"{FILES}::test_verdicts_and_witnesses_are_the_same[json-registers]"]),
}

if __name__ == "__main__":
    scores = [
        score(part, "../harness/history", [mutant for mutant in MUTANTS if mutant[0].startswith(files)], ["-m", "not slow", *tests])
        for part, (files, tests) in TESTS.items()
        if part in sys.argv or not TESTS.keys() & sys.argv
    ]
    sys.exit(max(scores))
