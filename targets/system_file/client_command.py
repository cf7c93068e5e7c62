"""The key `client` of a system file: the command that starts its client program on this machine, in the file's folder."""

from __future__ import annotations

import os.path
import shlex
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.steps.templates import StepError
from splitbrain.targets.system_file.commands import Command, check_command, split_command
from splitbrain.targets.system_file.options import check_option_names
from splitbrain.targets.system_file.placeholders import OPTION, list_names, qualify
from splitbrain.targets.system_file.steps import read_texts

EXAMPLE = 'write client = "./client", or client = "python3 client.py"'


class ClientCommand(NamedTuple):
    """A client program. `arguments` is the default of the option that holds them. These and the variables may have placeholders."""

    program: str
    arguments: str
    env: Mapping[str, str]

    def locate(self, folder: Path) -> str:
        """Return the program's path, or just its name if it is to be looked up on PATH."""
        is_path = "/" in self.program or os.path.isfile(folder / self.program)
        return os.path.normpath(folder / self.program) if is_path else self.program

    def check_use(self, arguments: Sequence[str], options: Collection[str]) -> set[str]:
        """Return the placeholders that it uses with these arguments. Raise StepError for one that has no value, or is in a script."""
        words = [self.program, *map(qualify, arguments)]
        check_command(Command(words))
        used = set().union(*map(list_names, [*words, *self.env.values()]))
        if unknown := sorted(name for name in used if not name.startswith(("env.", OPTION))):
            hint = "available: {options.NAME}, {env.NAME}; the program learns its node and the keys from its requests"
            raise StepError(f"uses {{{unknown[0]}}}, which has no value there", hint)
        check_option_names(used, options)
        return used


def read_client(table: Mapping[str, Any], options: Collection[str]) -> ClientCommand | None:
    """Return the file's client program, or None if it has none. Raise StepError for a mistake."""
    if "client" not in table:
        return None
    if "port" not in table:
        raise StepError("has a `client`, but no `port`", "add the port inside the containers at the top: port = 9001")
    try:
        program, *arguments = _read_words(table["client"])
        client = ClientCommand(program, shlex.join(arguments), read_texts(table, "env"))
        client.check_use(arguments, options)
    except StepError as error:
        raise StepError(f"has a `client` that {error}", error.hint) from error
    return client


def _read_words(given: Any) -> list[str]:
    words = split_command(given) if isinstance(given, str) else given
    if not isinstance(words, list) or not words or not all(type(word) in (str, int) for word in words) or not words[0]:
        raise StepError("is neither a command nor a list of its words", EXAMPLE)
    if "\0" in str(words[0]):
        raise StepError("has a zero byte", "remove it")
    return list(map(str, words))
