"""The steps that start a disposable copy of a Compose project, and remove it again."""

from __future__ import annotations

import contextlib
import json
import secrets
import tempfile
from collections.abc import Iterator
from pathlib import Path

from splitbrain.harness.clusters.docker.copies.isolation import isolate_model
from splitbrain.harness.clusters.docker.copies.program import Compose, quote_last_words
from splitbrain.harness.clusters.docker.copies.resolve import resolve_model
from splitbrain.harness.clusters.docker.created import remove_run
from splitbrain.harness.clusters.docker.engine import Engine
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.copies import Copy, CopySource


@contextlib.contextmanager
def open_copy(source: CopySource, say: Say) -> Iterator[Copy]:
    """Start a copy, yield it once it is ready, and remove it afterwards."""
    compose = Compose()
    blueprint = isolate_model(resolve_model(compose, source), source, secrets.token_hex(3))
    with contextlib.closing(Engine()) as engine, tempfile.TemporaryDirectory() as folder:
        try:
            file = Path(folder, "compose.json")
            file.write_text(json.dumps(blueprint.model))
            copy = Copy(blueprint.id, blueprint.project, str(file), blueprint.original, {}, tuple(blueprint.notes))
            completed = compose.run(["up", "--detach", "--wait"], copy.environment)
            if completed.code:
                raise SetupError(f"the copy did not start: {quote_last_words(completed)}", "it was removed", "correct the file")
            yield copy
        finally:
            remove_run(engine, blueprint.id)
