"""Chooses the replicas and the durability of a run's index, so that on a project it is no safer than the application's indexes."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.protocols.original_settings import LiveSetting
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.opensearch import topology
from splitbrain.targets.opensearch.connection import Denied, Rejected, SearchConnection

NOT_USER_INDEXES = (".", "security-auditlog-", "top_queries-", topology.INDEX_PREFIX)
DEFAULT_REPLICAS = "cluster.default_number_of_replicas"
Index = Mapping[str, Any]  # the settings below `index`, nested


class IndexSettings(NamedTuple):
    """The values of the options of the same names."""

    replicas: int
    durability: str


async def choose_settings(connection: SearchConnection) -> IndexSettings:
    """Return the options' values. One that follows the project is the weakest among its indexes and templates, or else the default."""
    replicas, durability = connection.options["replicas"], connection.options["durability"]
    most = max(0, (await topology.read_health(connection))["number_of_data_nodes"] - 1)
    if "" in (replicas, durability):
        indexes, default = await _list_indexes(connection), await _read_default_replicas(connection)
        if replicas == "":
            replicas = min(topology.MAX_REPLICAS, *(_count_replicas(index, default, most) for index in indexes or [{}]))
        if durability == "":
            is_async = any(index.get("translog", {}).get("durability", "").lower() == "async" for index in indexes)
            durability = "async" if is_async else "request"
    return IndexSettings(min(replicas, most), durability)


def _count_replicas(index: Index, default: int, most: int) -> int:
    _, is_range, upper = str(index.get("auto_expand_replicas", "")).partition("-")
    if is_range:
        return int(upper) if upper.isdecimal() else most
    return int(index.get("number_of_replicas", default))


async def _list_indexes(connection: SearchConnection) -> list[Index]:
    """Return the settings of the application's indexes, and of those that its templates would create, as far as this user may see them."""
    indexes: list[Index] = []
    with contextlib.suppress(Denied):
        existing = await connection.ask("GET", "/*/_settings", expand_wildcards="open")
        indexes += [each["settings"]["index"] for name, each in existing.items() if not name.startswith(NOT_USER_INDEXES)]
    with contextlib.suppress(Denied):
        composable = (await connection.ask("GET", "/_index_template"))["index_templates"]
        components = (await connection.ask("GET", "/_component_template"))["component_templates"]
        parts = {each["name"]: each["component_template"]["template"] for each in components}
        templates = [_compose(each["index_template"], parts) for each in composable]
        templates += [_compose({**each, "template": each}, {}) for each in (await connection.ask("GET", "/_template")).values()]
        indexes += [index for found in templates for index in found]
    return indexes


def _compose(template: Mapping[str, Any], components: Mapping[str, Any]) -> Iterator[Index]:
    """Yield a template's settings, unless it is a plug-in's, or says nothing about these. Its own override its components'."""
    index: dict[str, Any] = {}
    for part in (*(components.get(name, {}) for name in template.get("composed_of") or ()), template.get("template") or {}):
        index |= (part.get("settings") or {}).get("index", {})
    is_own = not all(pattern.startswith(NOT_USER_INDEXES) for pattern in template["index_patterns"])
    if is_own and index.keys() & {"number_of_replicas", "auto_expand_replicas", "translog"}:
        yield index


async def _read_default_replicas(connection: SearchConnection) -> int:
    with contextlib.suppress(Denied, Rejected):
        layers = await connection.ask("GET", "/_cluster/settings", include_defaults="true", flat_settings="true")
        return int({**layers.get("defaults", {}), **layers["persistent"], **layers["transient"]}.get(DEFAULT_REPLICAS, 1))
    return 1


async def read_live_settings(access: Access) -> dict[str, LiveSetting]:
    """Return where a run's index would be weaker than by OpenSearch's defaults. A copy lacks the indexes that an original has got later."""
    async with topology.connect(access) as connection:
        chosen, health = await choose_settings(connection), await topology.read_health(connection)
    settings = {}
    if chosen.durability == "async":
        settings["translog.durability"] = LiveSetting("async", "add -o durability=async", is_stored=True)
    if not chosen.replicas and health["number_of_data_nodes"] > 1:
        settings["number_of_replicas"] = LiveSetting("0", "add -o replicas=0", is_stored=True)
    return settings
