"""Leads from what users of other tools type to the command or option that they mean."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Any

from splitbrain.harness.core.settings.compose_option import FILE_SUFFIXES

# Of the options on the right, the first that the command has is suggested.
OPTIONS_BY_SYNONYMS = {
    ("--fault", "--faults", "--chaos", "--nemeses"): ("--nemesis",),
    ("--duration", "--time", "--for", "--time-limit", "-t"): ("--for", "--time-limit"),
    ("--project", "--project-name", "-p", "--compose-file", "--file", "-f"): ("--compose",),
    ("--clients", "--threads"): ("--concurrency",),
    ("--verbose", "-v"): ("--details",),
}
RUN_SYNONYMS = ("test", "up", "start", "compose")


def suggest_option(error: Any) -> str:
    """Return the option that was meant by the unknown one in a parsing error, or by a surplus Compose file; or else ""."""
    if getattr(error, "ctx", None) is None:
        return ""
    known = {name for parameter in error.ctx.command.params for name in parameter.opts}
    if type(error).__name__ != "NoSuchOption":
        is_surplus_file = "extra argument" in error.message and error.message.rstrip(")").endswith(FILE_SUFFIXES)
        return "--compose for each Compose file" if is_surplus_file and "--file" in known else ""
    meant = next((options for synonyms, options in OPTIONS_BY_SYNONYMS.items() if error.option_name in synonyms), ())
    return next((option for option in meant if option in known), "")


def suggest_command(arguments: Sequence[str]) -> str:
    """Return the command for arguments that do not begin with one, or "". Only files are repeated, since other words may be secret."""
    files = [word for word in arguments if not set(word) & set(":=") and (word.endswith(FILE_SUFFIXES) or word == ".")]
    command = next((word for word in arguments if word in ("look", "search")), "run")
    if arguments[0] in ("-f", "--file") and files:
        return shlex.join(["splitbrain", command, *(word for file in files for word in ("-f", file))])
    if arguments[0] in (*RUN_SYNONYMS, *files) or (arguments[0] == "--compose" and files):
        return shlex.join(["splitbrain", command, *files])
    return ""
