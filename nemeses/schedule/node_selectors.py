"""Node selectors: the `target` of a schedule line, which says which nodes its fault affects.

A selector is resolved when the fault begins, because only then is it known which node is primary, or which nodes an earlier line affected.
It has these forms:

    one, minority, majority, all, ...   a size: that many random nodes
    primary, primary-or-one             the current primary; the latter falls back to one random node
    all-primaries                       every node that claims to be primary
    one-replica                         one node that holds data and is not primary
    all-controllers                     the target's nodes that hold no data
    role:db, n2, ["n1", "n2"]           nodes by role or by name
    NAME                                the nodes that the line with this name affected last
    A and B (or A, B)                   the union; a size in it is sampled from the nodes that the other parts leave
    others of A                         all nodes except A, and except services that do not run the target
    one of A                            that many of A, as in "one of others of NAME"
    primary of A                        the current primary among A, as in "primary of others of NAME"

An episode means followers by "others", so there it selects controllers only if no other node is left. So that it also suits two
nodes, "halves of" one node is that node there, and "primary-or-one of others of" a skipped line chooses among all nodes.

Nodes may also be given by the user's own names (`aliases.py`), which `canonicalize_selector` replaces first.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.decisions.aliases import Aliases, normalize_name, resolve_name
from splitbrain.harness.core.decisions.node_roles import list_data_nodes
from splitbrain.harness.core.decisions.primary_support import can_name_primary
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.nemeses.shared.partition_shapes import majority

PRIMARY_QUERY_TIMEOUT_S = 15.0  # a backstop: a run's polls have shorter limits of their own
MIN_PRIMARY_WAIT_S, MAX_PRIMARY_WAIT_S = 3.0, 20.0  # within these, a selector waits two failover times for a primary
PRIMARY_RETRY_S = 0.25
SIZES: Mapping[str, Callable[[int], int]] = {
    "one": lambda n: min(1, n),
    "minority": lambda n: majority(n) - 1,
    "majority": majority,
    "minority-third": lambda n: (n - 1) // 3,
    "halves": lambda n: n // 2,
    "all": lambda n: n,
}
PRIMARIES = ("primary", "primary-or-one", "all-primaries")
ONE_REPLICA = "one-replica"
SYNONYMS = {"leader": "primary", "replica": ONE_REPLICA}  # not keywords, since services and lines often have these names
CONTROLLERS = "all-controllers"
UNION_SEPARATOR = re.compile(r"\s+and\s+|\s*,\s*")
SELECTOR_FORMS = (
    *SIZES,
    "any",
    *PRIMARIES,
    CONTROLLERS,
    *SYNONYMS,
    "role:NAME",
    "a node's name",
    "a list of names",
    "others of SPEC",
    "one of SPEC",
    "primary of SPEC",
    "a line's name",
)


class NoNodesSelected(Exception):
    """The selector currently matches no node, so nothing is injected. The message says why."""


def canonicalize_selector(spec: Any, node_aliases: Sequence[Aliases], line_names: Collection[str] = ()) -> Any:
    """Replace the user's own names of nodes and services by n1, n2, ..., leaving keywords and line names unchanged."""
    if isinstance(spec, list):
        return [key for name in spec for key in _canonical_names(name, node_aliases)]
    if not isinstance(spec, str) or not spec or not node_aliases:
        return spec
    *prefixes, names = _split_selector(spec)
    named = [key for name in names for key in ([name] if is_keyword(name) or name in line_names else _canonical_names(name, node_aliases))]
    return "".join(f"{prefix} of " for (prefix,) in prefixes) + " and ".join(dict.fromkeys(named))


def replace_synonyms(spec: Any, taken_names: Collection[str]) -> Any:
    """Replace `leader` and `replica` by their keywords, unless a node or a line has that name."""
    if not isinstance(spec, str):
        return spec
    synonyms = {word: keyword for word, keyword in SYNONYMS.items() if word not in taken_names}
    return re.sub(r"[^\s,]+", lambda word: synonyms.get(word[0], word[0]), spec)


def _canonical_names(name: Any, node_aliases: Sequence[Aliases]) -> list[Any]:
    """Return the nodes that a name refers to, or the name itself if there are none."""
    if not isinstance(name, str):
        return [name]
    if name.startswith("role:"):
        return [next((f"role:{each.group}" for each in node_aliases if normalize_name(each.group) == normalize_name(name[5:])), name)]
    return [each.key for each in resolve_name(name, node_aliases)] or [name]


def format_nodes(nodes: Sequence[str], node_aliases: Sequence[Aliases] = ()) -> str:
    """Format the nodes for a message, each with the user's own name for it."""
    aliases = {each.key: each.name for each in node_aliases if each.name != each.key}
    return ", ".join(f"{node} ({aliases[node]})" if node in aliases else node for node in nodes) or "n1, n2, ..."


def check_selector(
    spec: Any, nodes: Sequence[str], location: str, line_names: Collection[str] = (), node_aliases: Sequence[Aliases] = ()
) -> None:
    """Raise a UsageError that names `location` if a selector can never match one of these nodes.

    If `nodes` is empty, they are not known yet and any name is accepted. `line_names` are the names of the schedule's lines.
    """
    if isinstance(spec, str):
        if spec == "":
            return
        *prefixes, names = _split_selector(spec)
        unknown = [name for name in names if not _is_known(name, nodes, line_names)]
        if not unknown:
            return
        spec = spec if len(names) == 1 and not prefixes else unknown[0]
    elif isinstance(spec, list) and spec and all(isinstance(name, str) and (not nodes or name in nodes) for name in spec):
        return
    node_list = format_nodes(nodes, node_aliases)
    named = f"; named lines: {', '.join(line_names)}" if line_names else ""
    raise UsageError(
        f"{location}: target {spec!r} does not select any node",
        way_out=f"available nodes: {node_list}{named}; selectors: {', '.join(SELECTOR_FORMS)}",
    )


def simplify_selector(spec: Any, node_count: int) -> str | None:
    """Return a selector as canonical text, or None if it selects none of this many nodes. For three nodes, "minority" becomes "one"."""
    if not isinstance(spec, str):
        return " and ".join(spec)
    if spec not in SIZES:
        return spec
    count = SIZES[spec](node_count)
    return next(name for name in ("one", "all", *SIZES) if SIZES[name](node_count) == count) if count else None


def is_keyword(name: str) -> bool:
    """Return True if the name is a selector keyword, and therefore cannot be the name of a line."""
    return name in SIZES or name in ("any", "others", "of", "and", ONE_REPLICA, CONTROLLERS, *PRIMARIES)


def _is_known(name: str, nodes: Sequence[str], line_names: Collection[str]) -> bool:
    is_reserved_or_line = (
        name in SIZES or name in ("any", ONE_REPLICA, CONTROLLERS, *PRIMARIES) or name.startswith("role:") or name in line_names
    )
    return is_reserved_or_line or (bool(name) and (not nodes or name in nodes) and " " not in name)


def _split_selector(spec: str) -> list[list[str]]:
    """Split a selector into its prefixes and its names: "one of others of a and b" -> [["one"], ["others"], ["a", "b"]]."""
    words = spec.split()
    prefixes: list[list[str]] = []
    while len(words) > 2 and words[1] == "of" and (words[0] in SIZES or words[0] in ("any", "others", *PRIMARIES)):
        prefixes.append([words[0]])
        words = words[2:]
    return [*prefixes, [name.strip() for name in UNION_SEPARATOR.split(" ".join(words))]]


async def resolve_selector(spec: Any, view: View, is_episode: bool = False) -> list[str]:
    """Return the nodes that a selector currently matches. Raise NoNodesSelected if there are none."""
    if not isinstance(spec, str):
        return [node for node in view.nodes if node in spec] or _raise_no_nodes(f"none of {spec} is a node")
    *prefixes, names = _split_selector(spec)
    chosen: set[str] = set()
    for name in sorted(names, key=_is_random):  # sizes last, so that "primary and one" gives two nodes
        if name == "primary" and prefixes[-1:] == [["others"]]:  # the others are replicas, also if each shard has a primary
            chosen.update(await find_primaries(view))
        elif is_episode and prefixes == [["primary-or-one"], ["others"]] and not _is_known(name, view.nodes, view.struck):
            continue  # a line that was skipped
        else:
            chosen.update(await _resolve_name(name, view, chosen))
    selected = [node for node in view.nodes if node in chosen]
    # Apply the prefixes from the inside out: in "one of others of A", first "others" and then "one".
    for (prefix,) in reversed(prefixes):
        if prefix == "others":
            others = [node for node in view.nodes if node not in selected and node not in view.spared]
            if is_episode:
                others = _prefer_data_nodes(others, view)
            selected = others or _raise_no_nodes(f"{spec}: there are no other nodes")
        elif prefix in PRIMARIES:
            selected = await _select_primaries(prefix, view, selected)
        elif is_episode and prefix == "halves" and len(selected) == 1:
            continue
        else:
            selected = _sample_nodes(view, prefix, selected) or _raise_no_nodes(
                f"{spec}: {prefix} of {len(selected)} nodes selects no node"
            )
    return selected


async def find_primaries(view: View) -> list[str]:
    """Return the primaries that have not been deposed. Raise NoNodesSelected if none appears in time."""
    return _drop_deposed(await _await_claimants(view, view.nodes), view)


def _prefer_data_nodes(nodes: list[str], view: View) -> list[str]:
    """Return the nodes without the controllers, unless that leaves none."""
    controllers = set(view.controllers)
    if controllers & view.claim_ranks().keys():  # the primary is one of them, and so are its followers
        return nodes
    return [node for node in nodes if node not in controllers and node not in view.spared] or nodes


def _is_random(name: str) -> bool:
    return name != "all" and (name in SIZES or name in ("any", ONE_REPLICA))


async def _resolve_name(name: str, view: View, already_chosen: Collection[str]) -> list[str]:
    """Return the nodes for one part of a union. A random sample avoids the nodes that other parts have already chosen, if it can."""
    nodes = list(view.nodes)
    if name == "all":  # spared nodes (those without clients) are affected only when named
        return [node for node in nodes if node not in view.spared] or nodes
    if name == ONE_REPLICA:
        return await _select_replica(view, already_chosen)
    if _is_random(name):
        nodes = [node for node in nodes if node not in already_chosen and node not in view.spared] or nodes
        return _sample_nodes(view, name, nodes) or _raise_no_nodes(f"{name} of {len(nodes)} nodes selects no node")
    if name == CONTROLLERS:
        return view.controllers or _raise_no_nodes("every node of the target holds data")
    if name in PRIMARIES:
        return await _select_primaries(name, view, nodes)
    if name.startswith("role:"):
        return [node for node in nodes if view.roles.get(node) == name[5:]] or _raise_no_nodes(_explain_missing_role(name[5:], view))
    if name in view.struck:
        return list(view.struck[name]) or _raise_no_nodes(f"the line {name} has not selected any node")
    return [name] if name in nodes else _raise_no_nodes(f"{name} is not a node, and no line of that name has injected a fault yet")


async def _select_replica(view: View, already_chosen: Collection[str]) -> list[str]:
    """Return a random node that is not primary, and is no Sentinel, arbiter or proxy."""
    with_data = view.nodes if view.cluster is None else list_data_nodes(view.cluster)
    with_data = _prefer_data_nodes(list(with_data), view)
    others = await resolve_selector("others of primary", view)
    replicas = [node for node in others if node in with_data] or _raise_no_nodes("only primaries hold data, so there is no replica")
    return _sample_nodes(view, "one", [node for node in replicas if node not in already_chosen] or replicas)


def _explain_missing_role(role: str, view: View) -> str:
    """Say which roles there are. Users also try `role:replica`, but a role is fixed, and a failover changes who is a replica."""
    roles = ", ".join(dict.fromkeys(view.roles.values())) or "none"
    replica = 'for one replica, write target = "replica"'
    return f"no node has the role {role} (roles are fixed names, here: {roles}); {replica}"


async def _select_primaries(spec: str, view: View, among: list[str]) -> list[str]:
    """Resolve one of PRIMARIES among these nodes."""
    try:
        claimants = await _await_claimants(view, among, may_wait=spec != "primary-or-one")
    except NoNodesSelected:
        if spec != "primary-or-one":
            raise
        return _sample_nodes(view, "one", _prefer_data_nodes(among, view))
    if spec == "all-primaries":
        return [node for node in among if node in claimants]
    ranks = view.claim_ranks()
    if not ranks:  # nobody has watched the elections, but a target that can tell lists the newest first
        return claimants[:1]
    newest_rank = max(ranks.get(node, 0) for node in claimants)
    newest = sorted(node for node in claimants if ranks.get(node, 0) == newest_rank)
    return newest if len(newest) == 1 else [view.rng.choice(newest)]


def _drop_deposed(claimants: list[str], view: View) -> list[str]:
    ranks = view.claim_ranks()
    return [node for node in claimants if ranks.get(node, 0) >= 0] or claimants


async def _await_claimants(view: View, among: Sequence[str], may_wait: bool = True) -> list[str]:
    """Return those of the nodes that claim to be primary. Retry for a while, since an election or a slow answer may hide them."""
    if view.running is not None and not can_name_primary(view.running.target):
        raise NoNodesSelected("no node reports itself as primary: this target cannot name one")
    wait_s = min(max(MIN_PRIMARY_WAIT_S, 2 * view.failover_s), MAX_PRIMARY_WAIT_S) if may_wait else 0.0
    begun = clock.monotonic()
    while True:
        try:
            claimed = await asyncio.wait_for(view.primaries(), scale_limit(PRIMARY_QUERY_TIMEOUT_S))
            problem = view.poll_problem()
        except TimeoutError:
            claimed, problem = [], "the poll for the primary timed out"
        if claimants := [node for node in claimed if node in among]:
            return claimants
        if (waited_s := clock.monotonic() - begun) >= wait_s:
            nobody = "no node" if len(among) == len(view.nodes) else f"none of {', '.join(among)}"
            why = problem or f"{nobody} reports itself as primary"
            raise NoNodesSelected(f"{why} in {waited_s:.0f} s of trying; primary-or-one falls back to a random node")
        await asyncio.sleep(PRIMARY_RETRY_S)


def _sample_nodes(view: View, size: str, nodes: list[str]) -> list[str]:
    """Sample that many of the nodes. Co-located nodes count as one, and are chosen together."""
    if size == "all":
        return nodes
    # Avoid spared nodes and those without links of their own, unless that would leave nothing to choose.
    candidates = [node for node in nodes if node not in view.spared] or nodes
    groups = _groups([node for node in candidates if node not in view.linkless], view)
    groups = groups if SIZES.get(size, SIZES["one"])(len(groups)) else _groups(candidates, view)
    count = view.rng.randint(1, len(groups)) if size == "any" else SIZES[size](len(groups))
    running = [group for group in groups if not set(group) <= set(view.stopped())]
    if len(running) >= count:
        groups = running
    chosen = {node for group in view.rng.sample(groups, count) for node in group}
    return [node for node in nodes if node in chosen]


def _groups(nodes: list[str], view: View) -> list[tuple[str, ...]]:
    """Group the nodes by co-location."""
    group_of = {node: group for group in view.together for node in group}
    return list(dict.fromkeys(tuple(mate for mate in nodes if mate in group_of.get(node, (node,))) for node in nodes))


def _raise_no_nodes(why: str) -> list[str]:
    raise NoNodesSelected(why)
