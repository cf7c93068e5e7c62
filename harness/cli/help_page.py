"""Formats `--help` as plain text: usage, description, examples, then commands and options in groups.

A command's docstring is its description. Its first paragraph is the summary in the list of commands, and what follows "Examples:" is
printed as written. An option's group is its `rich_help_panel`.
"""

from __future__ import annotations

import inspect
import shutil
import textwrap
from collections.abc import Collection, Sequence
from types import SimpleNamespace
from typing import Any

from splitbrain.harness.cli.run_modes import (
    ALL,
    MODES,
    OVERVIEW_OPTIONS,
    TUNING,
    TUNING_OPTIONS,
    TUNING_SUMMARY,
    is_among,
    select_parameters,
)

EXAMPLES_HEADING, COMMON_HEADING = "Examples:", "Common options"
MIN_WIDTH, MAX_WIDTH = 50, 100
MAX_NAME_WIDTH = 26  # a longer name gets a line of its own
COMMAND_GROUPS = {
    "Test a system": ("look", "run", "show", "open", "heal"),
    "Get started": ("demo", "doctor", "list"),
    "Find and minimize bugs": ("search", "shrink", "maelstrom"),
    "Work with a running cluster": ("fault", "diff"),
    "Histories and stored runs": ("check", "explain", "convert", "serve"),
}
RARE_COMMAND_GROUPS = {  # `--help` only names these
    "Experiments": ("matrix", "pacelc", "track", "spec"),
    "Tools": ("prepare", "client-check", "schema"),
}
Sections = dict[str, list[tuple[str, str]]]  # heading -> (name, description) of each row


def format_help(command: Any, context: Any) -> str:
    """Return the help page of a command or a group of commands, wrapped to the width of the terminal."""
    groups = _group_commands(command, context)
    rare = [name for heading in RARE_COMMAND_GROUPS for name, _ in groups.pop(heading, ())]
    endings = [f"Less often needed: {', '.join(rare)}."] if rare else []
    if hasattr(command, "commands"):
        endings.append(f"Run `{context.command_path} COMMAND --help` for a command's options and examples.")
    return _format_page(_format_usage(command, context), command.help or "", (groups, _group_parameters(command)), endings)


def format_run_help(command: Any, context: Any, mode: str) -> str:
    """Return the help page of one mode of `run`, of all, or of the tuning. For any other word, return an overview."""
    usage, path = _format_usage(command, context), context.command_path
    if mode == ALL:
        return _format_run_page(command.params, context, command.help)
    if mode == TUNING:
        sections = _group_parameters(SimpleNamespace(params=[each for each in command.params if each.name in TUNING_OPTIONS]))
        return _format_page(usage, TUNING_SUMMARY, [{heading: rows for heading, rows in sections.items() if heading != COMMON_HEADING}])
    if mode in MODES:
        examples = "".join(f"\n    {path} {example}" for example in MODES[mode].examples)
        paragraphs = [MODES[mode].summary, MODES[mode].details, f"{EXAMPLES_HEADING}{examples}"]
        return _format_run_page(select_parameters(mode, command.params), context, "\n\n".join(filter(None, paragraphs)), MODES[mode].own)
    rows = {each.name: (_format_name(each), _describe_parameter(each)) for each in command.params}
    options = {heading: [rows[name] for name in names] for heading, names in OVERVIEW_OPTIONS.items()}
    modes = [*((name, each.summary) for name, each in MODES.items()), (ALL, "The options of all modes.")]
    return _format_page(usage, command.help, [options, {f"Other uses and options, with `{path} --help MODE`": modes}])


def _format_run_page(parameters: Sequence[Any], context: Any, docstring: str, own: Collection[str] = ()) -> str:
    """Return a page of `run` that describes these parameters. It only names those for tuning, unless they are the mode's `own`."""
    tuning = [each for each in parameters if each.name in TUNING_OPTIONS and not is_among(each, own)]
    shown = SimpleNamespace(params=[each for each in parameters if each not in tuning])
    names = ", ".join(max(each.opts, key=len) for each in tuning)
    endings = [f"`{context.command_path} --help {TUNING}` describes {names}."] if tuning else []
    return _format_page(_format_usage(shown, context), docstring, [_group_parameters(shown)], endings)


def _format_page(usage: str, docstring: str, tables: Sequence[Sections], endings: Sequence[str] = ()) -> str:
    width = max(MIN_WIDTH, min(shutil.get_terminal_size().columns, MAX_WIDTH)) - 1
    description, _, examples = inspect.cleandoc(docstring).partition(EXAMPLES_HEADING)
    blocks = [usage, *(_format_paragraph(paragraph, width) for paragraph in description.strip().split("\n\n"))]
    if examples:
        blocks.append(f"{EXAMPLES_HEADING}\n{_indent_as_written(examples)}")
    for sections in tables:
        name_width = min(max((len(name) for rows in sections.values() for name, _ in rows), default=0), MAX_NAME_WIDTH)
        blocks += [f"{heading}:\n{_format_rows(rows, name_width, width)}" for heading, rows in sections.items() if rows]
    blocks += [_format_paragraph(ending, width) for ending in endings]
    return "\n\n".join(blocks) + "\n"


def _format_usage(command: Any, context: Any) -> str:
    arguments = [parameter for parameter in command.params if parameter.param_type_name == "argument"]
    words = [_format_name(argument) if argument.required else f"[{_format_name(argument)}]" for argument in arguments]
    return " ".join(["Usage:", context.command_path, *(["COMMAND"] if hasattr(command, "commands") else words), "[OPTIONS]"])


def _format_paragraph(paragraph: str, width: int) -> str:
    """Wrap a paragraph, unless it is indented: that is a table."""
    return _indent_as_written(paragraph) if paragraph.startswith(" ") else "\n".join(_wrap(" ".join(paragraph.split()), width))


def _indent_as_written(text: str) -> str:
    return textwrap.indent(textwrap.dedent(text).strip("\n"), "  ")


def _wrap(text: str, width: int) -> list[str]:
    return textwrap.wrap(text, width, break_on_hyphens=False, break_long_words=False)


def _group_commands(command: Any, context: Any) -> Sections:
    """Return the subcommands by group. Only the top level has groups."""
    commands = getattr(command, "commands", {})
    summaries = {name: " ".join(inspect.cleandoc(each.help).partition("\n\n")[0].split()) for name, each in commands.items()}
    groups = COMMAND_GROUPS | RARE_COMMAND_GROUPS if context.parent is None else {}
    sections = {heading: [(name, summaries.pop(name)) for name in names if name in summaries] for heading, names in groups.items()}
    return {**sections, "Commands": list(summaries.items())}


def _group_parameters(command: Any) -> Sections:
    """Return the arguments, the options without a group, and then each group in the order of declaration."""
    ungrouped = COMMON_HEADING if any(parameter.rich_help_panel for parameter in command.params) else "Options"
    sections: Sections = {"Arguments": [], ungrouped: []}
    for parameter in command.params:
        heading = "Arguments" if parameter.param_type_name == "argument" else parameter.rich_help_panel or ungrouped
        sections.setdefault(heading, []).append((_format_name(parameter), _describe_parameter(parameter)))
    sections[ungrouped].append(("-h, --help", "Show this help."))
    return sections


def _format_name(parameter: Any) -> str:
    """Return "TARGET" or "PATHS..." for an argument, and "-o, --option KEY=VALUE" for an option."""
    if parameter.param_type_name == "argument":
        return str(parameter.metavar or parameter.name).upper() + ("..." if parameter.nargs == -1 else "")
    names = ", ".join([*sorted(parameter.opts, key=len), *parameter.secondary_opts])
    return names if parameter.is_flag else f"{names} {parameter.metavar}"


def _describe_parameter(parameter: Any) -> str:
    """Return the description with the default value, unless that is empty or the description explains the default itself."""
    text, default = str(parameter.help), parameter.default
    if not default or isinstance(default, bool) or "default" in text.lower():
        return text
    value = f"{default:g}" if isinstance(default, float) else ",".join(default) if isinstance(default, list) else default
    return f"{text.removesuffix('.')} (default: {value})."


def _format_rows(rows: Sequence[tuple[str, str]], name_width: int, width: int) -> str:
    lines, indent = [], " " * (name_width + 4)
    for name, description in rows:
        first, *rest = _wrap(description, width - len(indent))
        lines += [f"  {name:<{name_width}}  {first}"] if len(name) <= name_width else [f"  {name}", indent + first]
        lines += [indent + line for line in rest]
    return "\n".join(lines)
