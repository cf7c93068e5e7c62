"""The counter checker: every read must lie between the amount that must have been added and the amount that may have been.

The lower bound counts all additions that certainly happened before the read began, and all subtractions that may have happened by its end.
The upper bound is the reverse. Failed ops do not count, and an op with unknown outcome may happen at any later time. If nothing is ever
subtracted, a read must also be at least an earlier read plus the adds that lie wholly between the two.

Under weaker models a process's own ops still bound its reads: its earlier adds and the values it has read are included, and its later adds
are not. A read of null found no counter, and counts as the initial value. Final reads (checkers/final_reads.py) must be within their bounds
under every model.

A violation rules out linearizable. If a process contradicts its own ops, it also rules out read your writes, monotonic reads or PRAM. A
value beyond all adds ever tried (`impossible-value`) violates every model. The verdict is unknown if no read succeeded or, under eventual
consistency, if a file's last read is out of bounds but is not a final read.

The bounds are necessary but not sufficient: it is not checked that a value between them is the sum of some of the adds.

Source: Jepsen's counter, which supports no decrements and does not compare reads.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

OUTSIDE, BACKWARDS, IMPOSSIBLE = "counter-out-of-bounds", "counter-went-back", "impossible-value"
MEANS = {
    "counter-out-of-bounds": "a counter read returned a value that the adds cannot explain",
    "counter-went-back": "a grow-only counter decreased",
    "impossible-value": "a counter read returned a value that the adds cannot explain",
}
MODELS = {
    "counter": Model(
        "linearizable",
        [CheckerSpec("counter")],
        fits=lambda seen: seen.adds and seen.counts,
        stricter={"counter-linearizable": "if each read must be an exact sum of adds, not only within their bounds"},
    )
}

__getattr__ = lazy_getattr(__name__, "checker")
