"""Decides whether a command or a configuration, with its variables unexpanded, may be repeated in a run's folder."""

from __future__ import annotations

import re

from splitbrain.harness.core.secrets.masking import MASK, has_secret

REFERENCE = "${NAME}"
_DEFAULT = re.compile(r"\$+\{\w+:?[-=+]([^{}]+)\}")
_REFERENCE = re.compile(r"\$+(?:\w+|\{[^{}]*\})")
_PREFIX = re.compile(re.escape(REFERENCE) + r"(?=\w)")
_PGPASS_LINE = re.compile(r""":(?:\d+|\*):[^\s:]+:[^\s:]+:[^\s$"'\\]""")


def has_written_secret(text: str) -> bool:
    """Return whether the text spells out a secret, also as a variable's default, or had one that is now masked."""
    spelled = _DEFAULT.sub(r"\1", text)
    spelled = _REFERENCE.sub(REFERENCE, spelled)
    spelled = _PREFIX.sub("", spelled)
    return MASK in text or has_secret(spelled) or _PGPASS_LINE.search(spelled) is not None
