"""Lets a PostgreSQL replica skip its `pg_basebackup` once it has the data."""

from __future__ import annotations

import itertools
import posixpath
import re
from collections.abc import Sequence

from splitbrain.harness.core.protocols.containers import find_option_value
from splitbrain.harness.core.util.shell_syntax import KEYWORDS, Token
from splitbrain.harness.run.overrides import scripts
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.services import Service

PROGRAM = "pg_basebackup"
LAST_FILE = "global/pg_control"  # of a base backup, so one that was interrupted lacks it
SHORT_OPTION = re.compile(r"-[CkNnPRvWwz]*D(.*)", re.DOTALL)  # it may follow options without a value, and its own may follow at once
PIPE = re.compile(r"[^;|()\n]*\|[\s\\]*")  # what stands between two calls of a pipeline
ENDS_OF_BLOCKS = ("}", "done", "fi", "esac")
Call = Sequence[Token]


def guard_base_backup(service: Service) -> None:
    """Put a test for a complete backup before each call in the service's script. Braces keep the operators around it as they are."""
    script = scripts.find_script(service)
    text = script.text if script is not None else ""
    calls = scripts.list_calls(text)
    insertions = {}
    for at, call in enumerate(calls):
        program = scripts.strip_wrappers([word.text for word in call])
        folder = _find_folder(program)
        if folder and posixpath.basename(program[0]) == PROGRAM:
            insertions[_find_start(text, calls[: at + 1])] = f"{{ test -s {folder}/{LAST_FILE} || "
            insertions[call[-1].end] = "; }"
    if script is not None and insertions:
        scripts.insert_into_script(service, script, insertions)
    elif any(PROGRAM in word for word in scripts.list_words(service)):
        raise Unwritable(f"Splitbrain cannot edit this form of the call of {PROGRAM} in {service.name}, so it must be changed in place")
    else:
        raise Unwritable(f"{service.name} calls {PROGRAM} outside the Compose files, so its script must be changed in place")


def _find_folder(program: Sequence[str]) -> str:
    for word, following in itertools.pairwise([*program, ""]):
        if option := SHORT_OPTION.fullmatch(word):
            return option[1] or following
    return find_option_value(program, "--pgdata")


def _find_start(script: str, calls: Sequence[Call]) -> int:
    """Return where the last call begins, together with those that write into it. These would die if it did not read."""
    *earlier, first = calls
    for call in reversed(earlier):
        gap = script[call[-1].end : first[0].start]
        if not PIPE.fullmatch(gap) or call[0].text in ENDS_OF_BLOCKS or first[0].text in KEYWORDS:
            break
        first = call
    return next(word for word in first if word.text not in KEYWORDS).start
