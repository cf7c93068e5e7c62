"""Rewrites a resolved project so that it shares nothing with the original."""

from __future__ import annotations

from splitbrain.harness.clusters.docker.copies.blueprint import Blueprint, Model
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import CopySource


def isolate_model(model: Model, source: CopySource, copy_id: str) -> Blueprint:
    """Return the blueprint of a private copy. Raise UsageError for what cannot be made private."""
    blueprint = Blueprint(copy_id, model, (model.pop("name"),))
    for key in model.setdefault("networks", {}):
        model["networks"][key] = {"name": f"{blueprint.project}_{key}", "internal": True, "labels": blueprint.make_labels("network")}
    for key in model.setdefault("volumes", {}):
        model["volumes"][key] = {"name": f"{blueprint.project}_{key}", "labels": blueprint.make_labels("volume")}
    for name, service in model["services"].items():
        service.pop("ports", None)
        service.pop("container_name", None)
        service["labels"] = blueprint.make_labels("node")
        if any(mount["type"] == "bind" and not mount.get("read_only") for mount in service.get("volumes", ())):
            raise UsageError(f"{name} has a writable bind mount", "nothing was started", "make it read-only")
    return blueprint
