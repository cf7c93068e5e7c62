"""Detects whether a folder holds someone's own files, such as source code, documents or a home folder.

A volume or host folder may hold anything, and someone's work must not be damaged in place of a database's files. Detection uses file names
only. No database that we know of uses such names; if one does, the user must give its path explicitly (`ownership.py`).
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection

from .files import walk

NAMES = re.compile(
    r"\.(git|hg|svn|gitignore|bashrc|profile|zshrc|ssh|venv|vscode|idea)|node_modules|site-packages|Desktop|Documents|id_(rsa|ed25519)"
    r"|(Make|Docker|Gem|Pip|Rake|Vagrant)file|(docker-)?compose\.ya?ml|CMakeLists\.txt|requirements\.txt|(package|composer|tsconfig)\.json"
    r"|pyproject\.toml|Cargo\.toml|go\.mod|pom\.xml|build\.gradle(\.kts)?"
)
ENDS = re.compile(
    r"(?s).*\.(pyi?|ipynb|[cm]?[jt]s|[jt]sx|vue|svelte|java|kts?|scala|groovy|go|rs|c|h|cc|cpp|hpp|cs|vb|rb|php|pl|pm|swift|m|exs?|erl|hs|clj"
    r"|lua|r|jl|sh|bash|ps1|bat|tf|html?|s?css|less|md|rst|adoc|tex|docx?|od[tsp]|xlsx?|csv|pptx?|pdf|jpe?g|png|gif|heic|svg|webp|mp[34]|mov)"
)
CAMERAS = re.compile(r"(?s).*\.(JPE?G|PNG|HEIC|CR2|NEF|DNG|RAW|MOV|MP4|PDF|DOCX?|XLSX?|PPTX?)")  # not .CSV, which MySQL uses
LOOSE = re.compile(r"(?s).*\.(txt|rtf|epub|zip|rar|7z|np[yz]|h5|parquet|feather|ya?ml)")  # databases have some of these in subfolders
LOOKED_AT = 5000


def user_file_in(fd: int, excluded: Collection[str] = (), of_host: bool = False) -> str:
    """Return the relative path of a file or folder that a person probably created, or "" if none is found.

    `of_host` says that this is a folder of the host, where people also keep notes and data sets.
    """
    for name in sorted(os.listdir(fd)):
        if NAMES.fullmatch(name):
            return name
    for number, (path, _) in enumerate(walk(fd, ".", excluded)):
        name = os.path.basename(path)
        if any(pattern.fullmatch(name) for pattern in (NAMES, ENDS, CAMERAS, *([LOOSE] if of_host and name == path else []))):
            return path
        if number >= LOOKED_AT:
            break
    return ""
