"""Resolves and validates a run's plan once, before anything is started.

Both creating the cluster and driving the load need the target, workload, node names, failover time and faults. Resolving them twice could
give different results.
"""

from __future__ import annotations

import inspect
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from msgspec.structs import replace

from splitbrain.harness.check.losses.erasing import WORKLOAD_HINT, CountsLosses
from splitbrain.harness.core.decisions.behind import PROBE_KEY
from splitbrain.harness.core.decisions.hazards import Hazards, assume_worst
from splitbrain.harness.core.decisions.node_roles import expects_controllers
from splitbrain.harness.core.decisions.primary_support import can_name_primary, explain_no_primary
from splitbrain.harness.core.decisions.system_files import FileTarget, list_workloads
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.failures import find_failure, list_failure_names
from splitbrain.harness.core.failures.declaration import Design
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.protocols.capabilities import CasRegister, Directed, client_of, missing, own_name
from splitbrain.harness.core.protocols.cluster import Cluster
from splitbrain.harness.core.protocols.points import OPTIONAL_POINT_EFFECT, POINT_EFFECT
from splitbrain.harness.core.protocols.private_targets import MessageTarget, has_fixed_load
from splitbrain.harness.core.protocols.shards import list_shards
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target, get_failover_time, get_limitations, node_names
from splitbrain.harness.core.protocols.target_records import PlannedLoad
from splitbrain.harness.core.protocols.varied_sql import SQL, HasVariedSql
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.durations import parse_max_outage
from splitbrain.harness.core.settings.options import read_options
from splitbrain.harness.core.settings.registry import find, is_registered, list_registered
from splitbrain.harness.core.settings.urls import URL_CLUSTER
from splitbrain.harness.run.planning.crash_needs import explain_unpromised, list_crash_effects
from splitbrain.harness.run.planning.default_load import (
    accepts_loss,
    choose_loss_workload,
    imply_set_options,
    may_add_removes,
    settle_load_style,
    should_add_appends,
)
from splitbrain.harness.run.planning.operator_faults import find_reservations, fit_mechanisms, list_hooks
from splitbrain.harness.run.planning.row_reads import imply_row_options
from splitbrain.harness.run.planning.steps import read_steps
from splitbrain.harness.run.planning.tracing import explain_default_without_places, explain_untraced
from splitbrain.harness.run.watchers.snapshot_watcher import check_snapshot_condition, transfers_snapshots
from splitbrain.harness.run.watchers.status_sampler import list_invariants
from splitbrain.harness.store.crashes import SweepSettings, read_crash
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import (
    TRANSACTIONAL,
    check_fit,
    create_workload,
    get_promise,
    get_promised_model,
    has_database,
    load_cluster_class,
    load_workload_class,
    make_database,
    make_target,
)


class Setup(NamedTuple):
    """A plan with its names resolved.

    target      the system that the faults hit
    workload    the workload's class; it is created with `options` once the serving nodes are known
    cluster     the cluster's class
    nodes       names of the nodes that the cluster will create; [] if the run attaches to existing ones
    effects     what the requested faults need the cluster to support, such as "process" or "disk:power"
    sweep       if the run is a sweep of crash points: its settings
    application the plan's own target, if `target` is the database behind it
    """

    plan: Plan
    target: Target
    workload: type[Workload]
    options: Mapping[str, Any]
    cluster: type[Cluster]
    nodes: Sequence[str]
    effects: frozenset[str] = frozenset()
    sweep: SweepSettings | None = None
    application: Target | None = None

    def revise(self, **fields: Any) -> Setup:
        """Return this set-up with a new plan, in which these fields differ. Nothing is resolved or validated again."""
        return self._replace(plan=replace(self.plan, **fields))

    @property
    def load_target(self) -> Target:
        """The target whose clients send the load."""
        return self.application or self.target

    @property
    def unpromised(self) -> Mapping[str, str]:
        """The effects of faults that the system, or the application in front of it, need not survive."""
        return {**self.target.unpromised(), **self.load_target.unpromised()}

    @property
    def is_row_on_copy(self) -> bool:
        """Whether the run shows what one failure costs, even if that is an operator's work, and harms nothing."""
        return bool(self.plan.failure and self.plan.compose_files)

    @property
    def unsuitable(self) -> Mapping[str, str]:
        """The effects of faults that the survey rules out, unless the user names them."""
        if self.is_row_on_copy:
            return {}
        return {find("faults", name).effect: why for name, why in self.plan.admission.unsuitable.items()}

    def get_promised_model(self) -> str:
        """Return the model that the load is held to, or "" for the workload's own."""
        model = get_promised_model(self.load_target, self.workload, self.options)
        promise = get_promise(self.load_target, self.workload, self.options)
        if self.application is None or (promise is not None and promise.model):
            return model
        # A client program says nothing about it, and an ordinary application may read from a cache or a replica.
        return "read-committed" if self.workload.needs(self.options) in TRANSACTIONAL else "eventual-consistency"

    @property
    def failover_s(self) -> float:
        """The failover time T. It is not cached, because an attached run may learn target options from the containers."""
        return get_failover_time(self.target)

    @property
    def hazards(self) -> Hazards:
        """What the run's faults could destroy. Created nodes and copies hold nobody's data, and by URL no fault reaches a server."""
        if not self.plan.is_borrowed or self.plan.urls:
            return Hazards()
        hazards = self.plan.admission.hazards
        if hazards is None:
            hazards = assume_worst("the system was not inspected")
        return add_plan_hazards(self.plan, hazards)

    def has_elections(self, members: int) -> bool:
        """Return whether a failover is possible among this many nodes that hold data."""
        return members > 1 and self.target.elections

    def describe_layout(self) -> Layout:
        """Return the system's layout. An attached system that nothing has surveyed yet is taken to have the plan's number of nodes."""
        admission = self.plan.admission
        data_nodes = admission.topology.data_nodes if admission.topology is not None else self.plan.nodes
        has_leader = can_name_primary(self.target) and set(admission.roles) != {"member"}  # as in Galera, where all nodes write
        has_leader |= admission.replicas == 1  # the target may learn only in the run which node that is
        if not has_leader and admission.topology is not None and not admission.topology.has_controllers:
            data_nodes = admission.topology.members  # also storage nodes without clients, as in SeaweedFS
        data_nodes -= len(admission.without_data)
        primaries = max(1, sum("primary" in role.split() for role in admission.roles)) if has_leader else 0
        has_front = bool(self.plan.via) or self.application is not None
        return Layout(
            data_nodes,
            primaries,
            self.target.elections and admission.fails_over,
            self.failover_s,
            has_front,
            (*admission.without_data, *admission.without_replica),
            admission.controller,
            addressing=admission.addressing,
            no_recycling=get_limitations(self.target).no_recycling,
            former_primary=admission.former_primary,
            has_restart_policy=admission.has_restart_policy,
            coordination=admission.coordination,
            odd_members=admission.odd_members,
            is_unreplicated=admission.replicas == 1,
            proxies=admission.proxies,
            hosts=admission.hosts,
            may_wait_long=not self.plan.is_borrowed,
            max_outage_s=parse_max_outage(self.plan.max_outage, self.failover_s) or 0.0,
        )

    def design_failure(self) -> Design:
        """Return the plan's `failure`, as this system has it. Raise UsageError if there is none of that name."""
        failure = find_failure(self.plan.failure)
        if failure is None:
            raise UsageError(
                f"the plan has the unknown failure {self.plan.failure!r}", way_out=f"available: {', '.join(list_failure_names())}"
            )
        return failure.design(self.describe_layout(), self.plan.rate)

    def schedule(self, nodes: Sequence[str], **known: Any) -> Any:
        """Return the driver of the plan's faults for these nodes. Raise UsageError for an impossible fault.

        Keyword arguments are fields of `ScheduleCluster`. They hold what is known about the running cluster, such as its fault mechanisms.
        """
        plan = self.plan
        request = ScheduleRequest(
            self.failover_s,
            plan.time_limit,
            plan.interval,
            plan.seed,
            plan.nemesis,
            plan.schedule,
            own=plan.own_faults,
            allowed=plan.allowed_faults,
            chosen=plan.chosen_faults,
            excluded=plan.excluded_faults,
            tried_places=plan.tried_places,
            round_limit_s=plan.round_limit if plan.is_measured_in_episodes and not has_fixed_load(self.target) else 0.0,
            finite_limit_s=plan.round_limit if plan.may_end_with_schedule and not has_fixed_load(self.target) else 0.0,
        )
        if plan.failure and plan.has_only_default_faults:
            design = self.design_failure()
            request = request._replace(episode={"name": plan.failure, "says": design.says, "line": design.lines})
        elif not plan.schedule and isinstance(self.target, MessageTarget):
            lines, nemesis = self.target.draw_faults(plan, nodes)  # the target samples some faults itself, and leaves the rest
            request = request._replace(lines=lines, nemesis=nemesis)
        if (topology := plan.admission.topology) is not None:
            known = {"members": topology.members, "data_nodes": topology.data_nodes, "has_controllers": topology.has_controllers, **known}
        known.setdefault("elections", self.has_elections(topology.data_nodes if topology is not None else len(nodes)))
        if plan.has_only_default_faults and not plan.admission.fails_over:
            known["elections"] = False  # each episode would wait in vain for a new primary
        known |= {"hooks": list_hooks(self.target), "unpromised": find_reservations(plan, self.target)}
        if known.get("mechanisms") is not None:
            known["mechanisms"] = fit_mechanisms(known["mechanisms"], plan, self.target)
        if known.get("mechanisms") is not None or topology is not None:  # a random mix leaves out what the system need not survive
            known["unpromised"] |= {**self.unsuitable, **self.unpromised}
        if not plan.schedule and not self.is_row_on_copy and (why := get_limitations(self.target).manual_restart):
            known["unpromised"] |= {"stop": why}
        if not plan.attach:  # a search chooses its episodes before any node exists
            known.setdefault("has_controllers", expects_controllers(self.target, nodes))
        if not plan.attach or plan.compose_files:  # a system that somebody needs must not lack a node until its next snapshot
            known["transfers_snapshots"] = transfers_snapshots(self.target)
        known["is_borrowed"] = plan.is_borrowed
        known["untraced"] = explain_untraced(plan, self.target, self.cluster)
        known["seeks_places"] = not explain_default_without_places(plan)
        known.setdefault("hazards", self.hazards)
        return find("schedules", "driver")(request, ScheduleCluster(nodes, is_copy=bool(plan.compose_files), **known))

    def list_possible_schedules(self) -> list[Any]:
        """Return a driver for each form that the schedule may take. Only the running cluster decides between episodes and `otherwise`."""
        # If the run's process has yet to inspect the system, it may find that nothing needs to be withheld.
        hazards = self.hazards if self.plan.admission.inspected else Hazards()
        return [self.schedule(self.nodes, elections=elections, hazards=hazards) for elections in sorted({False, self.target.elections})]

    def client(self, access: Access) -> Any:
        """Create an unopened client of the target, with the methods that the workload calls."""
        access = access._replace(workload_options=self.options)
        return client_of(self.load_target.client(access), self.workload.needs(self.options))

    def make_workload(self, nodes: Sequence[str], run_id: str) -> Workload:
        """Create the workload for the nodes that serve clients."""
        shard_keys = [shard.key for shard in list_shards(self.load_target)]
        promise = get_promise(self.load_target, self.workload, self.options)
        may_remove = may_add_removes(self.plan, self.load_target)
        workload = create_workload(nodes, self.plan, self.workload, self.options, run_id, shard_keys, promise, may_remove)
        if accepts_loss(self.plan) and not any(issubclass(find("checkers", spec.name), CountsLosses) for spec in workload.judges()):
            raise UsageError(f"the workload {workload.name} cannot count lost writes, so no loss can be accepted", way_out=WORKLOAD_HINT)
        return workload


def add_plan_hazards(plan: Plan, hazards: Hazards) -> Hazards:
    """Return a running system's hazards with the plan's consent, and with those of the proxy or application that its load passes."""
    hazards = hazards.require_consent(plan.admission.allow_faults)
    return hazards.add_entry_point() if plan.via or has_database(plan) else hazards


def set_up(plan: Plan, sweep: SweepSettings | None = None) -> Setup:
    """Resolve the plan. The result has a new plan, which states what the given one left open.

    Raise UsageError for names that do not exist, do not fit together, or do not work on this cluster.
    """
    target = make_target(plan)
    plan, workload = settle_workload(plan, target)
    if not plan.attach and not plan.crash and sweep is None:  # a sweep also crashes what the first write creates
        target.run_facts = target.run_facts._replace(workload_name=workload.name)
    target.run_facts = target.run_facts._replace(is_on_copy=bool(plan.compose_files))
    if isinstance(target, FileTarget):
        target.accept_run(workload.name, bool(plan.via))
    if plan.consistency in ("", workload.model):  # the checkers of weaker models may not take the operations that these options add
        plan = replace(plan, workload_options={**choose_default_options(plan, target, workload, sweep), **plan.workload_options})
    plan, sql_options = _draw_sql(settle_load_style(plan), target)
    if should_add_appends(plan, target):
        plan = replace(plan, workload_options={**plan.workload_options, "appends": True})
    implied_options = {**sql_options, **imply_set_options(plan, sweep is not None), **imply_row_options(plan, target)}
    options = read_options(workload.options, {**implied_options, **plan.workload_options}, f"workload {workload.name}")
    target.planned_load = PlannedLoad(workload.name, options, workload.list_planned_keys(options), plan.admission.replicas)
    check_fit(target, workload, options)
    list_invariants(target)  # a mistake in them is reported before any node starts
    nodes = [] if plan.attach else target.node_names(plan.nodes)
    plan = replace(plan, nodes=len(nodes) or plan.nodes)  # a target without peers has one node
    if plan.cluster == "local" and nodes and (recipe := target.recipe()) is not None and recipe.image:
        plan = replace(plan, cluster="docker")  # an image runs nowhere else
    setup = Setup(plan, target, workload, options, load_cluster_class(plan.cluster), nodes)
    if has_database(plan):
        setup = setup._replace(target=make_database(plan), application=target)
        setup.target.planned_load = PlannedLoad("set", {}, [PROBE_KEY])  # the probe writes to it directly
    setup = setup.revise(promised=setup.get_promised_model())  # recomputed: the plan may come from a run with other options
    _check_steps(setup)
    effects = _resolve_crash_effects(setup, sweep) if plan.crash or sweep else check_faults(setup)
    _check_cluster(setup)
    return setup._replace(effects=effects, sweep=sweep)


def settle_workload(plan: Plan, target: Target) -> tuple[Plan, type[Workload]]:
    """Return the plan with the name of the workload that it runs, and that workload. Raise UsageError if there is none."""
    plan = replace(plan, workload=plan.workload or choose_loss_workload(plan, list_workloads(target)))
    workload = load_workload_class(plan, target)
    return replace(plan, workload=plan.workload or workload.name), workload


def choose_default_options(plan: Plan, target: Target, workload: type[Workload], sweep: SweepSettings | None) -> Mapping[str, Any]:
    """Return the target's options for the workload. Without any, `register` uses a `cas` that the user's own client has."""
    if workload.name in target.workload_options:
        return target.workload_options[workload.name]
    if workload.name != "register" or plan.workload_options:
        return {}
    if sweep or plan.crash:  # a stored crash names a call of its sweep's load, so that load must stay the same
        return {}
    if not _has_own_cas(target.client_class()):
        return {}
    if get_promised_model(target, workload, {"cas": True}) not in ("", workload.model):  # a weaker model's checker takes no cas
        return {}
    fewest_nodes = 1 if plan.attach or plan.via else len(target.node_names(plan.nodes))
    if plan.threads(fewest_nodes) == 1:  # cas=true demands a race
        return {}
    return {"cas": True}


def _has_own_cas(client: type) -> bool:
    """Return whether the client has a compare-and-set that is not built in. A built-in target says whether its system promises one."""
    cas = getattr(client, own_name(client, CasRegister, "cas"), None)
    if not callable(cas) or str(getattr(cas, "__module__", "")).startswith("splitbrain."):
        return False
    try:
        inspect.signature(cas).bind("self", "key", "old", "new", ext=None)
    except (TypeError, ValueError):  # it only has that name, perhaps from a library's base class
        return False
    return True


def _draw_sql(plan: Plan, target: Target) -> tuple[Plan, Mapping[str, Any]]:
    """Return the plan with the run's SQL variants, so that a replay has the same ones, and the workload options that they imply."""
    if SQL not in plan.target_options or not isinstance(target, HasVariedSql):
        return plan, {}
    option, workload_options = target.draw_sql(plan.seed, plan.workload)
    target.opt = {**target.opt, SQL: option}
    others = {name: value for name, value in plan.target_options.items() if name != SQL}
    return replace(plan, target_options={**others, SQL: option} if option else others), workload_options


def _check_steps(setup: Setup) -> None:
    """Raise UsageError if the plan's steps are invalid or the target's client cannot execute steps."""
    plan, target = setup.plan, setup.target
    if not plan.steps:
        return
    if missing_methods := missing(target.client_class(), Directed):
        raise UsageError(f"{target.name}'s client has no {missing_methods[0]}, so it cannot replay steps", way_out="splitbrain spec replay")
    read_steps(plan.steps, node_names(plan.nodes))


def check_faults(setup: Setup) -> frozenset[str]:
    """Return the effects that the requested faults need. Raise UsageError for an impossible nemesis or schedule.

    The names of attached nodes are not known yet, so any name is accepted.
    """
    plan = setup.plan
    for name in plan.nemesis:
        if name in ("default", "all"):  # the default mix
            continue
        if name == defaults.ASSESS:
            raise UsageError("an assessment is made only by a single `splitbrain run`", way_out="use --nemesis default")
        if not is_registered("faults", name) and not name.partition(":")[0].endswith(".py"):
            raise UsageError(f"unknown nemesis {name!r}", way_out=f"available: default, {', '.join(list_registered('faults'))}")
        find("faults", name)
    if plan.is_borrowed and not plan.schedule and not isinstance(setup.load_target, FileTarget):
        return frozenset()
    if not plan.attach:
        return _check_schedule(setup, setup.schedule(setup.nodes))
    for driver in setup.list_possible_schedules():
        _check_schedule(setup, driver)
    return frozenset()


def _check_schedule(setup: Setup, driver: Any) -> frozenset[str]:
    """Return the effects that a schedule needs. Raise UsageError if the target or the cluster cannot have its faults."""
    plan = setup.plan
    if plan.schedule:
        _check_primary(setup.target, driver.primary_need)
        check_snapshot_condition(setup.target, driver.facts())
    for name in driver.asked:
        if name not in driver.loose and (why := setup.unpromised.get(driver.faults[name].effect)):
            other = "pause" if "process" in setup.target.unpromised() else "kill"
            raise UsageError(f"{setup.target.name} cannot be tested with the fault {name}: {why}", way_out=f"use --nemesis {other}")
    effects: frozenset[str] = driver.effects
    if OPTIONAL_POINT_EFFECT in effects:
        return effects
    has_own_points = any(line.point and not line.loose for line in driver.lines)
    if has_own_points and POINT_EFFECT not in effects:
        raise UsageError(f"the schedule's crash points need traced nodes: {driver.untraced}", way_out="--nemesis default runs without them")
    if POINT_EFFECT in effects:
        check_points_supported(plan, setup.cluster)
    if POINT_EFFECT in effects and plan.compose_files:
        _check_traced_copy(plan, driver)
    return effects


def _check_traced_copy(plan: Plan, driver: Any) -> None:
    """Raise UsageError if a copy cannot be traced in this run."""
    if driver.effects & {"version", "membership", "recreation"}:
        raise UsageError("a copy's nodes cannot be replaced while their system calls are traced", way_out="make two runs")
    # Tracing begins with a restart of all servers.
    if why := plan.admission.unsuitable.get("kill"):
        raise UsageError(f"the system calls of this copy cannot be traced, since that takes a restart: {why}", way_out="use disk_eio")


def _check_primary(target: Target, need: str) -> None:
    """Raise UsageError if a line of the schedule needs a primary that the target cannot name. `need` describes that line."""
    if not need or (no_primary := explain_no_primary(target)) is None:
        return
    other_schedule = 'use a schedule with fixed times whose `target` is "one" or a node\'s name'
    hint = f"{no_primary.hint}, or {other_schedule}" if no_primary.hint else other_schedule
    raise UsageError(f"{need}, but {no_primary.reason}", way_out=hint)


def _resolve_crash_effects(setup: Setup, sweep: SweepSettings | None) -> frozenset[str]:
    """Return the effects that a sweep of crash points, or the plan's one crash, needs. Raise UsageError if it cannot be run."""
    plan = setup.plan
    if plan.nemesis or plan.schedule or plan.steps:
        raise UsageError("a run that repeats a crash of a sweep can have no other faults", way_out="leave out --nemesis and --schedule")
    if plan.compose_files:
        raise UsageError("the crashes of a sweep do not work on a copy", way_out='place a fault in a schedule: when = "before fsync *"')
    check_points_supported(plan, setup.cluster)
    faults = sweep.needs if sweep else read_crash(plan.crash).needs
    if why := next(filter(None, (explain_unpromised(fault, setup.target) for fault in faults)), ""):
        raise UsageError(f"{setup.target.name} cannot be tested with this crash: {why}", way_out="repeat it with its own options")
    return list_crash_effects(faults)


def check_points_supported(plan: Plan, cluster: type[Cluster]) -> None:
    """Raise UsageError unless the system calls of the plan's nodes can be traced, which crash points need."""
    if plan.is_borrowed:
        raise UsageError(
            "crash points need nodes that the run starts: a running system could never remove their seccomp filter, and would break",
            way_out='let the run start the nodes, or place the faults by time: at = "5s"',
        )
    if not cluster.traces_calls:
        raise UsageError(f"the {plan.cluster} cluster cannot trace system calls, which crash points need", way_out="--cluster local")
    if plan.keep and not cluster.holds:
        raise UsageError("containers whose system calls are traced end with the run, so they cannot be kept", way_out="omit --keep")


def _check_cluster(setup: Setup) -> None:
    """Raise UsageError if the cluster cannot run the plan."""
    plan, target = setup.plan, setup.target
    if target.recipe() is None and not plan.attach:
        way_out = "attach to a running cluster: --compose PROJECT, --context NAME --namespace NAME, --label k=v or --containers a,b,c"
        raise UsageError(f"target {target.name} does not define how to start its nodes", way_out=way_out)
    if plan.via and setup.load_target.routes_to_leaders:
        raise UsageError(f"the clients of {target.name} connect to each leader themselves, not through a proxy", way_out="omit --via")
    if bool(plan.urls) != (plan.cluster == URL_CLUSTER):
        raise UsageError(f"--cluster {plan.cluster} does not fit: a URL selects its own cluster", way_out="omit --cluster")
    hosts_copy = bool(plan.compose_files) and setup.cluster.copy_host is not None
    if plan.attach and not plan.urls and not hosts_copy and plan.cluster != plan.attached_cluster:
        message = f"--cluster {plan.cluster} has no {'pods' if plan.namespace else 'containers'} to attach to"
        raise UsageError(message, way_out=f"omit --cluster, or use --cluster {plan.attached_cluster}")
    if not plan.attach and plan.nodes < target.min_nodes:
        spread = f": {target.spread}" if target.spread else ""
        raise UsageError(f"{target.name} needs {target.min_nodes} nodes, not {plan.nodes}{spread}", way_out=f"--nodes {target.min_nodes}")
    if isinstance(target, MessageTarget) and plan.cluster != "local":
        raise UsageError(f"nodes of {target.name} have no sockets, so they run only on the local cluster", way_out="--cluster local")
    if plan.keep and not setup.cluster.keeps:
        message = f"nodes of the {plan.cluster} cluster exit with the run, so they cannot be kept"
        raise UsageError(message, way_out="--keep with --cluster docker")
