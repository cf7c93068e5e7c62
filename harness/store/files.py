"""Reads and writes the files of a run folder without following links, and masks secrets in those that other programs wrote.

A run folder may come from anybody, and a link in it may point to any file of the user. Files are written by rename(2), which replaces a
symbolic or hard link instead of the file behind it.
"""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from splitbrain.harness.core.secrets.masking import mask_command, mask_json, mask_output
from splitbrain.harness.core.util.atomic_file import write_atomically

BLOCK_BYTES = 1 << 20
MASKED_WHEN_WRITTEN = {"plan.toml", "checks.json", "history.jsonl", "events.jsonl", "schedule.toml", "messages.jsonl"}
MASKED_WHEN_WRITTEN |= {"trials.json", "scenarios.toml", "status.jsonl", "assertions.jsonl"}


def replace_file(path: Path, content: str | bytes | Iterable[bytes]) -> None:
    """Write a file atomically, replacing a link in its place. Raise OSError if that fails."""
    data = content.encode(errors="backslashreplace") if isinstance(content, str) else content
    write_atomically(path, [data] if isinstance(data, bytes) else data)


def is_regular_file(path: Path) -> bool:
    """Return whether the path is a regular file, not a symbolic link, a pipe or a device."""
    return not path.is_symlink() and path.is_file()


def read_regular_file(path: Path) -> bytes:
    """Return a regular file's content, or b"" if there is none or it cannot be read."""
    try:
        return path.read_bytes() if is_regular_file(path) else b""
    except OSError:
        return b""


def list_regular_files(folder: Path) -> list[Path]:
    """Return the regular files below a folder, sorted, without following links."""
    found = (Path(parent, name) for parent, _, names in os.walk(folder) for name in names)
    return sorted(filter(is_regular_file, found))


def iter_masked_blocks(path: Path) -> Iterator[bytes]:
    """Yield a file's content with secrets masked, in blocks of whole lines."""
    mask = mask_json if path.suffix in (".json", ".jsonl") else mask_output
    with path.open("rb") as file:
        while block := file.read(BLOCK_BYTES):
            text = (block + file.readline()).decode(errors="surrogateescape")
            yield mask(text).encode(errors="surrogateescape")


def mask_files(folder: Path) -> None:
    """Remove secrets from the logs and other files that nodes, libraries and the user's code left in a run folder."""
    for path in list_regular_files(folder):
        is_in_run = path.parent == folder or path.with_name("plan.toml").exists()  # a run may consist of others
        if is_in_run and path.name in MASKED_WHEN_WRITTEN:
            continue
        with contextlib.suppress(OSError):  # a full disk must not cost the verdict
            with path.open("rb") as file:
                changed = any(file.read(len(block)) != block for block in iter_masked_blocks(path))
            if changed:
                _mask_or_remove(path)


def _mask_or_remove(path: Path) -> None:
    """Replace a file by its masked copy. If that cannot be written, remove the file, since run folders get shared."""
    try:
        replace_file(path, iter_masked_blocks(path))
    except OSError as error:
        path.unlink()
        print(f"{path} contained a secret that could not be masked ({error.strerror}), so it was removed", file=sys.stderr)


def write_schedule(path: Path, text: str) -> None:
    """Write a schedule with the secrets in its commands masked. Raise OSError if that fails."""
    if "command" in text:
        import tomllib

        import tomli_w

        schedule = tomllib.loads(text)
        commands = [line for line in schedule.get("line", []) if isinstance(line.get("run"), str)]
        if exposed := [line for line in commands if mask_command(line["run"]) != line["run"]]:
            for line in exposed:
                line["run"] = mask_command(line["run"])
            text = tomli_w.dumps(schedule)
    replace_file(path, text)
