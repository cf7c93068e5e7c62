"""Finds the programs that a Compose command runs, also within `sh -c`, and inserts text without changing any of the user's quoting."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.core.secrets.written_secrets import has_written_secret
from splitbrain.harness.core.util import shell_syntax
from splitbrain.harness.core.util.launchers import INIT_PROGRAMS, SHELLS, USER_LAUNCHERS, WRAPPERS
from splitbrain.harness.core.util.shell_syntax import KEYWORDS, Token
from splitbrain.harness.core.util.shell_words import SHELL_SCRIPT_FLAG
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.services import OWN_VARIABLES, Command, Insertion, Service

PRELUDE = "fix-prelude"  # the name in `sh -c SCRIPT NAME` of a shell that an override has added, and that runs its further arguments
RUNS_ITS_ARGUMENTS = re.compile(r"exec|python[\d.]*|--|.*entrypoint(\.sh)?")
HAS_OWN_OPTIONS = re.compile("|".join((*INIT_PROGRAMS, *WRAPPERS)))  # these run their arguments too
RUNS_WHAT_FOLLOWS = re.compile(rf"{HAS_OWN_OPTIONS.pattern}|runuser|sudo|wait.*|.*\.sh")  # after `--`, unlike `chown -- postgres`
TAKES_USER_NAME = ("su", "runuser", "sudo")  # `postgres` after these is no program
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
        if name in SHELLS and PRELUDE in words[at + 3 : at + 4]:
            at += 4
        elif name in USER_LAUNCHERS:
            at += 2
        elif HAS_OWN_OPTIONS.fullmatch(name):
            at += 1
            while at < len(words) and (words[at].startswith("-") or words[at].isdigit()):
                at += 1
        elif name in KEYWORDS or ASSIGNMENT.match(words[at]) or RUNS_ITS_ARGUMENTS.fullmatch(name):
            at += 1
        else:
            break
    return list(words[at:])


def list_tails(words: Sequence[str]) -> list[Sequence[str]]:
    """Return a call, and what it may run in turn: the words after a launcher's `--`, as in `wait-for db -- redis-server`."""
    tails = [words]
    for at, word in enumerate(words):
        if word == "--" and any(RUNS_WHAT_FOLLOWS.fullmatch(posixpath.basename(earlier)) for earlier in words[:at]):
            tails.append(words[at + 1 :])
    return tails


def list_launches(service: Service) -> list[Sequence[str]]:
    """Return the calls that the service's start may end in. Whatever its name, an entry script is given a command to run it."""
    launches = list_tails(list_words(service))
    entry = strip_wrappers(split_command(service.get_command("entrypoint")))
    if len(entry) == 2 and posixpath.basename(entry[0]) in SHELLS:
        del entry[0]
    if len(entry) == 1 and not entry[0].startswith("-") and posixpath.basename(entry[0]) not in (*SHELLS, *TAKES_USER_NAME):
        launches.append(split_command(service.get_command("command")))
    return launches


def find_script(service: Service) -> Script | None:
    """Return the script that the service passes to a shell, if it does."""
    words = list_words(service)
    calls = map(strip_wrappers, list_launches(service))
    call = next((call for call in calls if call and posixpath.basename(call[0]) in SHELLS and _locate_script(call)), None)
    if call is None:
        return None
    at = len(words) - len(call) + _locate_script(call)
    in_entrypoint = len(split_command(service.get_command("entrypoint")))
    return Script("entrypoint", at, words[at]) if at < in_entrypoint else Script("command", at - in_entrypoint, words[at])


def _locate_script(call: Sequence[str]) -> int:
    """Return the position of the script in a shell's call, or 0."""
    return next((at for at in range(2, len(call)) if SHELL_SCRIPT_FLAG.fullmatch(call[at - 1])), 0)


def list_calls(script: str) -> list[list[Token]]:
    """Return the words of each simple command in a script, as the Compose file has them."""
    calls = shell_syntax.list_calls(_hide_escapes(script))
    return [[word._replace(text=script[word.start : word.end]) for word in call] for call in calls]


def _hide_escapes(text: str) -> str:
    """Return a text of the same length, in which Compose's `$$` reads as the `$` that a shell gets."""
    return text.replace("$$", "_$")


def insert_into_script(service: Service, script: Script, insertions: Mapping[int, str]) -> None:
    """Insert each text at its offset in the script."""
    command = service.get_command(script.key)
    for offset, text in sorted(insertions.items(), reverse=True):
        command = _insert(command, script.position, offset, text)
    set_command(service, script.key, command, list(map(Insertion, insertions.values())))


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
    return has_written_secret(_join(command))


def _join(command: Command) -> str:
    return command if isinstance(command, str) else " ".join(command)


def has_operator(command: Command) -> bool:
    """Return whether a command is a string with a shell's operator, at which Compose 2 ends it."""
    if not isinstance(command, str):
        return False
    return any(token.kind != "word" and token.text != "\n" for token in shell_syntax.list_tokens(_hide_escapes(command)))


def explain_unrepeatable(service: Service, key: str, command: Command) -> str:
    """Return why the override must not have this "entrypoint" or "command", or ""."""
    if has_secret(command):
        return f"the {key} of {service.name} has a password, which the file would repeat; move that into a variable"
    if service.has_own_variables(key, _join(command)):
        return f"the {key} of {service.name} {OWN_VARIABLES}"
    return ""


def set_command(service: Service, key: str, command: Command, insertions: Sequence[Insertion]) -> None:
    """Set the "entrypoint" or "command" in the override. It differs from the user's by the insertions."""
    if why := explain_unrepeatable(service, key, command):
        raise Unwritable(why)
    service.insertions += insertions
    # A new entry point would drop the image's command.
    if key == "entrypoint" and service.written.get("command") is None and (inherited := service.get_command("command")):
        service.changed["command"] = inherited
    service.changed[key] = command
