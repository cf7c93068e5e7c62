"""The consequences of a running OpenSearch's index templates, blocks, shard limit and disks for a run.

A run's index is hidden, so wildcard searches, ISM policies, auto-follow rules and templates for `*` pass it over. A template with another
pattern that matches still applies. An index whose shard cannot be allocated would turn the owner's cluster red or yellow.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any

from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.targets.opensearch import topology
from splitbrain.targets.opensearch.connection import Denied, SearchConnection

MIB = 1 << 20
BYTE_UNITS = ("b", "kb", "mb", "gb", "tb", "pb")
RUN_BYTES = 256 * MIB  # more than a run writes, as a rule
MIN_SPARE_SHARDS, MAX_SPARE_SHARDS = 2, 10  # a tenth of the limit stays free for the owner's next index, but within these bounds
ALLOCATION = "cluster.routing.allocation"
BLOCKS = ("cluster.blocks.read_only", "cluster.blocks.read_only_allow_delete", "cluster.blocks.create_index")
UNFIT_MAPPINGS = ("_source", "_routing")  # these would change what a run reads back, or reject its documents
TEMPLATE_HINT = f"narrow the template's index_patterns, or add an empty index template for {topology.INDEX_PREFIX}* with a higher priority"
TEMPLATES_UNKNOWN = (
    "index templates are unknown without cluster_manage_index_templates: if one gives the run's index an alias, the run removes it and ends"
)


async def add_templates(survey: Survey, connection: SearchConnection, index: str) -> Survey:
    """Return the survey with the consequences of the templates that apply to the run's index."""
    try:
        templates = await _find_templates(connection, index)
    except Denied:
        return survey._replace(hidden=(*survey.hidden, TEMPLATES_UNKNOWN))
    for name, parts in templates.items():
        if harm := next(filter(None, map(_describe_harm, parts)), ""):
            return survey._replace(unsafe=f"the index template {name} matches {topology.INDEX_PREFIX}*, and {harm}", way_out=TEMPLATE_HINT)
    reaches = [f"the index template {name} gives a run's index its settings and mappings, except for pipelines" for name in templates]
    return survey._replace(reaches=(*survey.reaches, *reaches))


async def _find_templates(connection: SearchConnection, index: str, hidden: bool = True) -> dict[str, list[Mapping[str, Any]]]:
    """Return name -> parts for the templates that apply to a new index: the best composable one, or else all legacy ones."""

    def matches(template: Mapping[str, Any]) -> bool:
        patterns = template["index_patterns"]
        return not (hidden and "*" in patterns) and any(fnmatchcase(index, pattern) for pattern in patterns)

    composable = {each["name"]: each["index_template"] for each in (await connection.ask("GET", "/_index_template"))["index_templates"]}
    if matching := [name for name, each in composable.items() if matches(each)]:
        name = max(matching, key=lambda each: composable[each].get("priority") or 0)
        best = composable[name]
        components = (await connection.ask("GET", "/_component_template"))["component_templates"] if best.get("composed_of") else []
        used = [each["component_template"]["template"] for each in components if each["name"] in best["composed_of"]]
        return {name: [best, best.get("template") or {}, *used]}
    return {name: [each] for name, each in (await connection.ask("GET", "/_template")).items() if matches(each)}


async def list_overrides(connection: SearchConnection, index: str, own: str, durabilities: Collection[str]) -> list[str]:
    """Return the run's index settings that differ from a template's, or its `own` durability if the owner's `durabilities` do."""
    ordinary: dict[str, list[Mapping[str, Any]]] = {}
    skips_template = False
    with contextlib.suppress(Denied):
        ordinary = await _find_templates(connection, index, hidden=False)
        skips_template = bool(ordinary.keys() - (await _find_templates(connection, index)).keys())
    settings = [(part.get("settings") or {}).get("index", {}) for parts in ordinary.values() for part in parts]
    others = {*durabilities, *(each.get("translog", {}).get("durability", own).lower() for each in settings)} - {own}
    return [f"durability={own}"] * bool(others) + ["index.hidden=true"] * skips_template


def _describe_harm(part: Mapping[str, Any]) -> str:
    """Return what makes this part of a template harmful or unfit for a run, or ""."""
    if aliases := part.get("aliases"):
        return f"would add a run's index to the alias {min(aliases)}: searches through it would find a run's documents, and writes may fail"
    if "data_stream" in part:
        return "allows only data streams"
    if unfit := [key for key in UNFIT_MAPPINGS if key in (part.get("mappings") or {})]:
        return f"its mapping of {unfit[0]} would change how a run's documents are stored"
    blocks = (part.get("settings") or {}).get("index", {}).get("blocks", {})
    return "would block a run's index" if any(str(value).lower() == "true" for value in blocks.values()) else ""


async def add_capacity(survey: Survey, connection: SearchConnection, health: Mapping[str, Any], settings: Mapping[str, Any]) -> Survey:
    """Return the survey with a refusal if the cluster has no room for the run's index. `settings` are {} if they may not be read."""
    if not settings:
        return survey._replace(hidden=(*survey.hidden, "its limit of shards and its disk watermarks are unknown without cluster_monitor"))
    copies = min(1 + topology.MAX_REPLICAS, health["number_of_data_nodes"])
    if block := next((name for name in BLOCKS if str(settings.get(name)).lower() == "true"), ""):
        return survey._replace(unsafe=f"{block} is set, so a run's index cannot be created", way_out="remove that block")
    allowed = str(settings.get(f"{ALLOCATION}.enable", "all")).lower()
    if allowed == "none" or (allowed != "all" and copies > 1):
        message = f"{ALLOCATION}.enable is {allowed}: a run's index would lack shards, and the cluster would no longer be green"
        return survey._replace(unsafe=message, way_out="set it to all when your maintenance is over")
    limit = int(settings.get("cluster.max_shards_per_node", 1000)) * health["number_of_data_nodes"]
    if (total_limit := int(settings.get(f"{ALLOCATION}.total_shards_limit", -1))) > 0:
        limit = min(limit, total_limit)
    used = sum(health[f"{state}_shards"] for state in ("active", "initializing", "unassigned"))
    if limit - used - copies < min(MAX_SPARE_SHARDS, max(MIN_SPARE_SHARDS, limit // 10)):
        message = f"it has {used} of at most {limit} shards: with a run's {copies}, your next index might be refused"
        return survey._replace(unsafe=message, way_out="raise cluster.max_shards_per_node, or delete an index")
    if str(settings.get(f"{ALLOCATION}.disk.threshold_enabled")).lower() == "false":
        return survey
    try:
        disks = await connection.ask("GET", "/_cat/allocation", format="json", bytes="b")
    except Denied:
        return survey._replace(hidden=(*survey.hidden, "its free disk space is unknown without cluster_monitor"))
    problem = _find_disk_problem([each for each in disks if each.get("disk.total")], settings, copies)
    return survey._replace(unsafe=problem, way_out=f"free disk space, or change {ALLOCATION}.disk.watermark") if problem else survey


def _find_disk_problem(disks: Sequence[Mapping[str, str]], settings: Mapping[str, Any], copies: int) -> str:
    """Return why the data nodes' disks have no room for a run's index, or ""."""

    def measure_room(disk: Mapping[str, str], watermark: str) -> float:
        return int(disk["disk.avail"]) - _parse_watermark(
            str(settings[f"{ALLOCATION}.disk.watermark.{watermark}"]), int(disk["disk.total"])
        )

    if full := [each["node"] for each in disks if measure_room(each, "flood_stage") < RUN_BYTES]:
        return f"{full[0]} is within {RUN_BYTES // MIB} MiB of its flood-stage disk watermark, beyond which all its indexes are read-only"
    # The low watermark applies to replicas, and the high one also to the primary shard of a new index.
    watermark = "low" if copies > 1 else "high"
    full = [each["node"] for each in disks if measure_room(each, watermark) < 0]
    if full and len(disks) - len(full) < copies:
        return f"{full[0]} is beyond its {watermark} disk watermark: a run's index would lack shards, and the cluster would not be green"
    return ""


def _parse_watermark(text: str, total_bytes: int) -> float:
    """Return how many bytes must stay free. A watermark is the used share as a percentage or ratio, or the free size."""
    if match := re.fullmatch(r"([\d.]+)\s*([kmgtp]?)b?", text.lower()) if text[-1].isalpha() else None:
        return float(match[1]) * (1 << 10 * BYTE_UNITS.index(f"{match[2]}b"))
    return total_bytes * (1 - (float(text[:-1]) / 100 if text.endswith("%") else float(text)))
