"""The echo checker: did every value come back as it was sent?

The completion of each `echo` must have the invocation's value, compared by type and value. A difference is reported as `wrong-echo` and
rules out no consistency model. The verdict is unknown if no echo came back.

Source: Maelstrom's echo workload.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

WRONG = "wrong-echo"
MODELS = {"echo": Model("linearizable", [CheckerSpec("echo")], own=frozenset({"echo"}), reads=frozenset({"echo"}), reads_alone=True)}
MEANS = {"wrong-echo": "a node's echo differed from the request"}

__getattr__ = lazy_getattr(__name__, "checker")
