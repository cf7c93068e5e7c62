"""Reads which programs a command line runs, however it is spelled."""

from __future__ import annotations

import os.path
import re
from collections.abc import Iterable, Sequence

# These run another program, which one of their arguments names.
SHELLS = ("sh", "bash", "ash", "dash")
INIT_PROGRAMS = ("docker-init", "tini", "tini-static", "dumb-init", "catatonit")
WRAPPERS = ("env", "nice", "nohup", "numactl", "setpriv")  # they become that program, so they leave no process of their own
USER_LAUNCHERS = ("gosu", "su-exec", "s6-setuidgid")  # their first argument is a user
LAUNCHER = re.compile("|".join((*SHELLS, *INIT_PROGRAMS, *WRAPPERS, r"exec|(python|pypy|perl)[\d.]*|ld-.*\.so.*|.*entrypoint(\.sh)?")))
SCRIPT_SUFFIX = re.compile(r"(/__main__|\.__main__)?(\.py[cz]?|\.pex)?:?$")
IDLE_COMMAND = re.compile(r"(\S*/)?(\S*coreutils .*/)?(sleep (inf\w*|[3-9]\d\d|\d{4,}|\d\d+m|\d+[hd])|tail -[fF] /dev/null)")
WAITING_PARENT = re.compile(rf"(\S*/)?({'|'.join((*SHELLS, *INIT_PROGRAMS))})( .*)?")
OPTION_OR_VARIABLE = re.compile(r"-|\w+=|\d+$")


def strip_launchers(argv: Sequence[str]) -> tuple[str, ...]:
    """Return a command line from its real program on: `dumb-init python3 -u /app.py x` becomes `/app.py x`."""
    for index, word in enumerate(argv):
        name = os.path.basename(word)
        is_user = index > 0 and os.path.basename(argv[index - 1]) in USER_LAUNCHERS
        if not (is_user or name in USER_LAUNCHERS or LAUNCHER.fullmatch(name) or OPTION_OR_VARIABLE.match(word)):
            return tuple(argv[index:])
    return ()


def name_program(argv: Sequence[str]) -> str:
    """Return the name of a command line's real program, without its folder, Python's suffixes, or the colon of a process title."""
    words = strip_launchers(" ".join(argv).split())
    return os.path.basename(SCRIPT_SUFFIX.sub("", words[0])) if words else ""


def is_idle(command_lines: Iterable[str]) -> bool:
    """Return whether these processes do nothing but keep their container alive, perhaps at the end of a script."""
    programs = [line for line in command_lines if not WAITING_PARENT.fullmatch(line)]
    return bool(programs) and all(map(IDLE_COMMAND.fullmatch, programs))
