"""Declares `splitbrain spec check` and `splitbrain spec replay`."""

# ruff: noqa: B006
from __future__ import annotations

from typing import Annotated

import typer

from splitbrain.harness.cli.command_classes import Command, Group
from splitbrain.harness.cli.shared_options import Store, flag, value
from splitbrain.harness.core.settings import defaults

app = typer.Typer(cls=Group, no_args_is_help=True)
Specs = Annotated[str, value("DIR", "Directory of your own specs, with a specs.toml (default: the built-in specs).")]


@app.callback()
def spec() -> None:
    """Model-check TLA+ specs and replay their counterexamples.

    Each spec models a replication pattern. TLC must find a counterexample with the pattern off, and none with it on.

    Examples:
        splitbrain spec check QuorumRegister
        splitbrain spec replay QuorumRegister
    """


@app.command("check", cls=Command)
def spec_check(
    name: Annotated[str, typer.Argument(help="Spec to check (default: all).")] = "",
    traces: Annotated[bool, flag("--traces", "Print the counterexamples.")] = False,
    specs: Specs = "",
) -> int:
    """Model-check every configuration of each spec with TLC.

    Exit codes: 0 if every result is as expected.

    Examples:
        splitbrain spec check
        splitbrain spec check QuorumRegister --traces
    """
    from splitbrain.harness.cli.commands.spec_command import spec_command

    return spec_command(name, traces, specs)


@app.command("replay", cls=Command)
def spec_replay(
    name: Annotated[str, typer.Argument(help="Spec to replay; `splitbrain spec check` lists all.")],
    position: Annotated[str, value("NAME", "Only this configuration (default: all that have a counterexample).")] = "",
    constant: Annotated[list[str], value("NAME=VALUE", "Constant of the spec, such as Writes=3; repeatable.", "-c", "--constant")] = [],
    specs: Specs = "",
    store: Store = defaults.STORE,
) -> int:
    """Replay a TLC counterexample on real nodes.

    Delivers the messages one by one, first without the pattern and then with it.

    Exit codes: 0 if the anomaly occurs only without the pattern.

    Examples:
        splitbrain spec replay QuorumRegister
    """
    from splitbrain.harness.cli.commands.spec_command import replay_command

    return replay_command(name, position, constant, store, specs)
