"""Typer annotations for options that several commands share, so that `--json` or `--compose` means the same everywhere.

The defaults that a `Plan` has too are in core/settings/defaults.py; each command sets the others.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Annotated, Any

import typer

from splitbrain.harness.core.settings.durations import parse_plain_time

# Headings of the option groups in `--help`. Options without a group come first.
LOAD, FAULTS, CHECKING, OUTPUT, ADVANCED = "Load", "Faults", "Checking", "Output", "Advanced"
ATTACH, PODS, SSH, BY_URL, RECORDING = "Running containers", "Kubernetes", "SSH hosts", "Connection URLs", "Recording an application"
COPY = "Copies of a Compose file"


def value(metavar: str, description: str, *names: str, group: str | None = None, **settings: Any) -> Any:
    """Declare an option that takes a value. Without `names` it is named after its parameter."""
    return typer.Option(*names, metavar=metavar, help=description, rich_help_panel=group, **settings)


def seconds(description: str, group: str | None = None) -> Any:
    """Declare an option that takes a number of seconds, or a time with units."""
    return value("SECONDS", description, group=group, parser=_parse_time)


def _parse_time(text: str) -> float:
    with contextlib.suppress(ValueError):
        return float(text)  # each command checks its own range
    if (seconds := parse_plain_time(text)) is not None:
        return seconds
    raise typer.BadParameter(f"{text!r} is neither a number of seconds nor a time such as 90s or 2m")


def flag(name: str, description: str, group: str | None = None) -> Any:
    """Declare an option that takes no value."""
    return typer.Option(name, help=description, rich_help_panel=group)


Json = Annotated[bool, flag("--json", "Print only JSON to stdout, one object per line.", OUTPUT)]
Details = Annotated[bool, flag("--details", "Print the whole verdict, with statistics and coverage.", OUTPUT)]
Quiet = Annotated[bool, flag("--quiet", "Do not show the live view.", OUTPUT)]
Junit = Annotated[Path | None, value("FILE", "Also write the verdict as JUnit XML.", group=OUTPUT)]
Store = Annotated[str, value("DIR", "Directory of stored runs.", "--store")]
AllowCode = Annotated[bool, flag("--allow-code", "Execute code named by someone else's run (see docs/concepts/safety.md).", ADVANCED)]
Offline = Annotated[bool, flag("--offline", "Do not download or build anything; report what is missing.", ADVANCED)]
Seed = Annotated[int, value("N", "Random seed (default: 0, which picks a new one and prints it).")]
TargetOptions = Annotated[list[str], value("KEY=VALUE", "Target option; repeatable. See `splitbrain show TARGET`.", "-o", "--option")]
WorkloadOptions = Annotated[list[str], value("KEY=VALUE", "Workload option; repeatable. See `splitbrain show WORKLOAD`.", "-w", group=LOAD)]
Workload = Annotated[str, value("NAME", "What the clients do (default: the target's choice).")]
Rate = Annotated[float, value("N", "Operations per second, across all clients.", group=LOAD)]
MaxOutage = Annotated[str, value("TIME", "Report INVALID if writes or reads are down for longer, such as 10s.", group=CHECKING)]
MaxLatency = Annotated[str, value("TIME", "Report INVALID if the p99 latency is higher.", group=CHECKING)]
MaxLoss = Annotated[str, value("TIME", "Accept that a fault loses the writes of this much time, such as 5s; or `any`.", group=CHECKING)]
Consistency = Annotated[
    str, value("MODEL", "Consistency model to check (default: the one that the target or workload specifies).", group=CHECKING)
]
CheckTimeout = Annotated[float, seconds("Timeout of each checker.", group=CHECKING)]
CheckMemory = Annotated[int, value("MB", "Memory limit of each checker.", group=CHECKING)]
Jobs = Annotated[int, value("N", "Number of parallel runs.")]
Scheduler = Annotated[
    str, value("ADDRESS", "Dask scheduler to run on: tcp://HOST:PORT or tls://HOST:PORT (default: run on this machine).", group=ADVANCED)
]
Compose = Annotated[str, value("PROJECT", "Attach to this running Docker Compose project; it is never removed.", group=ATTACH)]
ComposeOrCopy = Annotated[str, value("PATH|NAME", "Compose file or folder (with a slash) to copy, or running project.", group=ATTACH)]
ComposeFiles = Annotated[list[str], value("FILE", "Copy exactly this Compose file; repeatable.", "-f", "--file", group=COPY)]
EnvFiles = Annotated[list[str], value("FILE", "Take Compose's variables from this file instead of .env; repeatable.", group=COPY)]
ProjectDirectory = Annotated[str, value("DIR", "Folder of .env and of relative paths (default: that of the first file).", group=COPY)]
Profiles = Annotated[list[str], value("A,B", "Enable these Compose profiles.", group=COPY)]
Without = Annotated[list[str], value("A,B", "Leave these services out of the copy.", group=COPY)]
SetUp = Annotated[str, value("COMMAND", "Shell command that forms the cluster; `docker compose` in it means the copy.", group=COPY)]
ReadAs = Annotated[str, value("stack|compose", "Whether Swarm or Compose runs the file (default: by its settings).", group=COPY)]
Hosts = Annotated[int, value("N", "Number of Docker hosts (default for a stack: several).", group=COPY, show_default=False)]
Services = Annotated[list[str], value("A,B", "Only these Compose services, or these workloads or pods. Faults can hit each.", group=ATTACH)]
Via = Annotated[str, value("SERVICE[:PORT]", "Proxy or floating address for the load, or none.", group=ATTACH)]
Labels = Annotated[
    list[str], value("KEY=VALUE", "Attach to the containers or pods with this label; if repeated, all must match.", group=ATTACH)
]
Containers = Annotated[list[str], value("A,B", "Attach to these containers, by container or service name.", group=ATTACH)]
KubeContext = Annotated[str, value("NAME", "Context of your kubeconfig; the current one is never used.", group=PODS)]
Namespace = Annotated[str, value("NAME", "Attach to the pods of this namespace; faults need its label splitbrain/allow=true.", group=PODS)]
AgentImage = Annotated[
    str, value("IMAGE", "Image with Python for the agent pods (default: $SPLITBRAIN_AGENT_IMAGE, or Python's official one).", group=PODS)
]
AgentNamespace = Annotated[
    str, value("NAME", "Namespace of the agent pods, which are root on their nodes (default: splitbrain).", group=PODS)
]
Urls = Annotated[
    list[str] | None, typer.Argument(metavar="URL", help="Connection URLs of a running system: its primary, then any read replicas.")
]
Yes = Annotated[
    bool,
    flag("--yes", "Answer yes to questions about writing to a running system, a dangerous fault you named, or a restore.", ADVANCED),
]
AllowFaults = Annotated[
    list[str], value("NAMES", "Let Splitbrain choose these faults for a running system, without asking: kill,partition.", group=ATTACH)
]
SshHosts = Annotated[
    list[str], value("H1,H2", "One host per node, each [user@]host[:port][=address]; or @FILE with one per line.", group=SSH)
]
SshUser = Annotated[str, value("USER", "User for hosts that name none; needs root or passwordless sudo (default: as for ssh).", group=SSH)]
SshKey = Annotated[str, value("FILE", "Use only this private key, or its .pub file if ssh-agent has it (default: as for ssh).", group=SSH)]
SshJump = Annotated[str, value("HOST", "Jump host: [user@]host[:port].", group=SSH)]
SshPassword = Annotated[str, value("env:NAME", "Environment variable with the password or the key's passphrase.", group=SSH)]
SshAcceptNew = Annotated[bool, flag("--ssh-accept-new", "Add unknown host keys to known_hosts; changed keys are still rejected.", SSH)]


def make_ssh_settings(hosts: list[str], user: str, key: str, jump: str, password: str, accept_new: bool) -> Any:
    from splitbrain.harness.core.protocols.cluster import Ssh

    return Ssh(tuple(hosts), user, key, jump, password, accept_new)


def find_explicit_options(context: typer.Context, given: dict[str, Any]) -> set[str]:
    """Return the names of the parameters given on the command line. A plan file supplies the others."""
    sources = {name: context.get_parameter_source(name) for name in given}
    return {name for name, source in sources.items() if source is not None and source.name == "COMMANDLINE"}
