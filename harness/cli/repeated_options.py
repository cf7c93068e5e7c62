"""Warns when a single-valued option is repeated, as in `--compose a --compose b`.

The last value wins, so that scripts can override a default, but a user who names two projects must see that one is ignored. Numbers and
folders are overridden silently. Typer's parser records the order of the options.
"""

from __future__ import annotations

import sys
from itertools import pairwise
from typing import Any

from splitbrain.harness.cli.command_classes import Command
from splitbrain.harness.core.settings.compose_option import split_compose_files

SINGLE_VALUE_OPTIONS = {"compose", "context", "namespace", "schedule", "workload", "target", "as_"}
COMMAND = "splitbrain.command"  # in a context's `meta`: the words after `--`
HELP_MODE = "splitbrain.help_mode"  # there too: the word after `--help`


class RepeatWarningCommand(Command):
    """A command that prints which value it uses when a single-valued option is repeated."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse as usual, and warn about repeated options."""
        *_, order = self.make_parser(ctx).parse_args(args=list(args))
        files = _list_compose_files(args)
        rest = super().parse_args(ctx, args)
        if len(files) > 1:  # as with Compose's own -f, they add up
            ctx.params["compose"] = ",".join(files)
            order = [parameter for parameter in order if parameter.name != "compose"]
        for parameter in dict.fromkeys(order):
            if parameter.name in SINGLE_VALUE_OPTIONS and order.count(parameter) > 1:
                print(f"warning: {parameter.opts[0]} is given more than once; using {ctx.params[parameter.name]}", file=sys.stderr)
        return rest


def _list_compose_files(args: list[str]) -> list[str]:
    """Return the values of all --compose options, or [] if one names a project."""
    words = [part for word in args for part in (word.split("=", 1) if word.startswith("--compose=") else [word])]
    values = [value for option, value in pairwise(words) if option == "--compose"]
    return values if all(map(split_compose_files, values)) else []


class RunCommand(RepeatWarningCommand):
    """`run`, which takes the words after `--` for a command to record if it attaches to containers."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the words before `--`. After it, a scenario file or a URL is still the target."""
        if "--" in args:
            own, command = args[: args.index("--")], args[args.index("--") + 1 :]
            is_target = len(command) == 1 and (command[0].lower().endswith(".toml") or "://" in command[0])
            has_selection = any(word.partition("=")[0] in ("--compose", "-f", "--file", "--label", "--containers") for word in own)
            if not is_target and (len(command) > 1 or has_selection or any(map(split_compose_files, own[:1]))):
                args, ctx.meta[COMMAND] = (args, None) if command and "://" in command[0] else (own, command)
        ctx.meta[HELP_MODE] = next((mode for option, mode in pairwise(args) if option in ctx.help_option_names), "")
        return super().parse_args(ctx, args)

    def format_help(self, ctx: Any, formatter: Any) -> None:
        """Write the overview, or the help page of one mode."""
        from splitbrain.harness.cli.help_page import format_run_help

        formatter.write(format_run_help(self, ctx, ctx.meta.get(HELP_MODE, "").lower()))
