"""Detects whether a folder holds someone's own files, such as source code, documents or a home folder.

A volume or host folder may hold anything, and someone's work must not be damaged in place of a database's files. Detection uses file names
only. No database that we know of uses such names; if one does, the user must give its path explicitly (`ownership.py`).
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection

from .files import walk

USER_FILE_NAMES = re.compile(
    r"\.(git|hg|svn|gitignore|bashrc|profile|zshrc|ssh|venv|vscode|idea)|node_modules|site-packages|Desktop|Documents|id_(rsa|ed25519)"
    r"|(Make|Docker|Gem|Pip|Rake|Vagrant)file|(docker-)?compose\.ya?ml|CMakeLists\.txt|requirements\.txt|(package|composer|tsconfig)\.json"
    r"|pyproject\.toml|Cargo\.toml|go\.mod|pom\.xml|build\.gradle(\.kts)?"
)
USER_EXTENSIONS = re.compile(
    r"(?s).*\.(pyi?|ipynb|[cm]?[jt]s|[jt]sx|vue|svelte|java|kts?|scala|groovy|go|rs|c|h|cc|cpp|hpp|cs|vb|rb|php|pl|pm|swift|m|exs?|erl|hs|clj"
    r"|lua|r|jl|sh|bash|ps1|bat|tf|html?|s?css|less|md|rst|adoc|tex|docx?|od[tsp]|xlsx?|csv|pptx?|pdf|jpe?g|png|gif|heic|svg|webp|mp[34]|mov)"
)
UPPERCASE_EXTENSIONS = re.compile(r"(?s).*\.(JPE?G|PNG|HEIC|CR2|NEF|DNG|RAW|MOV|MP4|PDF|DOCX?|XLSX?|PPTX?)")  # not .CSV, which MySQL uses
TOP_LEVEL_EXTENSIONS = re.compile(
    r"(?s).*\.(txt|rtf|epub|zip|rar|7z|np[yz]|h5|parquet|feather|ya?ml)"
)  # databases have some of these in subfolders
MAX_FILES_SCANNED = 5000


def find_user_file(fd: int, excluded: Collection[str] = (), is_host_folder: bool = False) -> str:
    """Return the relative path of a file or folder that a person probably created, or "" if none is found.

    `is_host_folder` says that this is a folder of the host, where people also keep notes and data sets.
    """
    for name in sorted(os.listdir(fd)):
        if USER_FILE_NAMES.fullmatch(name):
            return name
    for number, (path, _) in enumerate(walk(fd, ".", excluded)):
        name = os.path.basename(path)
        if any(
            pattern.fullmatch(name)
            for pattern in (
                USER_FILE_NAMES,
                USER_EXTENSIONS,
                UPPERCASE_EXTENSIONS,
                *([TOP_LEVEL_EXTENSIONS] if is_host_folder and name == path else []),
            )
        ):
            return path
        if number >= MAX_FILES_SCANNED:
            break
    return ""
