"""Formats the commands. An option that several commands have with the same meaning and default is described once."""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import typer

from splitbrain.harness.cli import help_page
from splitbrain.harness.cli.app import app
from tools.reference_markdown import escape, format_docstring, format_table
from tools.reference_options import SHARED_HEADING, find_shared, format_option_rows, format_shared_names

MAX_UNGROUPED_OPTIONS = 20  # a command with more options of its own gets a table for each group


def format_commands() -> Iterator[str]:
    """Yield the blocks of the page on commands, in the order of `--help`."""
    root: Any = typer.main.get_command(app)
    groups = help_page._group_commands(root, typer.Context(root))
    commands = dict(item for rows in groups.values() for name, _ in rows for item in _list_commands(name, root.commands[name]))
    originals = {command.help: path for path, command in sorted(commands.items(), key=lambda item: -len(item[0]))}
    options = [option for path in originals.values() for option in commands[path].params if option.param_type_name == "option"]
    # A command names its shared options without their values, so `--compose FILE` and `--compose PROJECT` cannot both be shared.
    shared = dict(find_shared((max(option.opts, key=len), _describe_parameter(option)) for option in options).values())
    yield "# Commands"
    yield (
        "This page has every command and option, also those that `--help` only names. `splitbrain COMMAND --help` adds examples, and "
        "`run --help MODE` filters by mode. In a checkout, `./dev COMMAND` runs it."
    )
    yield "\n".join(
        f"- **{heading}**: " + ", ".join(f"[`{name}`](#{name})" for name, _ in rows) for heading, rows in groups.items() if rows
    )
    yield from _format_parameters(root.params, grouped=False)
    for path, command in commands.items():
        yield f"{'###' if ' ' in path else '##'} {path}"
        if (original := originals[command.help]) != path:
            yield f"The same as [`{original}`](#{original.replace(' ', '-')})."
        else:
            yield from _format_command(path, command, shared)
    yield f"## {SHARED_HEADING}"
    yield "Each command names those that it has."
    yield from _format_parameters((option for option in options if _describe_parameter(option) in shared.items()), grouped=True)


def _list_commands(path: str, command: Any) -> Iterator[tuple[str, Any]]:
    yield path, command
    for name, subcommand in getattr(command, "commands", {}).items():
        yield from _list_commands(f"{path} {name}", subcommand)


def _format_command(path: str, command: Any, shared: Mapping[str, str]) -> Iterator[str]:
    description = inspect.cleandoc(command.help).partition(help_page.EXAMPLES_HEADING)[0]
    usage = help_page._format_usage(command, typer.Context(command, info_name=f"splitbrain {path}"))
    own = [parameter for parameter in command.params if _describe_parameter(parameter) not in shared.items()]
    yield f"`{usage.removeprefix('Usage: ')}`"
    yield format_docstring(description)
    yield from _format_parameters(own, grouped=len(own) > MAX_UNGROUPED_OPTIONS)
    yield format_shared_names(f"`{max(parameter.opts, key=len)}`" for parameter in command.params if parameter not in own)


def _describe_parameter(parameter: Any) -> tuple[str, str]:
    return help_page._format_name(parameter), help_page._describe_parameter(parameter)


def _format_parameters(parameters: Iterable[Any], grouped: bool) -> Iterator[str]:
    """Yield one table, or one for each group of `--help`. A parameter that is given twice stays in its first group."""
    headings: dict[tuple[str, str], str] = {}
    for parameter in parameters:
        headings.setdefault(_describe_parameter(parameter), (grouped and parameter.rich_help_panel) or "parameter")
    for heading in dict.fromkeys(headings.values()):
        rows = [(f"`{name}`", escape(text)) for (name, text), group in headings.items() if group == heading]
        yield format_table((heading, "description"), rows) if grouped else format_option_rows(heading, rows)
