"""Groups of options that a command takes either all or none of, so that `run`, `look` and `search` cannot drift apart.

A command declares one parameter for a group, and `expand_groups` shows typer its options instead. `plan_fields.py` puts them into a plan.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Mapping
from typing import Any, get_type_hints

import msgspec

from splitbrain.harness.cli import shared_options as shared


class OptionGroup(msgspec.Struct):
    """Each field is an option, and has a default."""


class LimitOptions(OptionGroup):
    """What a fault may cost."""

    max_outage: shared.MaxOutage = ""
    max_latency: shared.MaxLatency = ""
    max_loss: shared.MaxLoss = ""


class ProjectOptions(OptionGroup):
    """A running Compose project, or what to start a copy from."""

    compose: shared.ComposeOrCopy = ""
    file: shared.ComposeFiles = []
    env_file: shared.EnvFiles = []
    project_directory: shared.ProjectDirectory = ""
    profile: shared.Profiles = []
    without: shared.Without = []
    set_up: shared.SetUp = ""
    read_as: shared.ReadAs = ""
    hosts: shared.Hosts = 0


class ContainerOptions(OptionGroup):
    """Which containers or pods are meant."""

    service: shared.Services = []
    label: shared.Labels = []
    containers: shared.Containers = []


class NamespaceOptions(OptionGroup):
    """Where the pods are."""

    context: shared.KubeContext = ""
    namespace: shared.Namespace = ""


class SshOptions(OptionGroup):
    """Hosts, and how to log in to them."""

    ssh_hosts: shared.SshHosts = []
    ssh_user: shared.SshUser = ""
    ssh_key: shared.SshKey = ""
    ssh_jump: shared.SshJump = ""
    ssh_password: shared.SshPassword = ""
    ssh_accept_new: shared.SshAcceptNew = False

    def make_settings(self) -> Any:
        """Return them as a cluster takes them."""
        return shared.make_ssh_settings(self.ssh_hosts, self.ssh_user, self.ssh_key, self.ssh_jump, self.ssh_password, self.ssh_accept_new)


def expand_groups(command: Callable[..., int]) -> Callable[..., int]:
    """Return the command with the options of each group in place of the group's parameter."""
    groups: dict[str, type[OptionGroup]] = {}
    parameters: list[inspect.Parameter] = []
    for parameter in inspect.signature(command, eval_str=True).parameters.values():
        if parameter.annotation in OptionGroup.__subclasses__():
            groups[parameter.name] = parameter.annotation
            parameters += _list_parameters(parameter.annotation)
        else:
            parameters.append(parameter)

    @functools.wraps(command)
    def call(**options: Any) -> int:
        for name, group in groups.items():
            options[name] = group(*map(options.pop, group.__struct_fields__))
        return command(**options)

    vars(call)["__signature__"] = inspect.Signature(parameters)
    return call


def _list_parameters(group: type[OptionGroup]) -> list[inspect.Parameter]:
    annotations = get_type_hints(group, include_extras=True)
    return [
        inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=annotations[name])
        for name, default in merge_groups(group()).items()
    ]


def merge_groups(*groups: OptionGroup) -> dict[str, Any]:
    """Return the options of these groups by name."""
    return {name: getattr(group, name) for group in groups for name in group.__struct_fields__}


def collect_options(arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Return every option by name, given all arguments of a command's function. Typer's context must be called `invocation`."""
    options: dict[str, Any] = {}
    for name, value in arguments.items():
        if isinstance(value, OptionGroup):
            options |= merge_groups(value)
        elif name != "invocation":
            options[name] = value
    return options
