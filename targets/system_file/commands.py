"""A step that is a command in the node's container.

The command is split into words before its placeholders are filled, so a value is one argument whatever it contains. A shell that the file
itself starts gets values only as arguments, variables or input, and never in its script.
"""

from __future__ import annotations

import os.path
import re
import shlex
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import Indefinite, SplitbrainError
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.steps.templates import Lookup, StepError, fill_text
from splitbrain.targets.system_file.placeholders import list_names
from splitbrain.targets.system_file.replies import Reply

SHELLS = frozenset({"sh", "ash", "bash", "csh", "dash", "fish", "ksh", "mksh", "tcsh", "zsh"})
SHELL_STARTERS = frozenset({"su", "runuser", "flock", "script"})  # their option -c takes a shell's script
WORD_JOINERS = frozenset({"eval", "ssh", "watch"})  # they join their arguments into a shell's script
SHELL_OPERATOR = re.compile(r"\|\|?|&&?|;|<{1,3}|\d?>>?(&\d|/.*)?")
SCRIPT_OPTION = re.compile(r"-[A-Za-z]*c[A-Za-z]*|--command")
OPTION_WITH_VALUE = re.compile(r"[-+][A-Za-z]*[oO]|--rcfile|--init-file")
SHELL_HINT = """pass it as an argument, as in run = ["sh", "-c", 'CLIENT "$1"', "sh", "{key}"], or as a variable: env.KEY = "{key}\""""
# A timeout, a container that is down, a missing program, or a signal: none of these is the system's answer.
FOREIGN_EXIT_CODES = range(124, 160)
NOT_FOUND_EXIT_CODES = (126, 127)
# The cluster keeps a command's stdin for ending it, so the input comes from a variable. The trap lets the shell outlive its children.
STDIN_VARIABLE = "SPLITBRAIN_STDIN"
STDIN_SCRIPT = f'trap : TERM; printf %s "${STDIN_VARIABLE}" | "$@"'


class Command(NamedTuple):
    """A command's words, input and additional variables, all with placeholders."""

    words: Sequence[str]
    stdin: str = ""
    env: Mapping[str, str] = {}


def split_command(text: str) -> list[str]:
    """Split a command into words as a shell would. Raise StepError if it needs a real shell."""
    if "\N{NO-BREAK SPACE}" in text:  # commands that are copied from web pages have them
        raise StepError("has a no-break space, which does not separate words", "retype its spaces, or write the command as a list of words")
    try:
        words = shlex.split(text)
    except ValueError as error:
        raise StepError("has a quote that is not closed", "close it, or write the command as a list of words") from error
    if operator := next(filter(SHELL_OPERATOR.fullmatch, words), ""):
        hint = """give input with stdin = "...", or start one: run = ["sh", "-c", 'CLIENT "$1" | FILTER', "sh", "{key}"]"""
        raise StepError(f"has the operator {operator}, but no shell runs the command", hint)
    return words


def check_command(command: Command) -> None:
    """Raise StepError if a value would become a program's name or a part of a shell's script."""
    if not command.words or not command.words[0]:
        raise StepError("is empty", "write the command: run = 'CLIENT get {key}'")
    if list_names(command.words[0]):
        raise StepError("has a placeholder in the program's name", 'begin with the program; set variables with env.NAME = "..."')
    for script in _list_scripts(command):
        if names := list_names(script):
            raise StepError(f"would splice {{{min(names)}}} into a shell's script", SHELL_HINT)


def _list_scripts(command: Command) -> list[str]:
    """Return the texts that a shell would interpret. It may be started by another program, as in `timeout 5 sh -c ...`."""
    scripts: list[str] = []
    for position, word in enumerate(command.words):
        program, arguments = os.path.basename(word), command.words[position + 1 :]
        if program in SHELLS:
            return [*scripts, _find_script(arguments, command.stdin)]  # the words after the script are data
        if program in WORD_JOINERS and position == 0:
            return list(arguments)
        if program in SHELL_STARTERS:
            scripts += [each for option, each in pairwise(arguments) if SCRIPT_OPTION.fullmatch(option)]
            scripts += [each for each in arguments if each.startswith(("--command=", "-c"))]
    return scripts


def _find_script(arguments: Sequence[str], stdin: str) -> str:
    """Return a shell's script, or the name of its file: the first argument that is no option, or else its input."""
    for previous, word in zip(["", *arguments], arguments):
        if re.fullmatch(r"-[a-z]*s[a-z]*", word) and not any(map(SCRIPT_OPTION.fullmatch, arguments)):
            break
        if list_names(word) or not (word.startswith(("-", "+")) or OPTION_WITH_VALUE.fullmatch(previous)):
            return word
    return stdin


def can_run_commands(site: Any) -> bool:
    """Return whether the site runs commands. A run's does, but the one with which `look` and `heal` see pods does not."""
    return site.exec is not None


async def run_command(command: Command, access: Access, lookup: Lookup) -> Reply:
    """Run the command. The cluster kills it and its children at the timeout, on cancellation, and when the harness dies."""
    site: Any = access.site
    if not can_run_commands(site):
        raise NotImplementedError("only a run can execute commands in these nodes")
    words = [fill_text(word, lookup) for word in command.words]
    env = {name: fill_text(text, lookup) for name, text in command.env.items()}
    if command.stdin:
        env[STDIN_VARIABLE] = fill_text(command.stdin, lookup)
        words = ["/bin/sh", "-c", STDIN_SCRIPT, "sh", *words]
    try:
        done = await site.exec(access.node.name, words, access.timeout_s, env)
    except SplitbrainError as error:
        raise Indefinite(f"no answer ({error.seen})") from error
    return Reply("exit", done.code, done.stdout, done.stderr)
