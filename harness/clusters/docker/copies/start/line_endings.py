"""Finds the scripts of a failed container that have Windows line endings. The errors that those cause never say so.

The kernel takes the carriage return for a part of the interpreter's name, so the error is "no such file or directory".
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence

from splitbrain.harness.clusters.docker.engine.container_files import open_files
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.facts.container_settings import Inspection

MAX_SCRIPTS, MAX_SCRIPT_BYTES, MAX_SHEBANG_BYTES = 4, 1 << 20, 256
_NAMED_SCRIPT = re.compile(r"[\w./-]+\.sh\b")


def describe_crlf_scripts(engine: Engine, container: Inspection, log: Sequence[str]) -> list[str]:
    """Return a clause for each such script that is the container's program, or that its log names."""
    named = [path for line in reversed(log) for path in _NAMED_SCRIPT.findall(line)]
    folder = container["Config"].get("WorkingDir") or "/"
    paths = dict.fromkeys(posixpath.normpath(posixpath.join(folder, path)) for path in (container["Path"], *named))
    return [
        f"{path} has Windows line endings (CRLF), so it cannot be executed"
        for path in list(paths)[:MAX_SCRIPTS]
        if _has_crlf_shebang(engine, container, path)
    ]


def _has_crlf_shebang(engine: Engine, container: Inspection, path: str) -> bool:
    for found, file in open_files(engine, container["Id"], path, MAX_SCRIPT_BYTES):
        first_line = file.readline(MAX_SHEBANG_BYTES)
        return found == path and first_line.startswith(b"#!") and first_line.endswith(b"\r\n")
    return False
