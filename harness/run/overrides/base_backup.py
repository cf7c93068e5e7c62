"""Lets a PostgreSQL replica skip its `pg_basebackup` once it has the data."""

from __future__ import annotations

import itertools
import posixpath

from splitbrain.harness.core.protocols.containers import find_option_value
from splitbrain.harness.run.overrides import scripts
from splitbrain.harness.run.overrides.services import Service, Unwritable

LAST_FILE = "global/pg_control"  # of a base backup, so one that was interrupted lacks it


def guard_base_backup(service: Service) -> None:
    """Put a test for a complete backup before each call in the service's script."""
    script = scripts.find_script(service)
    insertions = {}
    for call in scripts.list_calls(script.text if script is not None else ""):
        words = [word[0] for word in call]
        program = scripts.strip_wrappers(words)
        folder = find_option_value(program, "-D", "--pgdata")
        if not folder or posixpath.basename(program[0]) != "pg_basebackup":
            continue
        keywords = list(itertools.takewhile(lambda word: word in scripts.KEYWORDS, words))
        operator = "&& !" if "!" in keywords else "||"
        insertions[call[len(keywords)].start()] = f"test -s {folder}/{LAST_FILE} {operator} "
    if script is None or not insertions:
        raise Unwritable(f"{service.name} calls pg_basebackup outside the Compose files, so its script must be changed in place")
    scripts.insert_into_script(service, script, insertions)
