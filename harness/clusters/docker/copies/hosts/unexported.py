"""Refuses a stack that depends on `.env`.

Compose reads that file, but `docker stack deploy` takes only the shell's variables (`getConfigDetails` in `cli/command/stack/loader.go` of
https://github.com/docker/cli). Many people export the file first, so nothing here shows which of the two stacks is the deployed one.
"""

from __future__ import annotations

import os
import re
import shlex
import tempfile
from pathlib import Path

from msgspec.structs import replace

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.compose.scratch import choose_scratch_options
from splitbrain.harness.clusters.docker.copies.project.resolve import NOTES, resolve_model
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import CopySource

ASSIGNED_NAME = re.compile(r"^\s*(?:export\s+)?(\w+)\s*[=:]", re.MULTILINE)


def refuse_unexported_variables(compose: Compose, source: CopySource) -> None:
    """Raise UsageError if the stack is another without `.env`, unless the user has named the files with its variables."""
    (env_file, *_), files = source.variable_files, tuple(filter(None, (*source.files, source.change)))
    if source.env_files or not (unexported := set(ASSIGNED_NAME.findall(_read_text(env_file))) - os.environ.keys()):
        return
    if not _needs_env_file(compose, replace(source, files=files)):
        return
    # Only the names that the stack spells out are shown. Another may be a line of a key.
    names = ", ".join(sorted(unexported.intersection(re.findall(r"\w+", "\n".join(map(_read_text, files)))))) or "variables"
    path = os.path.relpath(env_file)
    export = f"set -a; . {shlex.quote(os.path.join(os.curdir, path))}; set +a"
    raise UsageError(
        f"{os.path.basename(files[0])} takes {names} from {path}, which `docker stack deploy` does not read",
        "nothing was started",
        f"if you export that file before you deploy (`{export}`), do so here too, or add --env-file {shlex.quote(path)}; "
        "if you deploy without it, run `touch empty.env`, and add --env-file empty.env",
    )


def _needs_env_file(compose: Compose, source: CopySource) -> bool:
    with_file = resolve_model(compose, source)
    with tempfile.NamedTemporaryFile("w", suffix=".env", **choose_scratch_options()) as stand_in:
        stand_in.write(f"COMPOSE_PROJECT_NAME={with_file['name']}\n")  # a stack gets its name from the command that deploys it
        stand_in.flush()
        try:
            without_file = resolve_model(compose, replace(source, env_files=(stand_in.name,)))
        except UsageError:
            return True
    return _drop_notes(with_file) != _drop_notes(without_file)


def _drop_notes(model: Model) -> Model:
    return {key: value for key, value in model.items() if key != NOTES}


def _read_text(file: str) -> str:
    """Compose has read the file already, if it is one."""
    return Path(file).read_text(encoding="utf-8-sig", errors="replace") if os.path.isfile(file) else ""
