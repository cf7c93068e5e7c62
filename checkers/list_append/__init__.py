"""The list-append checker: can the lists that transactions read and appended to occur under the promised model?

It finds which of Elle's anomalies a history contains (phenomena.py, cycles.py), and from them which models it violates, as listed in
checkers/data/models.tsv. `holds` lists only models that these rules decide completely.

Idea: a list that was read contains all its earlier versions, so the version order is observed rather than guessed. It gives the ww, wr and
rw dependencies (dependencies.py). A model is violated if and only if they form a cycle that it forbids (Adya 1999). That is a question of
reachability, answered without time limits or sampling.

Example: T1 appends 1 to x and 2 to y. T2 reads x = [1] and y = []. T2 saw T1 (wr) but missed its append to y (rw), so T1 -> T2 -> T1 is a
cycle with one rw edge: G-single-item.

The verdict is unknown if an element is appended twice to a key, if no read succeeded, if no anomaly violates the model but no decided model
implies it, or if a snapshot model depends on the order of unread appends (unordered.py).

Source: Kingsbury & Alvaro, Elle, PVLDB 2020. The differences from Elle are in versions.py (appends that were never read, writers with
unknown outcome) and component_graph.py.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

MODELS = {
    "list-append": Model(
        "strict-serializable", [CheckerSpec("list-append")], words=frozenset({"txn"}), fits=lambda seen: seen.micro_op == "append"
    )
}

__getattr__ = lazy_getattr(__name__, ListAppend="checker", verify_witness="verifier")
