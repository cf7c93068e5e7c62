"""Reads --client: a program, or a command line."""

from __future__ import annotations

import os.path
import shlex
import shutil

from splitbrain.harness.core.errors import UsageError


def read_client_option(text: str) -> dict[str, str]:
    """Return the options of the target `program`. Only a command with arguments, such as `python3 client.py`, is looked up on PATH."""
    try:
        words = [text] if os.path.exists(text) else shlex.split(text)
    except ValueError as error:
        raise UsageError("the client's command has a quote that is not closed", way_out="close it") from error
    if len(words) < 2:
        return {"client": os.path.abspath(text)}
    program, *arguments = words
    is_on_path = "/" not in program and not os.path.isfile(program) and shutil.which(program) is not None
    return {"client": program if is_on_path else os.path.abspath(program), "args": shlex.join(arguments)}
