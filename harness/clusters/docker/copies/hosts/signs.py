"""Tells a Swarm stack file from a Compose file, by the settings that only Swarm reads, or else by its name."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Sequence

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.hosts.templates import TEMPLATE

SWARM_KEYS = ("placement", "endpoint_mode", "update_config", "rollback_config")  # of `deploy`
STACK_NAME = re.compile(r"(docker[-_.])?stack\..*|.*\.stack\..*|(.*[-_.])?swarm[-_.].*")  # but not elk-stack.yml


def find_stack_sign(model: Model, files: Sequence[str]) -> str:
    """Return the first such sign of a resolved project, as a noun; "" if it has none."""
    for name, service in model["services"].items():
        deploy = service.get("deploy") or {}
        if key := next((key for key in SWARM_KEYS if deploy.get(key)), ""):
            return f"deploy.{key} in {name}"
        if deploy.get("mode", "replicated") != "replicated":
            return f"deploy.mode in {name}"
        if key := next((key for key in service.get("networks", ()) if model["networks"].get(key, {}).get("driver") == "overlay"), ""):
            return f"the overlay network {key}"
        if use := next((use for use in service.get("secrets", ()) if model["secrets"].get(use["source"], {}).get("external")), None):
            return f"the external secret {use['source']}"
        if template := TEMPLATE.search(json.dumps([service.get("hostname"), service.get("environment")])):
            return f"the template {template[0]} in {name}"
    return next((f"the name {name}" for name in map(os.path.basename, files) if STACK_NAME.fullmatch(name.lower())), "")
