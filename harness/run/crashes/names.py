"""Turns a file's path into a glob that also matches its successors, and the same file in another run.

Numbers, hashes, their two-digit folders, UUIDs, temporary names and the run's id become `*`: `wal/0000-01ab.wal` gives `./wal/*.wal`.
"""

from __future__ import annotations

import glob
import re
from functools import lru_cache

from splitbrain.harness.core.protocols.points import translate_glob

WILDCARD = "\0"  # until the rest is escaped; no path has it
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_TEMPORARY = re.compile(r"(?<![A-Za-z])(tmp\.?)(?:[a-z0-9_]{8}|[A-Za-z0-9]{6}|[A-Za-z0-9]{10})(?![A-Za-z0-9])")  # Python, Rust, mktemp
_HASH_FOLDER = re.compile(r"(?<![^/])(?!db/)[a-f]{2}(?=/)")  # as in objects/ab/cdef01; one with a digit counts as a number
_HEX_SUFFIX = re.compile(r"(?<![^/])(log|snapshot)\.(?!db$)[a-f]+$")  # ZooKeeper's log.ea follows log.e9; other such suffixes name formats
_VERSIONED_SUFFIX = re.compile(r"\.(sqlite3|h5|bz2|lz4)")  # a format's name, unlike .log2
_WORD = re.compile(r"\.?[A-Za-z0-9]+")
_HEX = re.compile(r"[0-9a-f]+|[0-9A-F]+")
_NUMBERED = re.compile(r"([a-z]+|[A-Z]+|[A-Z][a-z]+)\d+")
_CAMEL_CASE = re.compile(r"[A-Z]?[a-z]{2,}([A-Z][a-z]{2,})*[A-Z]{0,3}")
MIN_RANDOM_CHARS = 6


@lru_cache(maxsize=4096)
def generalize_path(path: str, run_id: str) -> str:
    """Return the glob for a path that is relative to the data folder; "" stays ""."""
    if not path:
        return ""
    text = _UUID.sub(WILDCARD, path.removeprefix("./").replace(run_id, WILDCARD))
    text = _HEX_SUFFIX.sub(rf"\1.{WILDCARD}", _HASH_FOLDER.sub(WILDCARD, text))
    text = _WORD.sub(_generalize_word, _TEMPORARY.sub(rf"\1{WILDCARD}", text))
    return "./" + glob.escape(re.sub(f"{WILDCARD}([-_]?{WILDCARD})+", WILDCARD, text)).replace(WILDCARD, "*")


def belongs_to_glob(path: str, run_id: str, learned: str) -> bool:
    """Return whether a path that a learned glob matches is one of the files that it stands for. `*` also matches `1_fsm`, which is not.

    A stored glob may have a name where `generalize_path` has a wildcard.
    """
    own = generalize_path(path, run_id)
    return own == learned or bool(re.search(translate_glob(own), learned.removeprefix("./")))


def _generalize_word(match: re.Match[str]) -> str:
    dot, word = match[0][: match[0].startswith(".")], match[0].removeprefix(".")
    if _VERSIONED_SUFFIX.fullmatch(match[0]):
        return match[0]
    if word.isalpha():
        is_random = len(word) >= MIN_RANDOM_CHARS and not (word.isupper() or _CAMEL_CASE.fullmatch(word))
        return dot + WILDCARD if is_random else match[0]
    numbered = None if _HEX.fullmatch(word) else _NUMBERED.fullmatch(word)
    return dot + (numbered[1] if numbered else "") + WILDCARD
