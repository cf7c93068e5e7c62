"""Turns the refusal of a script that names no fault into the two commands that would work."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

from splitbrain.harness.core.errors import UnnamedFaultsError, UsageError
from splitbrain.harness.core.secrets.masking import mask_distinctive, mask_option
from splitbrain.harness.core.settings.client_arguments import ARGUMENTS, seal_arguments, seal_client_command
from splitbrain.harness.core.settings.defaults import ALLOW_FAULTS

SELECTING_OPTIONS = ("--compose", "--containers", "--label", "--service")  # each takes a value
COMMANDS_WITH_COPIES = ("run", "search")


def format_refusal(error: UnnamedFaultsError, arguments: Sequence[str]) -> str:
    """Return the error's text, with commands made from the arguments that the user has typed."""
    # What follows `--` is the command of a recording, in which any word may be a secret.
    end = arguments.index("--") if "--" in arguments else len(arguments)
    own, rest = arguments[:end], ["--", "COMMAND"] if arguments[end:] else []
    lines = [str(UsageError(error.seen, error.left))]
    if error.copy_options:
        start = _drop_selection(own) if own[0] in COMMANDS_WITH_COPIES else ["run"]
        lines += ["hint: to test a disposable copy, with every fault:", _format_command([*start, *error.copy_options, *rest])]
    if error.faults:
        allowing = [*own, ALLOW_FAULTS, ",".join(error.faults), *rest]
        lines += ["hint: to inject these faults into the running system:", _format_command(allowing)]
    else:
        lines.append("hint: to inject one of them anyway, name it in --nemesis")
    return "\n".join(lines)


def _drop_selection(arguments: Sequence[str]) -> list[str]:
    """Return the arguments without the options that select the running containers."""
    kept, words = [], iter(arguments)
    for word in words:
        if word in SELECTING_OPTIONS:
            next(words, None)
        elif word.partition("=")[0] not in SELECTING_OPTIONS:
            kept.append(word)
    return kept


def _format_command(arguments: Sequence[str]) -> str:
    words = [_hide_secrets(word, before) for before, word in pairwise(["", *arguments])]
    return f"  {shlex.join(['splitbrain', *words])}"


def _hide_secrets(word: str, before: str) -> str:
    """Return an argument without its secrets. Those of a client program are sealed, so the command still works."""
    if before == "--client":
        return seal_client_command(word)
    if match := re.fullmatch("(--client=)(.*)", word, re.DOTALL):
        return match[1] + seal_client_command(match[2])
    if match := re.fullmatch(f"((?:-o|--option=)?{ARGUMENTS}=)(.*)", word, re.DOTALL):
        return match[1] + seal_arguments(match[2], Path())
    return str(mask_option(mask_distinctive(word)))
