"""Describes the files of settings in a project's folders for the search for secrets. An application finds such a file by itself.

A folder may be a whole source tree, or hold a million uploads. So the search goes breadth first, passes over what is no setting of the
project, and has limits. harness/core/secrets/README.md states them.
"""

from __future__ import annotations

import contextlib
import functools
import os
import posixpath
import re
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice

from splitbrain.harness.core.secrets.secret_search import MAX_FILE_BYTES, Settings
from splitbrain.harness.core.secrets.settings_files import find_file_secrets, list_variables

MAX_DEPTH = 6  # services/api/src/main/resources/config/
MAX_ENTRIES, MAX_FOLDER_ENTRIES = 50_000, 5_000
MAX_FILES, MAX_BYTES = 500, 2 << 20
ENV_FILE = re.compile(r"\.env(?:[._-].*)?|.*\.env|\.flaskenv")
SETTINGS_FILE = re.compile(
    r".*\.(?:ini|cfg|cnf|conf|config|ya?ml|toml|json[c5]?|properties|hcl|tfvars|xml|acl)|\.(?:npmrc|pypirc)|credentials", re.IGNORECASE
)
LIKELY_FILE = re.compile(r"\.env|conf|setting|secret|credential|application|parameters|database", re.IGNORECASE)
MANIFEST_OR_TEXTS = re.compile(r"(?:package|composer|tsconfig.*|npm-shrinkwrap|.*[.-]lock)\.(?:json|ya?ml)|[Mm]essages.*\.properties")
SKIPPED_FOLDERS = frozenset({
    ".git", ".hg", ".svn", "node_modules", "bower_components", "vendor", "site-packages", "dist-packages", ".venv", "venv", ".tox",
    ".yarn", ".pnpm-store", ".gradle", ".m2", ".terraform", ".next", ".nuxt", ".cache", "__pycache__", ".mypy_cache",
    "locale", "locales", "lang", "i18n", "translations",
})  # fmt: skip
SYSTEM_FOLDER = re.compile(r"/|(?:/var)?/run|/dev|/(?:proc|sys|var/lib/docker)(?:/.*)?")  # as a monitoring agent mounts them


@functools.cache  # a project is inspected many times
def describe_folder(path: str) -> list[Settings]:
    """Describe the files of settings in a folder of this machine, or the file at this path. What cannot be read is left out."""
    if SYSTEM_FOLDER.fullmatch(path):
        return []
    found = _list_files(path) if os.path.isdir(path) else filter(is_settings_file, [path])
    likely_first = sorted(found, key=lambda file: LIKELY_FILE.search(file.removeprefix(path)) is None)
    return describe_files(dict(_read_files(likely_first[:MAX_FILES])))


def describe_files(files: Mapping[str, str]) -> list[Settings]:
    """Describe files, given path -> text. A `.env` is a private place like the project's own; in the others, names decide."""
    described = []
    for path, text in files.items():
        described.append(Settings(declared=find_file_secrets(path, text)))
        if ENV_FILE.fullmatch(posixpath.basename(path)):
            described += [Settings(variables=variable, public=frozenset()) for variable in list_variables(text)]
    return described


def is_settings_file(path: str) -> bool:
    """Return whether a file of this name may have settings."""
    name = posixpath.basename(path)
    return bool(ENV_FILE.fullmatch(name) or SETTINGS_FILE.fullmatch(name)) and not MANIFEST_OR_TEXTS.fullmatch(name)


def _list_files(top: str) -> Iterator[str]:
    """Yield the files of settings below a folder, the shallow ones first. Links to folders are not followed."""
    pending, entries_left = deque([(top, 0)]), MAX_ENTRIES
    while pending and entries_left > 0:
        folder, depth = pending.popleft()
        with contextlib.suppress(OSError), os.scandir(folder) as listing:
            entries = {entry.name: entry for entry in islice(listing, MAX_FOLDER_ENTRIES)}
            if "plan.toml" in entries and ".gitignore" in entries:  # a stored run, whose `token` is the id of a fault
                continue
            entries_left -= len(entries)
            for name, entry in sorted(entries.items()):
                if not entry.is_dir(follow_symlinks=False):
                    yield from filter(is_settings_file, [entry.path])
                elif depth < MAX_DEPTH and name not in SKIPPED_FOLDERS:
                    pending.append((entry.path, depth + 1))


def _read_files(paths: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield each path with its text, as far as the limits allow."""
    bytes_left = MAX_BYTES
    for path in paths:
        with contextlib.suppress(OSError):
            if os.path.isfile(path) and (size := os.path.getsize(path)) <= min(MAX_FILE_BYTES, bytes_left):  # a pipe would block
                bytes_left -= size
                with open(path, encoding="utf-8-sig", errors="replace") as file:
                    yield path, file.read(MAX_FILE_BYTES)
