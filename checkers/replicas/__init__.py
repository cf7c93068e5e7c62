"""The replicas checker: do all nodes hold the same data at the end?

It compares the last `dump` of each node key by key, and reports which keys differ on which nodes (`replica-divergence`). A dump is a map
from key to value, or a list, whose keys are its positions. Nodes that have had time to settle and get no more writes either hold the same
data or never will. The promise is eventual convergence, so no consistency model is ruled out.

The verdict is unknown if fewer than two nodes have a dump, if a node of the run has none, or if a differing key may have been written
between the dumps, by a concurrent write or one with unknown outcome.

Source: Jepsen's final comparisons of replicas (the convergence checks for etcd and TigerBeetle).
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

MODELS = {"replicas": Model("linearizable", [CheckerSpec("replicas")], own=frozenset({"dump"}), reads=frozenset({"dump"}))}

__getattr__ = lazy_getattr(__name__, "checker")
