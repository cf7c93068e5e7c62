"""Decides whether a data service is a cache, whose losses fail nothing: it has settings that only a cache has, beside another store."""

from __future__ import annotations

from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan


def find_cache_setting(system: SystemReport, plan: Plan, project: ProjectReport) -> str:
    """Return what makes the system a cache, or "" if its losses count. `plan` is the user's."""
    is_selected = bool(plan.target or plan.service or plan.containers or plan.label or plan.via)
    if is_selected or plan.max_loss:
        return ""
    return system.cache if _has_lasting_store(project) else ""


def _has_lasting_store(project: ProjectReport) -> bool:
    if any(not system.cache and not system.stores_nothing for system in project.systems):
        return True
    # No target can ask these for their settings, so only their data files show that they are no caches themselves.
    return any(service.data_folders and (service.is_database or service.is_cluster) for service in project.unknown_services)
