"""How a client program is started, apart from its name."""

from __future__ import annotations

import os
import shlex
from collections.abc import Collection
from typing import NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.secrets.masking import find_passwords, find_url_passwords
from splitbrain.harness.core.secrets.password_syntax import find_stated_passwords

PASSWORD_HINT = 'let the program read a variable, or give it an option in a system file: options.password = "env:NAME"'


class Launch(NamedTuple):
    """A program's arguments, its working directory, and the variables that it gets besides those of the command."""

    arguments: tuple[str, ...] = ()
    folder: str | None = None
    variables: tuple[tuple[str, str], ...] = ()

    @property
    def environment(self) -> dict[str, str]:
        """All of its variables."""
        return {**os.environ, **dict(self.variables)}


PLAIN_LAUNCH = Launch()


def split_arguments(text: str, references: Collection[str] = ()) -> tuple[str, ...]:
    """Split the option `args` as a shell would. Raise UsageError if that fails, or if it has a password that is none of `references`."""
    if {*find_stated_passwords(text), *find_url_passwords(text), *find_passwords(text)}.difference(references):
        raise UsageError("the client's arguments have a password, which would be stored with the run", way_out=PASSWORD_HINT)
    try:
        return tuple(shlex.split(text))
    except ValueError as error:
        raise UsageError("the client's arguments have a quote that is not closed", way_out="close it") from error
