"""Decides whether a data service is a cache, whose losses fail nothing: it has settings that only a cache has, beside another store."""

from __future__ import annotations

from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.clusters.survey.stores import StoreFinder
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.survey import SystemReport
from splitbrain.harness.store.plan import Plan


def find_cache_setting(system: SystemReport, plan: Plan, facts: Facts) -> str:
    """Return what makes the system a cache, or "" if its losses count. `plan` is the user's, and `facts` cover the whole project."""
    is_selected = bool(plan.target or plan.service or plan.containers or plan.label or plan.via)
    if is_selected or plan.max_loss:
        return ""
    return system.cache if system.cache and _has_lasting_store(facts) else ""


def _has_lasting_store(facts: Facts) -> bool:
    project = facts.project
    if any(not system.cache and not system.stores_nothing for system in project.systems):
        return True
    finder = StoreFinder(project.containers, detect_systems(project.containers), facts.located.copy)
    stores = [service for service in finder.services if not finder.explain_no_store(service)]
    # No target can ask these for their settings, so only their data files show that they are no caches themselves.
    return any(container.data_folders or container.database_files for store in stores for container in finder.list_containers(store))
