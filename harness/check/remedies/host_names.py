"""Explains what `down` and `up` do to a server whose data depends on the host name that Docker has made up."""

from __future__ import annotations

from splitbrain.harness.core.decisions.erasure import Erasure
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.core.verdicts.fixes import Change, Fix

COST = "the server is down once, and its service cannot be scaled"
PRESENT_NAME = Change(obstacle="the name must be that of your running container, which a copy does not have")


def list_host_name_fixes(erasure: Erasure, mechanism: str) -> list[Fix]:
    """Return a fix for each way in which the services' data depends on their host names."""
    services_by_folder: dict[str, list[str]] = {}
    for service in erasure.named_by_host:
        services_by_folder.setdefault(erasure.left_behind.get(service, ""), []).append(service)
    fixes = []
    for folder, services in services_by_folder.items():
        names = format_name_list(services)
        harm = f"starts empty, and leaves its data behind in {folder}" if folder else "no longer has the name that its data refers to"
        says = f"without `hostname:`, `down` and `up` give {names} a new host name, so the server {harm}"
        action = (
            f"Before the next `down`, set `hostname:` in {names} to the present name, "
            "which `docker inspect -f '{{.Config.Hostname}}' CONTAINER` prints"
        )
        if any(erasure.services[service].containers > 1 for service in services):
            action += "; each container then needs a service of its own"
        fixes.append(Fix(says, action, mechanism, cost=COST, change=PRESENT_NAME))
    return fixes
