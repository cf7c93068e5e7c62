"""Lets Compose resolve the user's files."""

from __future__ import annotations

import json

from splitbrain.harness.clusters.docker.copies.blueprint import Model
from splitbrain.harness.clusters.docker.copies.program import Compose, quote_last_words
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import CopySource


def resolve_model(compose: Compose, source: CopySource) -> Model:
    """Return the original project, with its `name`. Raise UsageError if Compose rejects it."""
    words = [*(f"--file={file}" for file in source.files), *(f"--profile={name}" for name in source.profiles)]
    completed = compose.run([*words, "config", "--format", "json"])
    if completed.code:
        raise UsageError(f"Compose rejects {source.files[0]}: {quote_last_words(completed)}", "nothing was started", "correct the file")
    return dict(json.loads(completed.stdout))
