"""The causal register checker: in a chain of linked operations, each must see the effects of those before it.

For each key, the ok ops in order must fit one register that starts at 0 and whose writes are numbered. A link is `init` or the position
that the previous op returned. A write writes the next number. A read returns the current value or null. A `read-init` before the first
write returns 0.

One client uses a key, one op at a time. The number of a failed write is skipped. A write with unknown outcome may happen once at any later
moment, at an unknown position, so all possible states are tracked.

The verdict is unknown if ops on a key overlap, if no ok op has a read value or a link, or if there are more than 10,000 possible states. A
violation rules out causal consistency of a single object, hence sequential and linearizable; a wrong read that involves only one process
also rules out PRAM.

Source: Jepsen's causal register (FaunaDB, MongoDB), which assumes that crashed writes never happened.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

OPS = ("read-init", "read", "write")
MEANS = {
    "causal-link": "an operation took effect without the one that it depends on",
    "causal-write": "a write took effect without what its client had seen before",
    "causal-read": "a client did not see what it had seen or written before",
}
MODELS = {"causal": Model("linearizable", [CheckerSpec("causal")], own=frozenset({"read-init"}), reads=frozenset({"read-init"}))}

__getattr__ = lazy_getattr(__name__, "checker")
