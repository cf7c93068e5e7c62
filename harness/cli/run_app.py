"""Declares the commands that prepare and execute a single run: demo, run, prepare and client-check."""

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
)
from splitbrain.harness.cli.repeated_options import COMMAND, RunCommand
from splitbrain.harness.cli.shared_options import (
    ADVANCED,
    ATTACH,
    BY_URL,
    CHECKING,
    COPY,
    FAULTS,
    LOAD,
    OUTPUT,
    RECORDING,
    AgentImage,
    AgentNamespace,
    AllowCode,
    AllowFaults,
    CheckMemory,
    CheckTimeout,
    Consistency,
    Details,
    Json,
    Junit,
    Offline,
    Quiet,
    Rate,
    Seed,
    Store,
    TargetOptions,
    Urls,
    Via,
    Workload,
    WorkloadOptions,
    Yes,
    find_explicit_options,
    flag,
    seconds,
    value,
)
from splitbrain.harness.core.settings import defaults

app = typer.Typer()


@app.command(cls=Command)
def demo(
    store: Store = defaults.STORE,
    quiet: Annotated[bool, flag("--quiet", "Do not show the live view.")] = False,
    seed: Annotated[int, value("N", "Random seed of the faults.")] = 7,
) -> int:
    """Watch Splitbrain catch a store that loses writes.

    Tests a broken three-node store and then its fixed version, under the same faults. Takes about a minute.

    Exit codes: 0 if the verdicts are INVALID and then VALID.

    Examples:
        splitbrain demo
    """
    from splitbrain.harness.cli.commands.demo_command import demo_command

    return demo_command(store, quiet, seed)


RunTarget = Annotated[
    str,
    typer.Argument(
        help="A Compose file or its folder (default: this one), a name from `splitbrain list targets`, a URL, FILE.py[:Class], a system "
        "file or plan, or a run."
    ),
]
Nemesis = Annotated[
    list[str],
    value("FAULTS", "Rows of the assessment (assess, or assess,reboot), combined faults (default), or random ones (partition,kill)."),
]
Schedule = Annotated[
    str,
    value("NAME|FILE", "Nemesis schedule; see `splitbrain list schedules`.", group=FAULTS),
]
FinalWait = Annotated[float, seconds("Maximum wait for late data; if given, used in full while nodes differ.", group=LOAD)]
MaxTraffic = Annotated[float, value("MB", "End the load after this much traffic of the clients.", group=BY_URL)]
TIME_LIMIT_HELP = f"Duration of the faults (default: {defaults.TIME_LIMIT:g}; episodes, schedules, apps: until done). Omits the assessment."
RUN_HELP = """Test what each failure costs a system, and how to fix it.

Beside a Compose file, plain `run` plays an assessment on a disposable copy: a stop, a kill, a partition, a full disk, a power cut and
other failures, one at a time. It prints a table with the downtime and the lost writes of each, writes fixes to fix.yaml, and tries them.

Exit codes: 0 valid, 1 invalid, 2 unknown.

Examples:
    splitbrain run                                 # a copy of compose.yaml
    splitbrain run --max-outage 30s --max-loss 1s  # with your objectives
    splitbrain run --nemesis assess,power-cut      # only this failure
    splitbrain run --compose shop                  # the running project shop
"""


@app.command(cls=RunCommand, help=RUN_HELP)
@expand_groups
def run(
    *,
    invocation: typer.Context,
    target: RunTarget = "",
    urls: Urls = None,
    workload: Workload = "",
    nemesis: Nemesis = [],
    time_limit: Annotated[float, seconds(TIME_LIMIT_HELP)] = defaults.TIME_LIMIT,
    nodes: Annotated[int, value("N", f"Number of nodes (default: {defaults.NODES}, or one per SSH host).")] = defaults.NODES,
    cluster: Annotated[str, value("KIND", "Where the nodes run: local, docker or ssh.")] = defaults.CLUSTER,
    option: TargetOptions = [],
    seed: Seed = 0,
    store: Store = defaults.STORE,
    rate: Rate = defaults.RATE,
    concurrency: Annotated[str, value("N", "Number of clients; 2n means two per node.", group=LOAD)] = defaults.CONCURRENCY,
    op_timeout: Annotated[float, seconds("Timeout of one operation.", group=LOAD)] = defaults.OP_TIMEOUT,
    healthy: Annotated[float, seconds("Duration of the load before the first fault.", group=LOAD)] = defaults.HEALTHY,
    final_wait: FinalWait = defaults.FINAL_WAIT,
    workload_option: WorkloadOptions = [],
    client: Annotated[str, value("PROGRAM", "Your own client, in any language, with its arguments; use -o port=PORT.", group=LOAD)] = "",
    schedule: Schedule = "",
    interval: Annotated[float, seconds("Mean time between faults of one kind.", group=FAULTS)] = defaults.INTERVAL,
    require_faults: Annotated[bool, flag("--require-faults", "Report UNKNOWN if a fault cannot be injected here.", FAULTS)] = False,
    jobs: Annotated[int | None, value("N", "Number of rows to play at once (default: as many as the load allows).", group=FAULTS)] = None,
    trial: Annotated[str, value("NAME", "Run only this trial or scenario of a file, or this finding of a recording.", group=FAULTS)] = "",
    exhaustive: Annotated[bool, flag("--exhaustive", "With an application: also try the faults that are equivalent.", FAULTS)] = False,
    consistency: Consistency = "",
    limits: LimitOptions,
    stop_on_anomaly: Annotated[bool, flag("--stop-on-anomaly", "Stop the load at the first violation; heal and check.", CHECKING)] = False,
    repeat: Annotated[int, value("N", "Repeat a stored invalid run N times, and say whether its anomaly is fixed.", group=CHECKING)] = 0,
    isolation_table: Annotated[bool, flag("--isolation-table", "Instead, list the anomalies at each SQL level.", CHECKING)] = False,
    timeout: CheckTimeout = defaults.CHECK_TIMEOUT,
    memory: CheckMemory = defaults.CHECK_MEMORY_MB,
    project: ProjectOptions,
    apply: Annotated[str, value("FILE", "Rehearse this override: apply it under load, and assess the changed project.", group=COPY)] = "",
    selection: ContainerOptions,
    via: Via = "",
    keep_data: Annotated[bool, flag("--keep-data", "Do not delete the test data afterwards.", ATTACH)] = False,
    allow_faults: AllowFaults = [],
    yes_outside: Annotated[bool, flag("--yes-outside", "Accept that a running application may send real mail or calls.", ATTACH)] = False,
    record: Annotated[bool, flag("--record", "Record your requests until you press Enter, instead of a command's.", RECORDING)] = False,
    accept: Annotated[str, value("FILE", "TOML file with the accepted findings of an assessment or a recording.", group=CHECKING)] = "",
    scope: Annotated[str, value("NAME", "What to try: likely-races, races or all.", group=RECORDING)] = "all",
    shard: Annotated[str, value("I/N", "Try only the I-th of N parts, as one of N jobs in CI.", group=RECORDING)] = "",
    restore: Annotated[list[str], value("MOUNT", "Also overwrite this bind mount or external volume.", group=RECORDING)] = [],
    allow: Annotated[list[str], value("HOST", "Let a running application reach this host outside the project.", group=RECORDING)] = [],
    pods: NamespaceOptions,
    agent_image: AgentImage = "",
    agent_namespace: AgentNamespace = "",
    yes: Yes = False,
    max_connections: Annotated[int, value("N", "Maximum number of connections of the clients.", group=BY_URL)] = defaults.MAX_CONNECTIONS,
    max_traffic: MaxTraffic = defaults.MAX_TRAFFIC_MB,
    ssh: SshOptions,
    quiet: Quiet = False,
    details: Details = False,
    json: Json = False,
    junit: Junit = None,
    no_html: Annotated[bool, flag("--no-html", "Skip report.html; `splitbrain open` writes it later.", OUTPUT)] = False,
    keep: Annotated[bool, flag("--keep", "Leave the healed cluster running (a local one until Ctrl-C).", ADVANCED)] = False,
    offline: Offline = False,
    allow_commands: Annotated[bool, flag("--allow-commands", "Execute the commands in a replayed schedule.", ADVANCED)] = False,
    allow_code: AllowCode = False,
) -> int:
    """Test a system under faults. RUN_HELP is its help page."""
    return _start_run(invocation, collect_options(locals()))


def _start_run(invocation: typer.Context, given: dict[str, object]) -> int:
    from splitbrain.harness.cli.commands.run_command import run_command
    from splitbrain.harness.run.preparation.project_selection import select_project

    options, explicit = select_project({**given, "command": invocation.meta.get(COMMAND)}, find_explicit_options(invocation, given))
    return run_command(options, explicit)


@app.command(cls=Command)
def prepare(
    target: Annotated[str, typer.Argument(help="Target name or FILE.py[:Class].")] = "",
    cluster: Annotated[str, value("KIND", "Cluster to prepare for: local, docker or ssh.")] = defaults.CLUSTER,
    option: TargetOptions = [],
    kernels: Annotated[bool, flag("--kernels", "Compile the checkers now instead of on first use.")] = False,
    measure: Annotated[bool, flag("--measure", "Isolate the primary a few times to measure the failover time T for later runs.")] = False,
) -> int:
    """Download and build a target in advance.

    Afterwards `splitbrain run --offline` works without a network.

    Examples:
        splitbrain prepare etcd
        splitbrain prepare --kernels
    """
    from splitbrain.harness.cli.commands.prepare_command import prepare_command

    return prepare_command(target, cluster, option, kernels, measure)


@app.command("client-check", cls=Command)
def client_check(
    program: Annotated[str, typer.Argument(help="Your client program, or the system file that names it.")],
    address: Annotated[str, typer.Argument(help="Address of a running node: HOST:PORT.")],
    option: TargetOptions = [],
    yes: Yes = False,
) -> int:
    """Verify that your client program follows the protocol.

    Sends test requests through your program to a running node, and checks each reply.
    The data that they write stays, so it asks first.

    Exit codes: 0 if every check passes.

    Examples:
        splitbrain client-check ./my-client 127.0.0.1:6379
        splitbrain client-check mydb.toml 127.0.0.1:9001 -o reads=local
    """
    from splitbrain.harness.cli.commands.client_check_command import client_check_command

    return client_check_command(program, address, option, yes)
