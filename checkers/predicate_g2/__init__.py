"""The predicate G2 checker: two transactions each found a key free, and both took it.

Each insert reads two tables by predicate and inserts only if both are empty. In any serial order the second insert would see the first
one's row, so at most one insert per key may succeed.

Two successes are a G2, a cycle of two anti-dependencies, and rule out serializable. If one completed before the other began, the later one
read a stale state, which also rules out strong snapshot isolation and, within one process, strong session snapshot isolation. The verdict
is unknown unless some key had two attempts and at least one of them succeeded.

Source: Jepsen's adya G2 test; Adya, Weak Consistency, 1999.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

G2 = "G2"
MODELS = {"predicate-g2": Model("strict-serializable", [CheckerSpec("predicate-g2")], fits=lambda seen: seen.fs == {"insert"})}

__getattr__ = lazy_getattr(__name__, "checker")
