"""Asks Compose about the user's project. Its answers have secrets in clear text, so they are compared, but never written or quoted."""

from __future__ import annotations

import json
import os
import re
import tempfile
from collections.abc import Sequence
from functools import cached_property
from pathlib import Path

import yaml
from msgspec.structs import replace

from splitbrain.harness.clusters.docker.compose.model import Model, unescape_dollars
from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.compose.scratch import choose_scratch_options
from splitbrain.harness.clusters.docker.copies.project.resolve import resolve_model
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.run.overrides.errors import Unwritable


class Project:
    """The files of a project. `name` is that of a running one, which need not follow from them.

    With `has_listed_files`, the user has named each file, as with `-f`.
    """

    def __init__(self, source: CopySource, name: str = "", has_listed_files: bool = False) -> None:
        self.source, self.name, self.has_listed_files = source, name, has_listed_files

    @property
    def default_name(self) -> str:
        """A name after its folder. The model's will not do, since a copy that is still up has put its own into the environment."""
        return re.sub(r"[^-_a-z0-9]", "", Path(self.source.folder).name.lower()).lstrip("-_") or "default"

    @cached_property
    def compose(self) -> Compose:
        return Compose()

    @cached_property
    def model(self) -> Model:
        """The resolved project, without the override."""
        try:
            return resolve_model(self.compose, self.source)
        except SplitbrainError as error:
            raise Unwritable(f"it could not be checked: {error.seen}") from error

    def enable(self, service: str, profiles: Sequence[str]) -> None:
        """Enable one of a service's profiles, if the project would lack it otherwise. A running project does not tell its profiles."""
        if profiles and service not in self.model["services"]:
            self.source = replace(self.source, profiles=(*self.source.profiles, profiles[0]))
            del self.model

    def resolve_with(self, override: str) -> Model:
        """Return the resolved project with an override of this content."""
        with tempfile.TemporaryDirectory(**choose_scratch_options()) as folder:
            file = Path(folder, "fix.yaml")
            file.write_text(override, encoding="utf-8")
            source = replace(self.source, files=(*self.source.files, str(file)))
            try:
                return resolve_model(self.compose, source)
            except SplitbrainError as error:
                words = error.seen.removeprefix(f"Compose rejects {', '.join(source.files)}: ").replace(str(file), file.name)
                raise Unwritable(f"Compose rejects the project with it: {words}") from error

    def expand_path(self, path: str, env_files: Sequence[str]) -> str:
        """Return a path with the values of its variables. Later files override earlier ones, and need not exist."""
        if "$" not in path:
            return path
        service = {"image": "none", "labels": {"path": f"={path}"}}  # the prefix keeps it a string
        with tempfile.NamedTemporaryFile("w", suffix=".json", **choose_scratch_options()) as question:
            json.dump({"services": {"question": service}}, question)
            question.flush()
            source = CopySource((question.name,), env_files=tuple(filter(os.path.isfile, env_files)), project_directory=self.source.folder)
            completed = self.compose.run([*self.compose.list_options(source), "--project-name=question", "config"])
        if completed.code:
            raise Unwritable(f"Compose cannot expand the path {path}")
        return unescape_dollars(yaml.safe_load(completed.stdout)["services"]["question"]["labels"]["path"][1:])

    def list_words(self, files: Sequence[str]) -> list[str]:
        """Return the words with which a Compose command for the project begins, in the current folder, if it names these files."""
        options = [("-p", self.name)] if self.name else []
        options += [("-f", os.path.relpath(file)) for file in files]
        options += [("--profile", name) for name in self.source.profiles]
        options += [("--env-file", os.path.relpath(file)) for file in self.source.env_files]
        if self.source.project_directory:
            options.append(("--project-directory", os.path.relpath(self.source.project_directory)))
        return [*self.compose.program, *(word for option in options for word in option)]
