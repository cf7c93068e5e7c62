"""How a client program is started, apart from its name."""

from __future__ import annotations

import os
import shlex
from collections.abc import Collection
from typing import NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.secrets.masking import MASK, find_passwords, find_url_passwords
from splitbrain.harness.core.secrets.password_syntax import find_stated_passwords
from splitbrain.harness.core.settings.client_arguments import open_arguments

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
    """Return the words of the option `args`. Raise UsageError if that fails, or if it states a password that is none of `references`."""
    words = open_arguments(text)
    if any(word.endswith(MASK) for word in words):
        raise UsageError(f"the client's arguments have {MASK}, which stands for a value that is not shown", way_out="write that value")
    command = shlex.join(words)
    if {*find_stated_passwords(command), *find_url_passwords(command), *find_passwords(command)}.difference(references):
        raise UsageError("the client's arguments have a password, which would be stored with the run", way_out=PASSWORD_HINT)
    return tuple(words)
