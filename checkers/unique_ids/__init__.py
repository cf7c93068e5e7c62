"""The unique-ids checker: was any id returned twice?

Two successful `generate` ops with the same id, compared by type and value, are a `duplicate-id`, whatever their order in time. This rules
out no consistency model. The verdict is unknown if no op returned an id.

Source: Jepsen's unique-ids.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

DUPLICATE = "duplicate-id"
MAX_SHOWN_IDS = 48
MODELS = {"unique-ids": Model("linearizable", [CheckerSpec("unique-ids")], own=frozenset({"generate"}), reads=frozenset({"generate"}))}

__getattr__ = lazy_getattr(__name__, "checker")
