"""Set-full: is every acknowledged element still there, and was every element that was read added?

For a set with adds, reads of the whole set and perhaps removes, it reports each element that was lost, read late (stale), read though never
added, read twice in one read, back after its removal, or never read at all. Each rule concerns one element and operations that real time
orders. For example, a read that began after an element was known to be in the set must have it, unless a remove of it may have happened
(sweep.py, classify.py). A *finding* is one such problem with one element.

If a linearizable set is promised and no element has a finding, order.py checks whether reads contradict each other (`nonlinearizable`).
With that, the rules are complete for sets without removes: a history that passes is linearizable. With removes they are sound but not
complete, so undecided cases are not reported and no model is said to hold.

Every type of anomaly but `never-read` rules out linearizable, and so strict-serializable. The verdict is `unknown` if no read succeeded, if
the reads say nothing about any added element, or if there are operations other than add, remove and read.

Source: Jepsen's set-full. Unlike it, this decides staleness by the order of operations, not by whole milliseconds, and reports duplicates
and elements that were never added.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

MODELS = {
    "set": Model("", [CheckerSpec("set-full", {"mode": "set"})], of_models=[CheckerSpec("set-full")]),
    "set-full": Model("linearizable", [CheckerSpec("set-full")], fits=lambda seen: seen.adds and not seen.counts),
}

__getattr__ = lazy_getattr(__name__, SetFull="checker", verify_witness="verifier")
