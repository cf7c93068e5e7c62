"""Validates a fault's parameters before anything is injected, rejecting those that are unknown, out of range or without effect.

A loss of 500 %, a clock offset of 0 or a pair with an unknown node would be injected as something else or not at all, and the report would
name a fault that never happened.

The rules come from the fault's `options` and its optional `nonsense(params)`, which rejects invalid combinations of valid values.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS, clients_of, involves_clients, is_client_group, node_of_clients
from splitbrain.harness.core.decisions.aliases import Aliases, resolve_name
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault import Fault
from splitbrain.harness.core.settings.options import Option, get_options
from splitbrain.nemeses.schedule.random_values import (
    OneOf,
    ValueRange,
    alternatives,
    list_extremes,
    parse_alternatives,
    parse_number_or_range,
    parse_random_time,
)


def parse_parameters(fault: Fault, given: Mapping[str, Any], location: str, failover_s: float, nodes: Sequence[str] = ()) -> dict[str, Any]:
    """Return a fault's parameters with defaults filled in, times in seconds and ranges parsed. Raise UsageError for an invalid value.

    `nodes` is empty if they are not known yet.
    """
    options = get_options(fault)
    merged = {name: option.default for name, option in options.items()} | dict(given)
    if "pairs" in merged:
        _check_pairs(fault, merged["pairs"], location, nodes)
    if given.get("pairs") and "shape" in options and "custom" in options["shape"].choices:
        merged["shape"] = given.get("shape", "custom")
    for name, option in options.items():
        if name in given or option.default is not None:
            merged[name] = _parse_value(option, name, merged[name], f"{location}: {name}", failover_s)
    if why := combination_error(fault, merged):
        raise UsageError(f"{location}: {why}", way_out="use another value; `splitbrain list faults` shows the parameters")
    return merged


def canonicalize_parameter(key: str, value: Any, node_aliases: Sequence[Aliases]) -> Any:
    """Replace the user's own node names by n1, n2, ... in the parameters that name nodes (`pairs` and `exact`)."""

    def canonical_names(name: Any) -> list[Any]:
        if isinstance(name, str) and is_client_group(name) and (client_node := node_of_clients(name)):
            return [clients_of(node) for node in canonical_names(client_node)]
        return [each.key for each in resolve_name(name, node_aliases)] or [name] if isinstance(name, str) else [name]

    if key == "exact" and isinstance(value, Mapping):
        return {node: actions for name, actions in value.items() for node in canonical_names(name)}
    if key != "pairs" or not node_aliases or not isinstance(value, list | tuple):
        return value
    pairs = []
    for pair in value:
        if not isinstance(pair, list | tuple) or len(pair) != 2:
            return value  # _check_pairs reports it
        ends = [(a, b) for a in canonical_names(pair[0]) for b in canonical_names(pair[1])]
        # a service paired with itself means its containers with each other
        pairs += [list(end) for end in ends if end[0] != end[1] or len(ends) == 1]
    return pairs


def works_without_selector(fault: Fault) -> bool:
    """Return True if the fault works without a selector, by affecting all nodes or those in its pairs or shape."""
    return "pairs" in get_options(fault) or fault.everywhere


def check_selection(fault: Fault, given: Mapping[str, Any], target: Any, location: str) -> None:
    """Raise UsageError if a line would affect no node, or if both its shape and its selector choose the nodes."""
    if target == "" and not works_without_selector(fault):
        raise UsageError(f"{location}: target is empty, so {fault.name} would affect no node", way_out='target = "one", "all", "n2", ...')
    if target and given.get("shape") in fault.sides:
        hint = 'remove target, or use shape = "split" to isolate the target'
        raise UsageError(
            f"{location}: shape = {given['shape']!r} already selects the nodes to isolate, so it cannot be combined with target",
            way_out=hint,
        )


def combination_error(fault: Fault, params: Mapping[str, Any]) -> str:
    """Return the fault's objection to this combination of values, or "" if it has none or some values are still random."""
    if any(isinstance(value, ValueRange | OneOf) for value in params.values()):
        return ""
    return fault.nonsense(params)


def _parse_value(option: Option, name: str, given: Any, location: str, failover_s: float) -> Any:
    """Parse a value, which may be random. Raise UsageError unless the option allows everything that may be sampled."""
    subject, kind = f"{location} = {given!r}", option.value_type
    value = parse_alternatives(given) if option.choices else given
    written = alternatives(value)
    if option.is_time:
        value = parse_random_time(value, failover_s, location, signed=True)
    elif kind in (int, float):
        value = parse_number_or_range(value, location, whole=kind is int)
    elif kind is str and type(value) in (int, float):
        value = str(value)  # version=3.5 on a command line
    if option.choices:
        extremes = written
    else:
        extremes = tuple(list_extremes(value))
        if option.is_time or kind is int:  # an integer default only makes ranges whole: kbit = 1.5 is allowed
            option = option._replace(kind=float)
    for each in extremes:
        if isinstance(each, float) and not math.isfinite(each):
            raise UsageError(f"{subject} is not a number", way_out=f"{name} = {option.default}")
        option.check(name, each, subject)
    return value


def _check_pairs(fault: Fault, value: Any, location: str, nodes: Sequence[str]) -> None:
    pairs = value if isinstance(value, list | tuple) else [value]
    if not all(isinstance(pair, list | tuple) and len(pair) == 2 and all(isinstance(end, str) for end in pair) for pair in pairs):
        raise UsageError(f"{location}: pairs = {value!r} is not a list of pairs", way_out='pairs = [["n1", "n2"], ["n2", "n1"]]')
    if involves_clients(pairs) and not fault.of_clients:
        raise UsageError(
            f"{location}: {fault.name} affects only links between nodes, not client links",
            way_out='use the fault "clients" to partition clients from nodes',
        )
    if client_pair := next((pair for pair in pairs if all(map(is_client_group, pair))), None):
        raise UsageError(
            f"{location}: pairs: {' and '.join(client_pair)} have no link to each other", way_out=f'pairs = [["{ALL_CLIENTS}", "n1"]]'
        )
    known_names = {ALL_CLIENTS, *nodes, *map(clients_of, nodes)}
    unknown = [end for pair in pairs for end in pair if nodes and end not in known_names]
    if unknown:
        raise UsageError(f"{location}: pairs: {unknown[0]!r} is not a node", way_out=f"available nodes: {', '.join(nodes)}")
    if self_pair := next((pair for pair in pairs if pair[0] == pair[1]), None):
        raise UsageError(f"{location}: pairs: {self_pair[0]} has no link to itself", way_out='pairs = [["n1", "n2"]]: (from, to)')
