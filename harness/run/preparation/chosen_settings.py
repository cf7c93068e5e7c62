"""Tells which settings the user wants tested otherwise than the original has them."""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.verdicts.fix_steps import STEPS_KEY


class ChosenSettings(NamedTuple):
    """The text of the set-up command and of the fixes among a copy's files. The steps of a fix would change the original too."""

    text: str = ""
    has_set_up: bool = False

    @classmethod
    def read(cls, source: CopySource) -> ChosenSettings:
        """Return those of a copy."""
        texts = (Path(file).read_text(encoding="utf-8", errors="replace") for file in source.files)
        return cls("\n".join([source.set_up, *(text for text in texts if STEPS_KEY in text)]), bool(source.set_up))

    def has(self, setting: str) -> bool:
        """Return whether the text names a setting, which may be qualified: `postgresql.use_slots`, `quorum of main`."""
        name = setting.partition(" ")[0].rpartition(".")[2]
        return re.search(rf"(?<!\w){re.escape(name)}(?![\w-])", self.text, re.IGNORECASE) is not None
