"""Tracks the data that a run writes into an attached system, which outlives the run and would otherwise keep every key.

The target's `tidy` removes everything that has the run's prefix. That happens at the end of the run, or after a kill -9 in
`heal`, which reads a label that was put on the run's record before the first write.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from sys import modules
from typing import Any

from splitbrain.harness.clusters.attached.lasting_data import can_remove_data
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.decisions.node_roles import make_application_cluster, make_target_site
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.decisions.target_loading import load_target_class, read_target_options
from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import SplitbrainError, is_denied
from splitbrain.harness.core.events.cluster import LeftOut, LeftOutContainer, Tidied
from splitbrain.harness.core.protocols.cluster import ClusterDefaults, ClusterSpec, ExcludedContainer
from splitbrain.harness.core.protocols.target import Target, get_declared_options
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook

WROTE_LABEL = "splitbrain.wrote"
APPLICATION_LABEL = "splitbrain.wrote-application"  # the same, for an application in front of that target
BROKEN_TIMEOUT_S = 5.0  # for the only attempt through nodes that have not recovered
REMOVE_TIMEOUT_S, RETRY_INTERVAL_S = 20.0, 0.5
KEY_BY_KEY_TIMEOUT_S = 60.0  # for one attempt of a system file, which may have to remove each key by itself
USER_MODULE_PREFIX = "splitbrain_user_"  # the registry's prefix for modules from users' files


def cleanup_label(target: Target, run_id: str, keep: bool) -> dict[str, str]:
    """Return the record label that names the target class able to remove the run's data, or {} if there is nothing to remove."""
    cls = type(target)
    if keep or not can_remove_data(target):
        return {}
    declared = {name: each for name, each in get_declared_options(cls).items() if not each.secret}
    options = {name: target.opt[name] for name, each in declared.items() if target.opt.get(name, each.default) != each.default}
    options |= target.run_facts.variables  # for a secret, store only its variable's name
    return {WROTE_LABEL: json.dumps({"target": _locate_class(cls), "prefix": data_prefix(run_id), "options": options})}


def list_cleanup_labels(spec: ClusterSpec) -> dict[str, str]:
    """Return the record labels for the run's target, and for the application in front of it."""
    labels = cleanup_label(spec.target, spec.run_id, spec.keep_data)
    if spec.application is not None and (own := cleanup_label(spec.application, spec.run_id, spec.keep_data)):
        labels[APPLICATION_LABEL] = own[WROTE_LABEL]
    return labels


def _locate_class(cls: type[Target]) -> str:
    """Return the name by which another process loads this target."""
    if issubclass(cls, FileTarget):
        return str(cls.path)
    file = modules[cls.__module__].__file__ or ""
    location = str(Path(file).absolute()) if cls.__module__.startswith(USER_MODULE_PREFIX) else cls.__module__
    return f"{location}:{cls.__name__}"


def data_prefix(run_id: str) -> str:
    """Return the prefix of all names that a run's workload creates."""
    return f"{run_id}-"


def _describe(error: Exception) -> str:
    text = error.seen if isinstance(error, SplitbrainError) else str(error) or name_error(error)
    return f"{text}; only a user with more privileges can remove it" if is_denied(error) else text


async def remove_run_data(target: Target, site: Any, run_id: str) -> tuple[int, str]:
    """Remove the run's data through a site of the target's nodes, retrying because a node may have just restarted.

    A denied removal is not retried. Return how many items were removed, and why some may be left ("" if none are).
    """
    deadline = time.monotonic() + scale_limit(REMOVE_TIMEOUT_S)
    attempt_s = scale_limit(KEY_BY_KEY_TIMEOUT_S) if isinstance(target, FileTarget) else RETRY_INTERVAL_S
    while True:
        try:
            return await asyncio.wait_for(
                call_hook(target.tidy, site, data_prefix(run_id)), max(attempt_s, deadline - time.monotonic())
            ), ""
        except Exception as error:  # the target's code may fail in any way
            if time.monotonic() > deadline or isinstance(error, NotImplementedError) or is_denied(error):
                return 0, f"the run's data ({data_prefix(run_id)}…) may still be there: {_describe(error)}"
        await asyncio.sleep(RETRY_INTERVAL_S)


async def tidy_cluster(spec: ClusterSpec, cluster: ClusterDefaults) -> list[str]:
    """Remove the data of a run that is ending. Return a message for each target through which some may be left."""
    sites = [(spec.target, make_target_site(cluster))]
    if spec.application is not None and cluster.needs_application_tidying:
        sites.append((spec.application, make_target_site(make_application_cluster(cluster, spec.application))))
    problems = []
    for target, site in sites:
        if not cleanup_label(target, spec.run_id, spec.keep_data):
            continue
        is_broken = isinstance(target, FileTarget) and not any(cluster.serves.get(node.name, True) for node in site.nodes)
        removed, remaining = await (_remove_once if is_broken else remove_run_data)(target, site, spec.run_id)
        spec.emit(Tidied(removed, left=remaining))
        problems += [remaining] if remaining else []
    return problems


async def _remove_once(target: Target, site: Any, run_id: str) -> tuple[int, str]:
    """Make one short attempt, since the run has already waited for these nodes in vain."""
    try:
        return await asyncio.wait_for(call_hook(target.tidy, site, data_prefix(run_id)), scale_limit(BROKEN_TIMEOUT_S)), ""
    except Exception:  # the verdict quotes the nodes' error
        names = " ".join(node.label for node in site.nodes)
        return 0, f"the run's data ({data_prefix(run_id)}…) can be removed only once {target.name} works again (docker restart {names})"


def remove_recorded_data(label: str, run_id: str, open_site: Callable[[Target], AbstractAsyncContextManager[Any]]) -> tuple[int, str]:
    """Remove a killed run's data with the target that its label names. Raise SplitbrainError if that or its site cannot be opened."""

    async def remove() -> tuple[int, str]:
        recorded = json.loads(label)
        cls = load_target_class(recorded["target"])
        target = cls(read_target_options(cls, recorded.get("options", {})))
        async with open_site(target) as site:
            return await remove_run_data(target, site, run_id)

    with ThreadPoolExecutor(1) as pool:  # `heal` may be called from an event loop
        return pool.submit(asyncio.run, remove()).result()


def announce_scope(spec: ClusterSpec, left_out: Sequence[ExcludedContainer]) -> None:
    """Say what an attached run writes, and record and say which containers it leaves alone."""
    if cleanup_label(spec.application or spec.target, spec.run_id, spec.keep_data):
        spec.say(f"all data that clients write has {data_prefix(spec.run_id)} in its name, and is removed at the end")
    spec.emit(LeftOut([LeftOutContainer(each.name, each.why) for each in left_out]))
    if left_out:
        reasons = dict.fromkeys((_name_for_owner(spec, each), each.why) for each in left_out)
        spec.say(f"no faults are injected into {format_exclusions(reasons)}")


def _name_for_owner(spec: ClusterSpec, container: ExcludedContainer) -> str:
    """Return the service of a copy's container, whose own name means nothing to the user."""
    service = container.also[0] if container.also else ""
    return service if service and spec.attach.copy is not None else container.name
