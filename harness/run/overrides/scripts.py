"""Finds the programs that a Compose command runs, also within `sh -c`, and inserts text without changing any of the user's quoting."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.core.protocols.containers import SHELL_SCRIPT_FLAG
from splitbrain.harness.core.written_secrets import has_written_secret
from splitbrain.harness.run.overrides.services import Command, Service, Unwritable

SHELLS = ("sh", "bash", "ash", "dash")
TOKEN = re.compile(
    r"""(?P<ignored>\\\n|\#.*)
      | (?P<redirection>\d*[<>]+&?[ ]*[^\s;&|()]*)
      | (?P<word>(?:\$\([^()]*\)|\$\{[^{}]*\}|`[^`]*`|'[^']*'|"(?:[^"\\]|\\[\s\S])*"|\\.|[^\s;&|()<>'"\\])+)
      | (?P<end>[;&|()\n])""",
    re.VERBOSE,
)
HERE_DOCUMENT = re.compile(r"""<<-?[ ]*['"]?(\w+).*\n((?:.*\n)*?\t*\1$)""", re.MULTILINE)
KEYWORDS = ("if", "then", "else", "elif", "while", "until", "do", "!", "{")
RUNS_ITS_ARGUMENTS = re.compile(r"exec|env|tini|dumb-init|python[\d.]*|--|.*entrypoint(\.sh)?")
SWITCHES_USER = ("gosu", "su-exec")
ASSIGNMENT = re.compile(r"\w+=")
SIGNIFICANT = re.compile(r"""[^\s'"\\]""")  # splitting a command neither adds nor removes such a character


class Script(NamedTuple):
    """The argument of `sh -c`: the word at `position` in the service's `key`."""

    key: str
    position: int
    text: str


def split_command(command: Command) -> list[str]:
    """Return the words of a command."""
    try:
        return shlex.split(command) if isinstance(command, str) else list(command)
    except ValueError as error:
        raise Unwritable("a command has a quote that is not closed") from error


def list_words(service: Service) -> list[str]:
    """Return the words of the entry point and the command."""
    return split_command(service.get_command("entrypoint")) + split_command(service.get_command("command"))


def strip_wrappers(words: Sequence[str]) -> list[str]:
    """Return a call from its program on, without keywords, assignments, and programs such as `exec` that only run it."""
    at = 0
    while at < len(words):
        name = posixpath.basename(words[at])
        if name in SWITCHES_USER:
            at += 2
        elif name in KEYWORDS or ASSIGNMENT.match(words[at]) or RUNS_ITS_ARGUMENTS.fullmatch(name):
            at += 1
        else:
            break
    return list(words[at:])


def find_script(service: Service) -> Script | None:
    """Return the script that the service passes to a shell, if it does."""
    words = list_words(service)
    call = strip_wrappers(words)
    if not call or posixpath.basename(call[0]) not in SHELLS:
        return None
    in_entrypoint = len(split_command(service.get_command("entrypoint")))
    for at in range(len(words) - len(call) + 2, len(words)):
        if SHELL_SCRIPT_FLAG.fullmatch(words[at - 1]):
            return Script("entrypoint", at, words[at]) if at < in_entrypoint else Script("command", at - in_entrypoint, words[at])
    return None


def list_calls(script: str) -> Iterator[list[re.Match[str]]]:
    """Yield the words of each simple command in a script."""
    code = HERE_DOCUMENT.sub(lambda match: match[0].removesuffix(match[2]).ljust(len(match[0])), script)
    words: list[re.Match[str]] = []
    for token in TOKEN.finditer(f"{code}\n;"):
        if token.lastgroup == "word":
            words.append(token)
        elif token.lastgroup == "end" and words:
            yield words
            words = []


def insert_into_script(service: Service, script: Script, insertions: Mapping[int, str]) -> None:
    """Insert each text at its offset in the script."""
    command = service.get_command(script.key)
    for offset, text in sorted(insertions.items(), reverse=True):
        command = _insert(command, script.position, offset, text)
    set_command(service, script.key, command)


def _insert(command: Command, position: int, offset: int, text: str) -> Command:
    words = split_command(command)
    before = "".join(words[:position]) + words[position][:offset]
    words[position] = words[position][:offset] + text + words[position][offset:]
    if not isinstance(command, str):
        return words
    # A string must stay one: Compose expands variables before it splits it, and its versions read backslashes differently.
    marks = [0, *(match.start() for match in SIGNIFICANT.finditer(command)), len(command)]
    count = len(SIGNIFICANT.findall(before))
    for at in range(marks[count], marks[count + 1] + 1):
        candidate = command[:at] + text + command[at:]
        try:
            if shlex.split(candidate) == words:
                return candidate
        except ValueError:  # it has separated a quote from its backslash
            continue
    raise Unwritable("the quoting of a script leaves no place for the change")


def has_secret(command: Command) -> bool:
    """Return whether a command spells out a secret."""
    return has_written_secret(command if isinstance(command, str) else " ".join(command))


def set_command(service: Service, key: str, command: Command) -> None:
    """Set the "entrypoint" or "command" in the override."""
    if has_secret(command):
        raise Unwritable(f"the {key} of {service.name} has a password, which the file would repeat; move that into a variable")
    # A new entry point would drop the image's command.
    if key == "entrypoint" and service.written.get("command") is None and (inherited := service.get_command("command")):
        service.changed["command"] = inherited
    service.changed[key] = command
