"""Collects the names that `--as` accepts from the `MODELS` of all registered checkers.

Tables of such names are registered in the entry point group `splitbrain.models`. This is the table for the checkers.
"""

from __future__ import annotations

from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.settings.registry import collect_declarations

MODELS: dict[str, Model] = {name: model for models in collect_declarations("checkers", "MODELS").values() for name, model in models.items()}
