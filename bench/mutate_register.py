"""Mutation score of the register checker's tests: break the checker in small ways, one at a time, and see the tests fail.

bench/mutate_register.py        some minutes; works on a copy, exit 0 if no mutant survives

Not among them, since they change no verdict, only how many configurations are looked at: a pending write being content in a state that is
its own value (whoever looks at that value lets it act there, another write makes it content, and at its return it acts itself); telling
equal writes that are content from those that are not (any write that acts makes both content, and the one that returns first may be spent
first); the value that was held as one that nobody need look at (it is then itself one that looks).
"""

from __future__ import annotations

import sys

from mutation import score

SWIFT = ["tests/checkers/test_linearizable_swift.py"]
TESTS = ["tests/checkers/test_linearizable.py", "tests/checkers/test_linearizable_random.py", *SWIFT]
# file, text, what it becomes
MUTANTS = [
    ("zones.py", "after.low < before.high", "after.high < before.high"),
    ("zones.py", "zone.high < forward[at].high", "zone.high <= forward[at].low"),
    ("zones.py", "bisect_right(lows, zone.low) - 1", "bisect_right(lows, zone.low)"),
    ("zones.py", "if write.crashed and value not in observed:", "if value not in observed:"),
    ("zones.py", "if write.crashed and value not in observed:", "if write.crashed:"),
    ("zones.py", "if op.ret < group[0].call:", "if op.call < group[0].call:"),
    ("zones.py", "if len(changes) > 1:", "if len(changes) > 2:"),
    ("zones.py", "if latest is not None and op.ret < latest.call:", "if latest is not None and op.ret < latest.ret:"),
    ("zones.py", "if used < len(groups):", "if used < len(groups) - 99:"),
    ("zones.py", "found._replace(ops=_with_evidence(found.ops, operations))", "found"),
    ("zones.py", "if write.f == CAS and write.a not in writer:", "if False:"),
    ("zones.py", "not (op.crashed and op.b not in observed)", "not op.crashed"),
    ("prepared.py", "return state == op.a, state", "return True, state"),
    ("prepared.py", "return state != op.a, state", "return state == op.a, state"),
    ("prepared.py", "return state == op.a, op.b", "return True, op.b"),
    ("search.py", "return state if until >= now else LOST", "return state if until > now else LOST"),
    ("prepared.py", "INFINITY if op.crashed else op.ret)", "op.call)"),
    ("search.py", "while at < len(self.texts) and self.texts[at].startswith(state):", "while False:"),
    ("prepared.py", "op.f not in (READ, NOT) and not (op.f == CAS and op.a == op.b)", "False"),
    ("search.py", "if op.f in (READ, NOT)]", "if op.f in (READ,)]"),
    ("search.py", "        del searching.pending[bit]\n", "        searching.pending.pop(0, None)\n"),
    ("prepared.py", "keep_all = any(op.f in (NOT, APPEND) for op in operations)", "keep_all = False"),
    ("search.py", "if self.budget < 0:", "if False:"),
    ("search.py", "self.known: dict[Any, int] = {} if self.appends else self.last", "self.known: dict[Any, int] = self.last"),
    ("crashed.py", "< count for kind, count", "<= count for kind, count"),
    ("crashed.py", "paths.append(((*path, value), after + self.one[kind], wrote))", "pass"),
    ("crashed.py", "self.guard = sum(1 << field", "self.guard = sum(0 << field"),
    ("crashed.py", "self.width = most.bit_length() + 1", "self.width = 2"),
    ("crashed.py", "sets += [(write, *some)", "sets += [tuple(some)"),
    ("crashed.py", "self.one = [0] * len(kinds)", "pass"),
    ("search.py", "if stuck is None or not narrow.crashed.cut:", "if True:"),
    ("search.py", "if op.f in WRITING and op.a == state)", "if op.f in WRITING)"),
    ("search.py", "if not was or acted & bit:", "if not was:"),
    ("search.py", "if acted & bit or target.f not in WRITING:", "if True:"),
    ("search.py", "elif mine == bit or", "elif"),
    ("search.py", " or self.crashed.leads(after, self.strings)", ""),
    ("search.py", "content | self.writes, used))", "content | mine, used))"),
    ("search.py", "content | self.writes if wrote else content", "content | self.writes"),
    ("search.py", "if self.strings or self._looked_at(", "if self._looked_at("),
    ("search.py", "any(not acted & bit and step(state, op)[0] for bit, op in self.looking)", "False"),
    ("crashed.py", "if not content & ~there and not did & ~acted and", "if not content & ~there and"),
    ("crashed.py", "if not content & ~there and not did & ~acted and", "if not did & ~acted and"),
    ("crashed.py", "(guarded - spent) & guard == guard:", "True:"),
    ("crashed.py", "            self.crashed.cut = True\n", ""),
    ("crashed.py", "in path[wrote:-1])", "in path[:-1])"),
    ("crashed.py", "if (unseen or value != state) and left[kind]:", "if value != state and left[kind]:"),
    ("crashed.py", "in path[wrote and unseen :]", "in path"),
    ("frontier.py", "(crashed[k, F] == CAS or unseen & ~content == 0)", "True"),
    ("checker.py", "if model in STRICT or verdict.valid is True:", "if True:"),
    ("weaker.py", "if verdict.valid is not False:", "if False:"),
    ("frontier.py", "if not was_content or acted & bit:", "if not was_content:"),
    ("frontier.py", "acted | mine, content | unseen, used, was", "acted | mine, content | mine, used, was"),
    ("frontier.py", "if content & ~there == 0 and did & ~acted == 0 and", "if content & ~there == 0 and"),
    ("compiled.py", "if answer != STUCK or not cut:", "if True:"),
    ("operations.py", "    if call.outcome == FAIL:\n", "    if False:\n"),
    ("operations.py", 'if f != CAS or failed_cas != "observes":', "if f != CAS:"),
    ("operations.py", 'if f != CAS or failed_cas != "observes":', "if f != CAS or failed_cas == 'never':"),
    ("operations.py", "return (type(value).__name__, value) if isinstance(value, bool | float) else value", "return value"),
    ("operations.py", "        if op.written in seen:\n", "        if False:\n"),
    ("operations.py", "    seen = {initial}\n", "    seen: set[Any] = set()\n"),
    ("operations.py", "or (op.f == CAS and op.a == op.b)", ""),
    ("operations.py", "if freeze(same) != freeze(key):", "if False:"),
    ("operations.py", "call.outcome in (OK, FAIL)", "call.outcome in (OK,)"),
    ("window.py", "for op in operations if op.call < end]", "for op in operations if op.call < end - 2]"),
    ("window.py", "(op.f not in (READ, NOT) or op.call > anchor.ret)", "True"),
    ("window.py", "if any(op.f == CAS and op.call < anchor.ret for op in part):", "if False:"),
    ("window.py", "if op.f == HELD or any(other.f == NOT for other in rest):", "if op.f == HELD:"),
    ("window.py", "return op.written in text if op.f == APPEND else text.startswith(op.written)", "return False"),
    ("window.py", "(other.f in (READ, CAS) and other.a == op.written", "(other.f in () and other.a == op.written"),
    ("strict.py", "return Verdict(True, holds", "return Verdict('unknown', holds"),
    ("strict.py", "absent = {op.written for op in operations if op.f != READ} -", "absent = set() and"),
    ("strict.py", "columns if initial is None else columns_starting_as(columns, initial)", "columns"),
    ("witness.py", "if len(ops) < len(quoted)", "if False"),
    ("witness.py", "return _rest_does_not_matter(list(recorded.values()), ops) and not", "return not"),
    ("witness.py", "if appended else op.written in asked", "if appended else False"),
    ("kernels.py", "if null[i] or table[place] >= 0:", "if null[i]:"),
    ("kernels.py", "if null[i] or table[place] >= 0:", "if table[slot] >= 0:"),
    ("kernels.py", "if c < 0 or ret[i] < begin[c]:", "if c < 0:"),
    ("kernels.py", "most[c] = max(most[c], call[i])", "most[c] = max(most[c], ret[i])"),
    ("fast.py", "(low[first][1:] < ends[:-1])", "(high[first][1:] < ends[:-1])"),
    ("fast.py", "(high[back] < ends[outer])", "(high[back] < starts[outer])"),
    ("fast.py", "(keys[outer] == key[back])", "(keys[outer] >= 0)"),
    ("fast.py", "(keys[1:] == keys[:-1]) &", ""),
    ("fast.py", "int(np.count_nonzero(np.bincount(key)))", "keys"),
]  # fmt: skip

if __name__ == "__main__":
    arrays = [mutant for mutant in MUTANTS if mutant[0] in ("kernels.py", "fast.py")]
    rules = score("register", "linearizable", [mutant for mutant in MUTANTS if mutant not in arrays], TESTS)
    sys.exit(score("register, zones by arrays", "linearizable", arrays, SWIFT, jit=True) or rules)
