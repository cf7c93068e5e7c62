"""Assembles the commands of the `*_app.py` modules into one app, runs it, and turns errors into exit codes.

Option names are stable: scripts rely on them, and they are the keys of plan.toml. Each command's body is in a separate module that is
imported on use, so that `splitbrain check` on a small file starts quickly.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import cache
from importlib import import_module
from typing import Annotated, Any

import typer

from splitbrain.harness.cli.command_classes import Group
from splitbrain.harness.core.errors import EXIT_USAGE, SplitbrainError, UnnamedFaultsError, format_error
from splitbrain.harness.core.util.formatting import escape_lines

COMMANDS_BY_MODULE = {
    "run_app": ("demo", "run", "prepare", "client-check"),
    "history_app": ("check", "explain", "open", "convert"),
    "store_app": ("list", "show", "serve", "schema"),
    "cluster_app": ("look", "fault", "diff", "heal", "doctor"),
    "series_app": ("matrix", "pacelc", "track", "shrink", "search"),
}
GROUP_MODULES = {"spec": "spec_app", "maelstrom": "maelstrom_app"}


def _print_version(wanted: bool) -> None:
    if wanted:
        from importlib.metadata import version

        print(f"splitbrain {version('splitbrain')}")
        raise typer.Exit


def splitbrain(
    version: Annotated[bool, typer.Option("--version", help="Print the version.", is_eager=True, callback=_print_version)] = False,
) -> None:
    """Find out what a crash, a partition or a power cut costs your system.

    Type `splitbrain run` beside your Compose file. It starts a disposable copy, and plays one failure after another. A table then shows
    for each how long writes were down and how many were lost, and what to change. Your own containers and data are not touched.

    Exit codes: 0 valid, 1 invalid, 2 unknown, 130 interrupted, 254 usage or setup error, 255 internal error.

    Examples:
        splitbrain run                     # assess the project in this folder
        splitbrain run --max-outage 30s    # also fail if writes stop for longer
        splitbrain open                    # read the last run's report
        splitbrain demo                    # without Docker: see a bug being found
    """


def main(arguments: list[str]) -> int:
    """Parse the arguments, run the command, return the exit code."""
    # The base class of BadParameter is click's UsageError, which covers all parsing errors.
    usage_error: type[Exception] = typer.BadParameter.__mro__[1]
    if arguments[:1] == ["help"]:
        arguments = _ask_for_help(arguments[1:])
    try:
        code = _build_command(*arguments[:1])(args=arguments, prog_name="splitbrain", standalone_mode=False)
        return code if isinstance(code, int) else 0
    except UnnamedFaultsError as error:
        from splitbrain.harness.cli.unnamed_faults import format_refusal

        print(escape_lines(format_error(format_refusal(error, arguments))), file=sys.stderr)
        return error.exit_code
    except SplitbrainError as error:
        print(escape_lines(format_error(str(error))), file=sys.stderr)  # the message may quote untrusted output of a service
        return error.exit_code
    except MemoryError:
        from splitbrain.harness.core.util import memory

        available = memory.measure_free_memory()
        message = f"out of memory: {memory.format_bytes(available.size)} are free, and {available.bound}."
        print(format_error(f"{message}\nhint: provide more memory, or check a smaller part of the history."), file=sys.stderr)
        return EXIT_USAGE
    except usage_error as error:
        return _report_usage_error(error, arguments)
    except typer.Exit as end:
        return end.exit_code
    except typer.Abort:
        return 130


def _ask_for_help(topic: list[str]) -> list[str]:
    """Return the arguments that `splitbrain help TOPIC` stands for."""
    if topic[:1] == ["run"]:  # a mode may follow
        return ["run", "--help", *topic[1:]]
    return [*topic, "--help"]


@cache
def _build_command(*invoked: str) -> Callable[..., object]:
    """Convert the app only once, for a process that calls `main` again and again."""
    return typer.main.get_command(build_app(list(invoked)))


def build_app(arguments: list[str]) -> typer.Typer:
    """Return an app with only the invoked command, or with all if none is named: building all takes longer than a small check."""
    root = typer.Typer(cls=Group, no_args_is_help=True, pretty_exceptions_enable=False, rich_markup_mode=None)
    root.callback(context_settings={"help_option_names": ["-h", "--help"]})(splitbrain)
    invoked = arguments[0] if arguments else ""
    for module, names in COMMANDS_BY_MODULE.items():
        if invoked in names:
            commands = _load_app(module).registered_commands
            root.registered_commands = [each for each in commands if each.callback and (each.name or each.callback.__name__) == invoked]
            return root
    for module in COMMANDS_BY_MODULE:
        root.add_typer(_load_app(module))
    for name, module in GROUP_MODULES.items():
        root.add_typer(_load_app(module), name=name)
    return root


def _load_app(module: str) -> typer.Typer:
    loaded: typer.Typer = import_module(f"splitbrain.harness.cli.{module}").app
    return loaded


def _report_usage_error(error: Any, arguments: list[str]) -> int:
    """Print a command-line parsing error with a hint, and return the exit code."""
    if type(error).__name__ == "NoArgsIsHelpError":
        print(error.format_message())
        return 0
    from splitbrain.harness.cli.near_misses import suggest_command, suggest_option
    from splitbrain.harness.core.secrets.masking import mask_option

    command = error.ctx.command_path if getattr(error, "ctx", None) is not None else "splitbrain"
    message = error.format_message() if hasattr(error, "format_message") else str(error)
    hint = f"see `{command} --help`"
    if option := suggest_option(error):
        message, hint = error.message, f"use {option}"  # without the options that are only spelt alike
    elif command == "splitbrain" and (meant := suggest_command(arguments)):
        message, hint = message.partition(" Did you mean")[0], f"use `{meant}`"
    message = mask_option(message)  # it may quote a URL, such as one in place of the command
    end = "" if message.rstrip(".").endswith("?") else "."
    message = f"{message[:1].lower()}{message[1:].rstrip('.')}{end}"
    print(escape_lines(format_error(f"{message}\nhint: {hint}.")), file=sys.stderr)
    return EXIT_USAGE
