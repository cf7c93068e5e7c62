"""Keeps the values in a client program's arguments out of everything that a run stores or prints.

Only the program knows which of its arguments is a password: `-p x` may as well be a port. So a plan has every value sealed, from the
moment that it is made, and only the target that starts the program opens them. A word stays readable if it is an option's name, a
placeholder, or the path of something that exists:

    client.py -p x --reads={options.reads}    becomes    client.py -p sealed:… --reads={options.reads}
"""

from __future__ import annotations

import os.path
import re
import shlex
from pathlib import Path

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.secrets.masking import MASK, register_secrets
from splitbrain.harness.core.secrets.private_values import find_private_parts
from splitbrain.harness.core.settings.sealing import SEAL, seal, unseal

ARGUMENTS = "args"  # the option that holds them
# After one dash, only a letter is the name: the rest may be its value, as in -psecret.
OPTION_NAME = re.compile(r"-[A-Za-z]|--(?:[a-z]+(?:-[a-z]+)*(?:=|\Z))?")
_PLACEHOLDER = re.compile(r"\{(?:env|options)\.[\w.-]+\}")


def seal_arguments(text: str, folder: Path) -> str:
    """Return the arguments with their values sealed. `folder` is where the program runs. Sealing them again changes nothing."""
    if text.startswith("env:"):
        return text
    return shlex.join(_seal_word(word, folder) for word in _split(text))


def seal_client_command(text: str) -> str:
    """Return a value of --client with the values of its arguments sealed, so that it can be printed and still works."""
    words = [text] if os.path.exists(text) else _split(text)
    return shlex.join([words[0], *(_seal_word(word, Path()) for word in words[1:])]) if len(words) > 1 else text


def _seal_word(word: str, folder: Path) -> str:
    name = match[0] if (match := OPTION_NAME.match(word)) else ""
    value = word.removeprefix(name)
    is_public = not value or SEAL.fullmatch(value) or _PLACEHOLDER.fullmatch(value) or is_existing_path(value, folder)
    return word if is_public else name + seal(value)


def is_existing_path(value: str, folder: Path) -> bool:
    """Return whether the value is a path. A bare word is none: a password may equal the name of a folder, such as `postgres`."""
    return ("/" in value or "." in value) and os.path.exists(folder / value)


def open_arguments(text: str) -> list[str]:
    """Return the words that the program gets. Raise UsageError if they were sealed by another user or on another machine.

    The program may print a value, so each is masked from now on as one from `.env` is.
    """

    def open_value(match: re.Match[str]) -> str:
        if (value := unseal(match[0])) is None:
            problem = "the values in the client's arguments may be passwords, so only the user and machine that made the run can read them"
            raise UsageError(problem, way_out=f"give them again: -o {shlex.quote(f'{ARGUMENTS}={hide_seals(text)}')}")
        register_secrets(find_private_parts("", _PLACEHOLDER.sub("\n", value), known=frozenset()))
        return value

    return [SEAL.sub(open_value, word) for word in _split(text)]


def hide_seals(text: str) -> str:
    """Return sealed arguments as a reader sees them."""
    return SEAL.sub(MASK, text)


def _split(text: str) -> list[str]:
    try:
        return shlex.split(text)
    except ValueError as error:
        raise UsageError("the client's arguments have a quote that is not closed", way_out="close it") from error
