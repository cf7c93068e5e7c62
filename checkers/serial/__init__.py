"""The serial checker: a complete search for a serializable or snapshot-isolated order of register transactions.

It decides whether the committed transactions have an order that explains every read: either one after another (serializable), or each
reading a snapshot, with no two concurrent writers of a key (snapshot isolation). Each model has a plain, a session and a real-time variant.
Values may be written more than once.

The search is in checkers/polygraph/. large.py has the shortcuts for a large history.

The verdict is unknown if the search exceeds its budget of conflicts, or if no transaction read anything. A violation rules out the
requested model and all stronger ones, and also a weaker one if every cycle violates that too.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

MODELS = {"serial": Model("strict-serializable", [CheckerSpec("serial")], "serializable")}

__getattr__ = lazy_getattr(__name__, Serial="checker", verify_witness="verifier")
