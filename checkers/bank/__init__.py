"""The bank checker: money is moved between accounts, but never created or lost.

For each successful read of all accounts it reports the first of these that applies: an unknown account (`unexpected-key`), a missing
balance (`nil-balance`), a wrong total (`wrong-total`), a negative balance (`negative-value`). Transfers preserve the total, so if none is
given, reads are compared with the first one. The verdict is unknown if no successful read has an account, or if every balance read is 0.

A wrong total, or a debt that a transfer's own check should have prevented, requires read skew or a lost update. That rules out
consistent-view (PL-2+) and parallel snapshot isolation, hence snapshot isolation and everything stronger. Repeatable read forbids both for
existing rows, so it is ruled out if all reads have the same accounts. Unknown accounts and missing balances violate every model.

Source: Jepsen's bank workload.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.history.seen import Seen

UNEXPECTED, NIL, TOTAL, NEGATIVE = "unexpected-key", "nil-balance", "wrong-total", "negative-value"


def _gives_balances(seen: Seen) -> bool:
    """Return whether the history has only reads, each of which returns a number for every account."""
    maps = [value for value in seen.answers if isinstance(value, dict) and value and value.keys() != {"key", "value"}]
    return (
        seen.fs == {"read"}
        and maps != []
        and len(maps) == len(seen.answers)
        and all(type(n) is int for value in maps for n in value.values())
    )


MEANS = {
    "unexpected-key": "a read returned an account that does not exist",
    "nil-balance": "an account had no balance",
    "wrong-total": "money appeared or disappeared",
    "negative-value": "an account had a negative balance",
}
MODELS = {
    "bank": Model("strict-serializable", [CheckerSpec("bank")], own=frozenset({"transfer"}), fits=_gives_balances, reads_alone=True),
}

__getattr__ = lazy_getattr(__name__, "checker")
