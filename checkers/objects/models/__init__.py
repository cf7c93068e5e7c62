"""The built-in models by name; each is imported on first use."""

from __future__ import annotations

import importlib
import inspect
from collections.abc import Mapping
from typing import Any

from splitbrain.checkers.objects.model import Model
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.registry import find

BUILTIN_MODELS = {
    "register": "register:Register",
    "cas-register": "register:CasRegister",
    "versioned-register": "versioned_register:VersionedRegister",
    "multi-register": "multi_register:MultiRegister",
    "mutex": "mutex:Mutex",
    "fenced-mutex": "fenced_mutex:FencedMutex",
    "lease": "lease:Lease",
    "semaphore": "semaphore:Semaphore",
    "counter": "counter:Counter",
    "queue": "queue:Queue",
    "unordered-queue": "unordered_queue:UnorderedQueue",
    "stack": "stack:Stack",
    "priority-queue": "priority_queue:PriorityQueue",
    "deque": "deque:Deque",
    "set": "sets:Set",
}


def make_model(name: str, settings: Mapping[str, Any]) -> Model:
    """Create a model with its settings, by name or from a user's file (`./my_model.py:Class`).

    Raises UsageError for an unknown name, a class that is not a model, or an unknown setting.
    """
    if name in BUILTIN_MODELS:
        module, _, attribute = BUILTIN_MODELS[name].partition(":")
        model_class = getattr(importlib.import_module(f"splitbrain.checkers.objects.models.{module}"), attribute)
    else:
        if ".py" not in name and ":" not in name:
            raise UsageError(
                f"unknown model {name!r}", way_out=f"available: {', '.join(BUILTIN_MODELS)}; or give a file, ./my_model.py:Class"
            )
        model_class = find("models", name, accept=lambda value: hasattr(value, "step") and not inspect.isabstract(value))
        if not isinstance(model_class, type) or not callable(getattr(model_class, "step", None)):
            raise UsageError(
                f"{name} is not a model: it has no step(state, act)", way_out="see the example model in docs/extending/index.md"
            )
    parameters = [] if model_class.__init__ is object.__init__ else list(inspect.signature(model_class.__init__).parameters)[1:]
    unknown = sorted(set(settings) - set(parameters))
    if unknown:
        accepted = ", ".join(parameters) or "none"
        raise UsageError(f"the model {name} has no setting {unknown[0]!r}", way_out=f"available settings: {accepted}")
    if issubclass(model_class, Model):
        model: Model = model_class(**settings)
        return model
    from splitbrain.checkers.objects.models.users import UserModel

    return UserModel(name, model_class, settings)
