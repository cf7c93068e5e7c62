"""The modes of `splitbrain run`, each with its examples and options, for `run --help MODE`. Plain `--help` has only the usual options."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.cli.shared_options import COPY, PODS, RECORDING, SSH
from splitbrain.harness.core.failures import list_failure_names

OVERVIEW_OPTIONS = {  # heading -> the parameters that plain `--help` has under it
    "Usual options": ("compose", "via", "max_outage", "max_loss", "apply", "accept", "nemesis"),
    "Other tests": ("target", "schedule", "time_limit", "workload"),
}
ALL, TUNING = "all", "tuning"
TUNING_SUMMARY = "Timeouts, limits and other settings that few runs need."
TUNING_OPTIONS = {  # never a consent: users must see what they can agree to
    *("concurrency", "op_timeout", "healthy", "final_wait", "interval", "jobs", "exhaustive", "shard"),
    *("timeout", "memory", "max_connections", "max_traffic"),
    *("project_directory", "agent_image", "agent_namespace", "ssh_user", "ssh_key", "ssh_jump", "no_html"),
}
_ATTACHED = {"service", "label", "keep_data", "client", "isolation_table", "yes", "yes_outside", "allow_faults"}
_OF_APPLICATIONS = {"trial", "exhaustive"}
_STARTED = {"nodes", "cluster", "keep"}
_BY_URL = {"urls", "max_connections", "max_traffic", "keep_data", "isolation_table", "yes"}


class Mode(NamedTuple):
    """A way to use `run`. `own` has the options, and groups of options, that it does not share with every test of a database."""

    summary: str
    examples: Sequence[str]
    own: Collection[str] = ()
    details: str = ""


MODES = {
    "copy": Mode(
        "Test a disposable copy of a Compose file, with every fault.",
        ("compose.yaml", "-f compose.yaml -f ci.yaml --env-file ci.env", "./shop --profile cluster --set-up ./form-cluster.sh"),
        {"compose", "service", "via", "client", "isolation_table", "keep", "jobs", COPY},
        f"Each of these failures is played alone, the first only with --apply: {', '.join(list_failure_names())}.",
    ),
    "recording": Mode(
        "Test an application with the requests of its own tests.",
        ("compose.yaml -- pytest tests/e2e", "compose.yaml --record"),
        {*_OF_APPLICATIONS, RECORDING},
    ),
    "scenarios": Mode(
        "Test an application with the requests in a file.",
        ("shop.toml --compose compose.yaml", "shop.toml --context kind-dev --namespace shop --trial checkout"),
        _OF_APPLICATIONS,
    ),
    "containers": Mode(
        "Test a database that is running in Docker.",
        ("--compose shop", "--compose shop --service db --isolation-table"),
        {*_ATTACHED, "compose", "containers", "via"},
    ),
    "pods": Mode("Test a database that is running in Kubernetes.", ("--context kind-dev --namespace shop",), {*_ATTACHED, PODS}),
    "url": Mode("Test a running server by its connection URL.", ("postgresql://app@db.example/shop",), _BY_URL),
    "start": Mode(
        "Start a system on this machine or in Docker, and test it.",
        ("etcd --nemesis partition", "./mydb.py --nemesis partition,kill --cluster docker", "store/latest --repeat 10"),
        _STARTED,
    ),
    "ssh": Mode("Start a system on your hosts, and test it.", ("etcd --ssh-hosts h1,h2,h3 --nemesis partition",), {*_STARTED, SSH}),
}


def select_parameters(mode: str, parameters: Sequence[Any]) -> list[Any]:
    """Return the parameters of `run` that apply in a mode."""
    from splitbrain.harness.cli.commands.recording_command import APPLICABLE_OPTIONS
    from splitbrain.harness.cli.commands.scenario_command import OPTIONS

    if names := {"recording": APPLICABLE_OPTIONS, "scenarios": OPTIONS}.get(mode):  # these two refuse all others
        return [each for each in parameters if each.name in names]
    foreign = {name for each in MODES.values() for name in each.own}.difference(MODES[mode].own)
    return [each for each in parameters if not is_among(each, foreign)]


def is_among(parameter: Any, names: Collection[str]) -> bool:
    """Return whether these names have the parameter or its group."""
    return parameter.name in names or parameter.rich_help_panel in names
