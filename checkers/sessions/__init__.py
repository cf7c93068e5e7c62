"""Session guarantees of registers: monotonic reads, monotonic writes, read your writes, writes follow reads.

A *version* is the state of a key after one write, and a *session* is the operations of one process.
Each guarantee has its own module, and demands that certain versions of a key are no newer than others. It holds exactly if those demands,
together with what is known of the order of versions (versions.py), have no cycle. A violation rules out the guarantee and all models that
imply it. checker.py lists the cases in which the verdict is `unknown`.

Source: Terry et al., Session guarantees for weakly consistent replicated data, PDIS 1994.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

MODELS = {"sessions": Model("", [CheckerSpec("sessions")])}

__getattr__ = lazy_getattr(
    __name__,
    MonotonicReads="checker",
    MonotonicWrites="checker",
    ReadYourWrites="checker",
    Sessions="checker",
    WritesFollowReads="checker",
    verify_witness="verifier",
)
