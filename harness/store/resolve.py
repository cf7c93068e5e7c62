"""Resolves a plan's names to its target, workload and cluster, and checks that they fit together.

`run`, `check` and `prepare` all use this, so they reject the same mistakes. Nothing is started or opened here.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from splitbrain.harness.core.decisions.behind import (
    AUTO,
    DATABASE_OPTION,
    NONE,
    get_database_choice,
    may_be_application,
    qualify_options,
    select_database_options,
    select_own_options,
)
from splitbrain.harness.core.decisions.system_files import list_workloads
from splitbrain.harness.core.decisions.target_loading import (
    REMOVED_MEMBERS,
    create_target_for_urls,
    format_target_options,
    load_target_class,
    read_target_options,
)
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.generators.spare_clients import count_spare_clients
from splitbrain.harness.core.protocols.capabilities import (
    Bank,
    InteractiveTransactions,
    LeasedLock,
    Lock,
    PredicateInserts,
    RegisterTransactions,
    Transactions,
    missing,
    own_name,
)
from splitbrain.harness.core.protocols.cluster import Cluster, ClusterDefaults
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.promise import OBJECTS, TRANSACTIONS, Promise
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.workload import Workload, WorkloadContext
from splitbrain.harness.core.secrets.masking import MASK, find_passwords, register_secrets
from splitbrain.harness.core.settings.options import read_options
from splitbrain.harness.core.settings.registry import find, is_registered, list_registered
from splitbrain.harness.core.settings.urls import URL_CLUSTER
from splitbrain.harness.core.util.removed_members import reject_removed_members
from splitbrain.harness.store.plan import Plan

TRANSACTIONAL = (Transactions, RegisterTransactions, InteractiveTransactions, Bank, PredicateInserts)
NO_CAPABILITY_HINT = "give its client the methods of a capability: docs/guides/write-a-target.md"


def make_target(plan: Plan) -> Target:
    """Construct the plan's target with its options. Raise UsageError for an unknown option or an invalid value."""
    cls = load_target_class(plan.target)
    _reject_masked_options(plan)
    register_secrets(password for value in plan.workload_options.values() for password in find_passwords(str(value)))
    given = select_own_options(plan.target, plan.target_options)
    if not plan.frequent_snapshots and not plan.attach and "frequent_snapshots" in cls.options:
        given = {"frequent_snapshots": False, **given}
    target = create_target_for_urls(cls, given, plan.urls) if plan.urls else cls(read_target_options(cls, given))
    reject_removed_members(target, REMOVED_MEMBERS)  # those that its constructor sets
    target.run_facts = target.run_facts._replace(variables={name: value for name, value in given.items() if str(value).startswith("env:")})
    if plan.urls:
        named = [] if plan.urls[0].startswith(plan.target) else [plan.target]  # otherwise the scheme selects it
        target.run_facts = target.run_facts._replace(url_arguments=[*named, *plan.attach.urls, *format_target_options(cls, given)])
    return target


def has_database(plan: Plan) -> bool:
    """Return whether the plan's target is an application whose faults go to a database behind it."""
    return get_database_choice(plan.target, plan.target_options) not in (AUTO, NONE)


def get_faulted_plan(plan: Plan) -> Plan:
    """Return the plan of the system that the faults hit: that of the database behind an application, or else the plan itself."""
    if not has_database(plan):
        return plan
    name = get_database_choice(plan.target, plan.target_options)
    if not is_registered("targets", name):  # a foreign plan must not load a file this way
        raise UsageError(f"-o database={name} is not a built-in target", way_out="`splitbrain list targets` lists them")
    return msgspec.structs.replace(plan, target=name, target_options=select_database_options(plan.target_options))


def make_database(plan: Plan) -> Target:
    """Construct the target of the database behind the plan's application. Raise UsageError as `make_target` does."""
    own = get_faulted_plan(plan)
    try:
        return make_target(own)
    except UsageError as error:
        raise UsageError(qualify_options(error.seen), error.left, qualify_options(error.way_out)) from error


def request_database(plan: Plan) -> None:
    """Let a new plan look for a database behind its target, if that may be an application."""
    if may_be_application(plan.target) and plan.attach and not plan.urls:
        plan.target_options.setdefault(DATABASE_OPTION, AUTO)


def _reject_masked_options(plan: Plan) -> None:
    """Raise UsageError for an option whose password was masked when the plan was stored."""
    for flag, options in (("-o", plan.target_options), ("-w", plan.workload_options)):
        for name, value in options.items():
            if MASK in find_passwords(str(value)):
                hint = f"export NAME=THE_WHOLE_VALUE, and add -o {name}=env:NAME" if flag == "-o" else f"add -w {name}=THE_WHOLE_VALUE"
                raise UsageError(f"the option {name} was stored without its password: {value}", way_out=f"{hint} to `splitbrain run`")


def load_workload_class(plan: Plan, target: type[Target] | Target) -> type[Workload]:
    """Return the class of the plan's workload, or else of the target's first."""
    name = plan.workload or next(iter(list_workloads(target) if isinstance(target, Target) else target.workloads), "")
    if not name:
        client = target.client_class() if isinstance(target, Target) else None
        fitting = [workload for workload in list_registered("workloads") if client is None or supports_workload(client, workload)]
        message = f"target {target.name} has no default workload"
        raise UsageError(
            message, way_out=f"choose one that its client supports: --workload {'|'.join(fitting)}" if fitting else NO_CAPABILITY_HINT
        )
    cls: type[Workload] = find("workloads", name)
    return cls


def make_workload(plan: Plan, nodes: Sequence[str], run_id: str) -> Workload:
    """Construct a stored plan's workload in order to check its run. The target is not needed if the plan names the workload."""
    cls = find("workloads", plan.workload) if plan.workload else load_workload_class(plan, load_target_class(plan.target))
    return create_workload(nodes, plan, cls, read_options(cls.options, plan.workload_options, f"workload {cls.name}"), run_id)


def create_workload(
    nodes: Sequence[str],
    plan: Plan,
    cls: type[Workload],
    options: Mapping[str, Any],
    run_id: str,
    shard_keys: Sequence[str] = (),
    promise: Promise | None = None,
    may_remove: bool = False,
) -> Workload:
    """Construct a workload for these nodes, the ones that clients talk to. `promise` is the target's for this workload."""
    consistency = plan.expected or cls.model
    is_promised = bool(plan.expected) or (promise is not None and bool(promise.model))
    threads = plan.threads(len(nodes))
    if has_database(plan):
        threads += count_spare_clients(plan.op_timeout)
    return cls(WorkloadContext(tuple(nodes), threads, f"{run_id}-", options, consistency, plan.seed, shard_keys, is_promised, may_remove))


def check_fit(target: Target, cls: type[Workload], options: Mapping[str, Any]) -> None:
    """Raise UsageError, listing the workloads that would fit, if the target's client lacks what the workload needs."""
    capability = cls.needs(options)
    client = target.client_class()
    if missing_methods := missing(client, capability):
        made_for = f" for {server}" if (server := getattr(client, "made_for", "")) else ""  # if the target has several clients
        raise UsageError(
            f"workload {cls.name} needs the capability {capability.__name__}, but {target.name}'s client{made_for} has no "
            f"{', '.join(missing_methods)}",
            way_out=f"supported workloads: {', '.join(list_supported_workloads(client)) or 'none'}",
        )


def get_promise(target: Target, cls: type[Workload], options: Mapping[str, Any]) -> Promise | None:
    """Return the row of the target's promises that covers this workload, or None."""
    return target.promise(cls.name) or target.promise(TRANSACTIONS if cls.needs(options) in TRANSACTIONAL else OBJECTS)


def get_promised_model(target: Target, cls: type[Workload], options: Mapping[str, Any]) -> str:
    """Return the model that the target promises for this workload, or "" if the workload's own is expected."""
    if (workload_promise := target.promise(cls.name)) is not None:
        return workload_promise.model
    if cls.needs(options) in TRANSACTIONAL:
        return target.model()
    objects_promise = target.promise(OBJECTS)
    return objects_promise.model if objects_promise is not None and objects_promise.model != Workload.model else ""


def list_supported_workloads(client: type) -> list[str]:
    """Return the workloads that the client supports, with an option if one is needed: `bank -w interactive=true`."""
    supported = []
    for name in list_registered("workloads"):
        cls: type[Workload] = find("workloads", name)
        defaults = {key: option.default for key, option in cls.options.items()}
        # Try the defaults, and then each switch that is off by default. List only the first variant that fits.
        variants = {"": defaults, **{f" -w {key}=true": {**defaults, key: True} for key, default in defaults.items() if default is False}}
        supported += [name + option for option, options in variants.items() if _has_capability(client, cls.needs(options))][:1]
    return supported


def list_other_workloads(target: Target, name: str) -> list[str]:
    """Return the target's registered workloads, except this one, that its client supports."""
    others = [other for other in target.workloads if other != name and is_registered("workloads", other)]
    return [other for other in others if supports_workload(target.client_class(), other)]


def supports_workload(client: type, name: str) -> bool:
    """Return whether the client has the capability that this workload needs with its default options."""
    cls: type[Workload] = find("workloads", name)
    defaults = {key: option.default for key, option in cls.options.items()}
    return _has_capability(client, cls.needs(defaults))


def _has_capability(client: type, capability: type) -> bool:
    """Return whether the client has the capability.

    A `LeasedLock` has the methods of a `Lock`, but does not promise that it is released before somebody else gets it. So it counts as a
    `Lock` only if the client has a separate method for each.
    """
    if missing(client, capability):
        return False
    return (
        capability is not Lock
        or bool(missing(client, LeasedLock))
        or own_name(client, Lock, "acquire") != own_name(client, LeasedLock, "acquire")
    )


def load_cluster_class(name: str) -> type[Cluster]:
    """Return the cluster's class, given its registered name, or that of a run by URL."""
    found = find("clusters", "splitbrain.harness.clusters.url.cluster:UrlCluster" if name == URL_CLUSTER else name)
    cls: type[Cluster] = with_defaults(found, ClusterDefaults)
    return cls
