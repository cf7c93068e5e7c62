"""Matches containers with the registered targets that detect them.

`splitbrain look` and a run without a target must find the same systems, and a run with a target must tell its nodes from, say, a web
server. A target's `recognise` method takes the recorded facts about one container and returns an `Instance`, which describes the part of
the system that runs there. No container is contacted here.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

import msgspec

from splitbrain.harness.clusters.survey.connections import select_used, shows_connections
from splitbrain.harness.clusters.survey.logins import adopt_logins
from splitbrain.harness.core.decisions.target_loading import list_usable_targets, load_target_class, register_option_secrets
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target, get_declared_options
from splitbrain.harness.core.util.launchers import INIT_PROGRAMS
from splitbrain.harness.core.util.proxies import DATABASE_PROXIES


class DetectedSystem(NamedTuple):
    """A system in a project: its target's registered name, node -> instance, and the other systems that it needs for failover."""

    target: str
    instances: Mapping[str, Instance]
    helpers: tuple[DetectedSystem, ...] = ()

    @property
    def title(self) -> str:
        """The system's usual name."""
        return next(instance for instance in self.instances.values() if instance.serves).system


def can_detect(target: type[Target] | Target) -> bool:
    """Return True if the target overrides `recognise`."""
    cls = target if isinstance(target, type) else type(target)
    return cls.recognise.__func__ is not Target.recognise.__func__  # type: ignore[attr-defined]


def detect_instances(target: type[Target] | Target, containers: Mapping[str, Container]) -> dict[str, Instance]:
    """Return node -> the target's instance there, or {} if none serves clients, since helpers alone are not a system."""
    detected = {node: _recognise_with_sidecars(target, container) for node, container in containers.items()}
    instances = {node: instance for node, instance in detected.items() if instance is not None}
    if not any(instance.serves for instance in instances.values()):
        return {}
    shared = [node for node, instance in instances.items() if instance.is_shared]
    users = [node for node, instance in instances.items() if instance.helpers]
    used = _select_helpers(users, shared, containers) if users and shared else []
    return {node: instance for node, instance in instances.items() if node in used or node not in shared}


def _recognise_with_sidecars(target: type[Target] | Target, container: Container) -> Instance | None:
    """Return the container's instance, with the ports and options of helpers in its pod, such as a Sentinel beside a Redis server."""
    instance = target.recognise(container)
    for helper in map(target.recognise, container.sidecars):
        if instance is not None and helper is not None and not helper.serves:
            ports, options = {**helper.ports, **instance.ports}, {**helper.options, **instance.options}
            instance = msgspec.structs.replace(instance, ports=ports, options=options, logins=(*instance.logins, *helper.logins))
    return instance


def assign_instances(target: Target, nodes: Sequence[Node], containers: Mapping[str, Container]) -> tuple[list[Node], dict[str, str]]:
    """Let the target detect its instances among the containers, and set the target options that follow from them.

    Return the nodes with their instances, and node -> why it is not one of the target's. If the target detects none, return the nodes
    unchanged and {}; the client port then decides.
    """
    instances = detect_instances(target, containers)
    if not instances:
        return list(nodes), {}
    adopt_instance_options(target, instances)
    by_name = {name: instance_for_node(instance, containers[name]) for name, instance in instances.items()}
    others = {name: describe_undetected(container) for name, container in containers.items() if name not in instances}
    return [msgspec.structs.replace(each, instance=by_name.get(each.name)) for each in nodes], others


def detect_systems(containers: Mapping[str, Container], own: str = "") -> list[DetectedSystem]:
    """Return all systems among these containers. A system that another one uses as a helper becomes part of that one.

    `own` is a target to try in addition to the registered ones, such as a user's file.
    """
    instances_by_target: dict[str, Mapping[str, Instance]] = {}
    for name in dict.fromkeys([own] * bool(own) + list_usable_targets()):
        target = load_target_class(name)
        if can_detect(target) and (instances := detect_instances(target, containers)):
            instances_by_target[name] = instances
    instances_by_target = _resolve_overlaps(instances_by_target, own)
    # Fold each helper system into the system that needs it. Its containers become nodes that serve no clients.
    helper_systems: dict[str, list[DetectedSystem]] = {name: [] for name in instances_by_target}
    for name, own_instances in list(instances_by_target.items()):
        helpers = {helper for instance in own_instances.values() for helper in instance.helpers}
        for helper in sorted(helpers & instances_by_target.keys() - {name}):
            candidates = instances_by_target[helper]
            users = [node for node, instance in own_instances.items() if helper in instance.helpers]
            used = {node: candidates[node] for node in _select_helpers(users, candidates, containers)}
            if not used:
                continue
            helper_systems[name].append(DetectedSystem(helper, used))
            # A container that runs both stays a server.
            added = {node: _as_helper(each) for node, each in used.items() if node not in own_instances}
            instances_by_target[name] = {**instances_by_target[name], **added}
            instances_by_target[helper] = {node: each for node, each in candidates.items() if node not in used}
    return [
        DetectedSystem(name, instances, tuple(helper_systems[name]))
        for name, instances in instances_by_target.items()
        if any(instance.serves for instance in instances.values())
    ]


def _select_helpers(users: Collection[str], candidates: Collection[str], containers: Mapping[str, Container]) -> list[str]:
    """Return the candidates that the users depend on. Where connections are not visible, that may be any of them."""
    if all(shows_connections(containers[node]) for node in (*users, *candidates)):
        return select_used(users, candidates, containers)
    return list(candidates)


def _resolve_overlaps(found: Mapping[str, Mapping[str, Instance]], own: str) -> dict[str, Mapping[str, Instance]]:
    """Give a container that two targets detect to the one that is named like its system: `mariadb` also detects MySQL.

    The target `own` keeps all its containers.
    """
    kept: dict[str, Mapping[str, Instance]] = {}
    for name, instances in found.items():
        remaining = {
            node: instance
            for node, instance in instances.items()
            if instance.is_shared or name in (own, instance.system.lower()) or node not in found.get(instance.system.lower(), {})
        }
        if any(instance.serves for instance in remaining.values()):
            kept[name] = remaining
    return kept


def find_system(target: str, containers: Mapping[str, Container]) -> DetectedSystem | None:
    """Return one target's system: the containers that it detects, or else those that listen on its ports, as in a run."""
    cls = load_target_class(target)
    systems = detect_systems(containers, target)
    is_helper = any(helper.target == target for each in systems for helper in each.helpers)  # a run would take those containers too
    if not is_helper and (system := next((each for each in systems if each.target == target), None)):
        return system
    instances = detect_instances(cls, containers) or find_listening(cls, containers)
    return DetectedSystem(target, instances) if instances else None


def find_listening(target: type[Target], containers: Mapping[str, Container]) -> dict[str, Instance]:
    """Return instances for the containers that listen on one of the target's ports; this is for targets that detect none."""
    ports = {*target.ports.values()}
    return {name: Instance(target.name) for name, each in containers.items() if not ports or ports & {*each.ports}}


def _as_helper(instance: Instance) -> Instance:
    """Return the instance as a part of another system: a node without clients."""
    return Instance(instance.system, f"{instance.system}, for failovers", serves=False, version=instance.version, ports=instance.ports)


def adopt_instance_options(target: Target, instances: Mapping[str, Instance]) -> None:
    """Set the target's options that follow from the instances, including credentials. The user's options take precedence.

    Raise UsageError for an option that the target does not declare.
    """
    declared, options = get_declared_options(type(target)), dict(target.opt)
    given = {name: value for name, value in options.items() if name in declared and value != declared[name].default}
    for instance in instances.values():
        for name, value in instance.options.items():
            if name not in declared:
                problem = f"{target.name} detected a value for the option {name!r}, which it does not declare"
                raise UsageError(problem, way_out=f'declare it: options = {{"{name}": sb.Option("", "...", secret=True)}}')
            if options.get(name) == declared[name].default:
                options[name] = value
    target.opt = options
    adopt_logins(target, instances, given)
    register_option_secrets(type(target), target.opt)


def instance_for_node(instance: Instance, container: Container) -> Instance:
    """Return the instance as it is stored on a node: with its addresses and names, and without what may be secret."""
    addresses, host_names = tuple(filter(None, container.networks.values())), instance.host_names or container.host_names
    public = msgspec.structs.replace(instance, options={}, logins=())
    return msgspec.structs.replace(
        public, addresses=addresses, host_names=host_names, logs=container.logs, memory_limit=container.memory_limit
    )


def select_instance_nodes(nodes: Sequence[Node], instances: Mapping[str, Instance], containers: Mapping[str, Container]) -> list[Node]:
    """Return the nodes that have an instance, each with it."""
    by_name = {name: instance_for_node(instance, containers[name]) for name, instance in instances.items()}
    return [msgspec.structs.replace(node, instance=by_name[node.name]) for node in nodes if node.name in by_name]


def find_proxy_program(container: Container) -> str:
    """Return the database proxy that runs in the container, or "". It need not be the first process, which may be an init or a shell."""
    return next((program for program in _list_programs(container) if program in DATABASE_PROXIES), "")


def _list_programs(container: Container) -> list[str]:
    return [argv[0].rpartition("/")[2].rstrip(":") for argv in container.processes if argv]


def describe_undetected(container: Container) -> str:
    """Describe what runs in a container that no target detects."""
    program = next((each for each in _list_programs(container) if each not in INIT_PROGRAMS), "")
    listens = f", listening on {', '.join(map(str, container.ports))}" if container.ports else ""
    if proxy := find_proxy_program(container):
        return f"is a proxy, {proxy}{listens}: the run's clients bypass it unless --via names it"
    return f"runs {program or 'no visible program'}{listens}"
