"""Declares the commands that inspect or change machines and running clusters: look, fault, diff, heal and doctor."""

# ruff: noqa: B006
from __future__ import annotations

from typing import Annotated

import typer

from splitbrain.harness.cli.command_classes import Command
from splitbrain.harness.cli.option_groups import (
    ContainerOptions,
    LimitOptions,
    NamespaceOptions,
    ProjectOptions,
    SshOptions,
    collect_options,
    expand_groups,
    merge_groups,
)
from splitbrain.harness.cli.repeated_options import RepeatWarningCommand
from splitbrain.harness.cli.shared_options import (
    OUTPUT,
    PODS,
    AgentImage,
    AgentNamespace,
    Compose,
    Json,
    Offline,
    Quiet,
    Store,
    TargetOptions,
    Urls,
    Yes,
    find_explicit_options,
    flag,
    seconds,
    value,
)
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.compose_option import read_project_name

app = typer.Typer()

SSH_LOGIN_OPTIONS = ("ssh_user", "ssh_key", "ssh_jump", "ssh_password", "ssh_accept_new")

SUGGESTED_TIME_LIMIT_S = 60.0  # for the commands of `look` that name their faults


@app.command("look", cls=RepeatWarningCommand)
@expand_groups
def look_(
    *,
    invocation: typer.Context,
    target: Annotated[
        str,
        typer.Argument(help="A Compose file or its folder (default: this one), a URL, or the only target to detect: a name or FILE.py."),
    ] = "",
    urls: Urls = None,
    option: TargetOptions = [],
    time_limit: Annotated[float | None, seconds("Suggest runs of this duration instead of the assessment.")] = None,
    write: Annotated[str, value("FILE", "Draft scenarios for an application (FILE.toml), or a target (FILE.py).")] = "",
    openapi: Annotated[str, value("PATH", "For --write: the OpenAPI document, as a path of the application or a JSON file.")] = "",
    limits: LimitOptions,
    project: ProjectOptions,
    selection: ContainerOptions,
    pods: NamespaceOptions,
    ssh: SshOptions,
    details: Annotated[bool, flag("--details", "Also list the workloads, episodes and faults that suit each system.", OUTPUT)] = False,
    json: Json = False,
    offline: Offline = False,
) -> int:
    """Show what a run would test, and the command for it.

    Detects the databases in containers, in pods, on SSH hosts or at a URL, and the role of each node. For an application it
    shows the services and what talks to what.

    It changes nothing in a running system; servers get logins and queries, and HTTP services a few GET requests.

    For a Compose file or folder, it starts a disposable copy, and removes it again. The images that it builds or pulls for that stay
    for later runs; with --offline it builds and pulls none.

    Examples:
        splitbrain look    # a copy of the Compose project in this folder
        splitbrain look postgresql://app@db.example/shop
        splitbrain look --compose shop
        splitbrain look --context kind-dev --namespace shop
        splitbrain look --compose shop -o password=env:DB_PASSWORD
        splitbrain look --compose shop --write shop.toml
        splitbrain look --compose shop --write mydb.py
    """
    given = collect_options(locals())
    from splitbrain.harness.cli.commands.look_command import look_command
    from splitbrain.harness.cli.commands.url_commands import split_urls
    from splitbrain.harness.cli.plan_fields import apply_options
    from splitbrain.harness.core.settings.durations import check_limits
    from splitbrain.harness.run.preparation.project_files import settle_project_files
    from splitbrain.harness.run.preparation.project_selection import select_project
    from splitbrain.harness.store.plan import Plan

    given, _ = select_project(given, find_explicit_options(invocation, given), starts_targets=False)
    plan = Plan("")
    apply_options(plan, given)
    plan.target, plan.urls = split_urls(plan.target, plan.urls)
    if time_limit is None:
        plan.time_limit, plan.round_limit = SUGGESTED_TIME_LIMIT_S, defaults.ROUND_LIMIT
    check_limits(plan.limits)
    settle_project_files(plan, "look")
    return look_command(plan, json, write, openapi, details)


@app.command(cls=RepeatWarningCommand)
@expand_groups
def fault(
    *,
    kind: Annotated[str, typer.Argument(help="Fault to inject; see `splitbrain list faults`.")],
    for_: Annotated[str, value("DURATION", "Duration of the fault, such as 500ms, 30s or 2m.", "--for")] = "30s",
    nodes: Annotated[list[str], value("A,B", "Nodes to affect, by node, container or service name.")] = [],
    target: Annotated[str, value("SELECTOR", "Instead of --nodes, a selector as in schedules: one, minority, all, role:SERVICE.")] = "",
    param: Annotated[list[str], value("KEY=VALUE", "Fault parameter; repeatable. See `splitbrain list faults`.", "-p", "--param")] = [],
    seed: Annotated[int, value("N", "Random seed (default: 0, which picks a new one).")] = 0,
    compose: Compose = "",
    selection: ContainerOptions,
    pods: NamespaceOptions,
    agent_image: AgentImage = "",
    agent_namespace: AgentNamespace = "",
    ssh: SshOptions,
    quiet: Quiet = False,
    json: Json = False,
    offline: Offline = False,
    yes: Yes = False,
) -> int:
    """Inject one fault into a running cluster.

    Verifies that the fault took effect, and heals it when the time is up or on Ctrl-C.

    Exit codes: 0 injected, verified and healed; 2 otherwise.

    Examples:
        splitbrain fault partition --compose shop --target minority --for 20s
        splitbrain fault delay --compose shop -p delay=200ms
        splitbrain fault pause --context kind-dev --namespace shop --nodes etcd-0
    """
    from splitbrain.harness.cli.commands.fault_command import fault_command
    from splitbrain.harness.cli.plan_fields import apply_options
    from splitbrain.harness.store.admission import Admission
    from splitbrain.harness.store.plan import Plan

    project = read_project_name(compose)
    plan = Plan("by-hand", compose=project, seed=seed, offline=offline, agent_image=agent_image, agent_namespace=agent_namespace)
    apply_options(plan, merge_groups(selection, pods, ssh))
    plan.admission = Admission(confirmed=yes)
    return fault_command(kind, plan, for_, nodes, target, param, quiet, json)


@app.command(cls=RepeatWarningCommand)
@expand_groups
def diff(
    *,
    target: Annotated[str, typer.Argument(help="Target name or FILE.py[:Class].")],
    addresses: Annotated[
        str, typer.Argument(help="Node addresses: HOST[:PORT],... Or use --run, --compose, --label, --containers or --namespace.")
    ] = "",
    run: Annotated[str, value("RUN", "Run that is in progress or was kept with --keep: its folder, its name or `latest`.")] = "",
    prefix: Annotated[str, value("TEXT", "Compare only keys with this prefix.")] = "",
    for_: Annotated[str, value("DURATION", "Repeat until the replicas are equal, for at most this long, such as 30s.", "--for")] = "",
    watch: Annotated[bool, flag("--watch", "Repeat until the replicas are equal, without a time limit.")] = False,
    option: TargetOptions = [],
    store: Store = defaults.STORE,
    compose: Compose = "",
    selection: ContainerOptions,
    pods: NamespaceOptions,
    json: Json = False,
) -> int:
    """Compare the data of live replicas, key by key.

    Exit codes: 0 equal, 1 different, 2 a node did not respond.

    Examples:
        splitbrain diff etcd --compose shop
        splitbrain diff quorum_store --run latest --for 30s
    """
    from splitbrain.harness.cli.commands.diff_command import DiffOptions, diff_command
    from splitbrain.harness.cli.plan_fields import apply_options
    from splitbrain.harness.store.plan import Plan

    plan = Plan(target, compose=read_project_name(compose), store=store)
    apply_options(plan, merge_groups(selection, pods))
    return diff_command(plan, DiffOptions(addresses, run, option, prefix, for_, watch, json))


@app.command(cls=Command)
@expand_groups
def heal(
    *,
    invocation: typer.Context,
    urls: Annotated[
        list[str] | None, typer.Argument(metavar="RUN|URL", help="A run's id or folder, or the connection URLs of a running system.")
    ] = None,
    compose: Annotated[str, value("PATH|PROJECT", "Only the copies of this Compose file or folder, or the runs on this project.")] = "",
    store: Store = defaults.STORE,
    everyone: Annotated[bool, flag("--all", "Also end runs that are still in progress, after listing them.")] = False,
    option: TargetOptions = [],
    yes: Yes = False,
    pods: NamespaceOptions,
    agent_namespace: AgentNamespace = "",
    ssh: SshOptions,
) -> int:
    """Clean up after runs that were killed.

    Removes the faults, containers, pods, networks and processes that they left behind or, given a URL, the data that they wrote there.
    Offers to put back the data that a recording run has overwritten. Given a run, a project, a URL, a namespace or ssh hosts, it touches
    nothing else.

    Exit codes: 0 if nothing is left.

    Examples:
        splitbrain heal
        splitbrain heal 3f9a1c
        splitbrain heal --compose shop
        splitbrain heal postgresql://app@db.example/shop
        splitbrain heal --context kind-dev --namespace shop
        splitbrain heal --ssh-hosts db1,db2,db3
    """
    from splitbrain.harness.cli.commands.heal_command import heal_command
    from splitbrain.harness.cli.commands.heal_scope import select_scope
    from splitbrain.harness.core.util.hangup import ignore_hangup
    from splitbrain.harness.store.plan import Plan

    plan = Plan(
        "", context=pods.context, namespace=pods.namespace, agent_namespace=agent_namespace, urls=urls or [], ssh_hosts=ssh.ssh_hosts
    )
    plan.compose, plan.store = read_project_name(compose), store
    scope = select_scope(plan)
    # An unset variable in `--ssh-hosts "$HOSTS"` must not turn the command on this machine's runs.
    given = {"ssh_hosts": "".join(ssh.ssh_hosts).strip(", "), "namespace": pods.namespace, "compose": compose.strip()}
    for place, others in (("ssh_hosts", SSH_LOGIN_OPTIONS), ("namespace", ("context", "agent_namespace")), ("compose", ())):
        if not given[place] and find_explicit_options(invocation, dict.fromkeys([place, *others])):
            flag_name = f"--{place.replace('_', '-')}"
            raise UsageError(f"{flag_name} is missing or empty", "nothing was touched", f"give {flag_name}, or omit its related options")
    if not urls and find_explicit_options(invocation, {"store": None}):
        raise UsageError("--store only says where to find a named run", "nothing was touched", "splitbrain heal RUN --store DIR")
    if option or (urls and scope is None):
        from splitbrain.harness.cli.commands.url_commands import heal_urls

        return heal_urls(urls or [], option, ssh.ssh_hosts, everyone, yes)
    with ignore_hangup():
        return heal_command(everyone, ssh.make_settings(), plan.attach, yes, scope)


@app.command(cls=Command)
@expand_groups
def doctor(
    *,
    cluster: Annotated[str, value("KIND", "Check only this kind of cluster: local or docker.")] = "",
    pods: NamespaceOptions,
    agent_image: AgentImage = "",
    agent_namespace: AgentNamespace = "",
    service: Annotated[list[str], value("A,B", "Only these workloads or pods.", group=PODS)] = [],
    label: Annotated[list[str], value("SELECTOR", "Only the pods with these labels.", group=PODS)] = [],
    rbac: Annotated[bool, flag("--rbac", "Only print the roles that a run needs, for kubectl apply.", PODS)] = False,
    ssh: SshOptions,
) -> int:
    """Check which clusters and faults work on this machine.

    Tries each fault, and shows how to fix what is missing. With --ssh-hosts it also checks those hosts. With --namespace it checks only
    that namespace, and starts agent pods to try the faults there.

    Examples:
        splitbrain doctor
        splitbrain doctor --cluster docker
        splitbrain doctor --context kind-dev --namespace shop
    """
    from splitbrain.harness.cli.commands.doctor_command import doctor_command

    if pods.context or pods.namespace or agent_image or agent_namespace or service or label or rbac or cluster == "kubernetes":
        from splitbrain.harness.cli.commands.doctor_pods import doctor_pods
        from splitbrain.harness.store.plan import Plan

        plan = Plan(
            "",
            cluster or "kubernetes",
            context=pods.context,
            namespace=pods.namespace,
            service=service,
            label=label,
            ssh_hosts=ssh.ssh_hosts,
        )
        plan.agent_image, plan.agent_namespace = agent_image, agent_namespace
        return doctor_pods(plan, rbac)
    return doctor_command(ssh.make_settings(), cluster)
