"""Gives a service a restart policy in a Compose override."""

from __future__ import annotations

from splitbrain.harness.core.records.restarts import ANY_EXIT
from splitbrain.harness.run.overrides.services import Service


def set_restart_policy(service: Service, policy: str) -> None:
    """Set `restart`, or for ANY_EXIT `deploy.restart_policy`. Where a file has the latter, Compose ignores the former."""
    if policy == ANY_EXIT:
        service.changed["deploy"] = {"restart_policy": {"condition": ANY_EXIT, "max_attempts": 0}}  # the mappings are merged
    else:
        service.changed["restart"] = policy
