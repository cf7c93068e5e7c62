"""Seals a text that may be a secret, so that only this user on this machine can read it again.

The key is in the user's state folder, outside every store, and the text itself is written nowhere. The cipher is AES-SIV (RFC 5297), so
equal texts get equal seals, and the settings of two runs can still be compared.
"""

from __future__ import annotations

import base64
import contextlib
import os
import re
import tempfile
from pathlib import Path

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.util.state_folder import is_private, list_state_folders, prepare_state_folder

PREFIX = "sealed:"
SEAL = re.compile(rf"{PREFIX}[\w-]{{43,}}", re.ASCII)
KEY_FILE, KEY_BYTES = "sealing.key", 32
BLOCK_BYTES = 16  # a text is padded to a multiple of this, which hides its exact length


def seal(text: str) -> str:
    """Return a word that stands for the text. Raise UsageError if no key can be kept."""
    from cryptography.hazmat.primitives.ciphers.aead import AESSIV  # few commands need it

    data = os.fsencode(text) + b"."  # the dot marks where the padding begins
    padded = data + b"\0" * (-len(data) % BLOCK_BYTES)
    key = next(iter(_read_keys()), None) or _create_key()
    return PREFIX + base64.urlsafe_b64encode(AESSIV(key).encrypt(padded, None)).decode().rstrip("=")


def unseal(word: str) -> str | None:
    """Return the text that a seal stands for, or None if it is damaged or was made with another key."""
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESSIV

    for key in _read_keys():
        with contextlib.suppress(InvalidTag, ValueError):
            padded = AESSIV(key).decrypt(base64.urlsafe_b64decode(word.removeprefix(PREFIX) + "=="), None)
            return os.fsdecode(padded.rstrip(b"\0").removesuffix(b"."))
    return None


def _read_keys() -> list[bytes]:
    keys = []
    for folder in filter(is_private, list_state_folders()):
        with contextlib.suppress(OSError):
            keys.append((folder / KEY_FILE).read_bytes())
    return [key for key in keys if len(key) == KEY_BYTES]


def _create_key() -> bytes:
    """Create a key in the first state folder that takes one, and return it."""
    for folder in list_state_folders():
        with contextlib.suppress(OSError):
            if prepare_state_folder(folder):
                _write_key(folder / KEY_FILE)
        if keys := _read_keys():
            return keys[0]
    raise UsageError("the key that protects your commands' arguments cannot be written", way_out="set XDG_STATE_HOME to a folder of yours")


def _write_key(path: Path) -> None:
    """Write a key that only the user can read. A link never replaces a file, so commands that start together agree on one key."""
    with tempfile.NamedTemporaryFile(dir=path.parent, buffering=0) as file:
        file.write(os.urandom(KEY_BYTES))
        os.fsync(file.fileno())
        os.link(file.name, path)
