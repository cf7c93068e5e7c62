"""Writes the files of a tree as tar archives, which load without Splitbrain."""

from __future__ import annotations

import base64
import posixpath
import shlex
import tarfile
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path

from splitbrain.harness.apps.recording.state.files_agent import CHUNK_BYTES, FILE, FOLDER, LINK, SQLITE_HEADER, Entry
from splitbrain.harness.apps.recording.state.files_tree import Tree
from splitbrain.harness.apps.recording.state.journal import create_private
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS

TAR_TYPES = {FILE: tarfile.REGTYPE, FOLDER: tarfile.DIRTYPE, LINK: tarfile.SYMTYPE}
INSTRUCTIONS_TEXT = """Each tar file is a complete copy of one folder. Stop the application with `docker stop`, and run this in this folder:

{commands}

Files that were added later stay. Where an embedded database or index has a folder of its own, empty that first.
"""


def write_complete_copy(tree: Tree, folder: Path) -> None:
    """Write one archive for each root, with the paths of its container, and the commands that load them."""
    entries = _list_empty_journals(tree) | tree.versions.present
    commands = []
    for number, root in enumerate(tree.helper.roots):
        keys = [key for key in entries if key.partition("/")[0] == str(number)]
        if not keys:
            continue
        names = {key: _name_member(tree, key).partition("/")[2] for key in keys}
        _write_tar(folder / f"{number}.tar", tree, entries, names)
        commands += [f"    # {root.title}", f"    docker cp - {shlex.quote(root.container)}:/ < {number}.tar"]
    if commands:
        with create_private(folder / INSTRUCTIONS) as file:
            file.write(INSTRUCTIONS_TEXT.format(commands="\n".join(commands)).encode())


def write_selection(tree: Tree, keys: Iterable[str], path: Path) -> None:
    """Write some keys as one archive, in which a path begins with its service."""
    _write_tar(path, tree, tree.versions.present, {key: _name_member(tree, key) for key in keys})


def _list_empty_journals(tree: Tree) -> dict[str, Entry]:
    """Return empty journals for each SQLite file. They overwrite later ones, which SQLite would apply to the older file."""
    journals: dict[str, Entry] = {}
    for key, entry in tree.versions.present.items():
        if entry.kind == FILE and entry.content and tree.read_chunk(entry.content[0]).startswith(SQLITE_HEADER):
            empty = entry._replace(size=0, content=(), same_as="")
            journals |= {f"{key}-wal": empty, f"{key}-journal": empty}
    return journals


def _name_member(tree: Tree, key: str) -> str:
    number, _, path = key.partition("/")
    root = tree.helper.roots[int(number)]
    return posixpath.join(root.title.replace(":", "", 1), path.removeprefix(root.top).lstrip("/"))


def _write_tar(path: Path, tree: Tree, entries: Mapping[str, Entry], names: Mapping[str, str]) -> None:
    with create_private(path) as file, tarfile.open(fileobj=file, mode="w") as tar:
        for key in sorted(names):  # a folder comes before what it holds, and a file before its other names
            entry = entries[key]
            member = _describe_member(names[key], entry)
            if entry.same_as in names:
                member.type = tarfile.LNKTYPE
                member.linkname = names[entry.same_as]
            with tempfile.SpooledTemporaryFile(CHUNK_BYTES, dir=str(path.parent)) as content:
                if member.isreg():
                    for digest in entry.content:
                        member.size += content.write(tree.read_chunk(digest))
                content.seek(0)
                tar.addfile(member, content)


def _describe_member(name: str, entry: Entry) -> tarfile.TarInfo:
    member = tarfile.TarInfo(name)
    member.type = TAR_TYPES[entry.kind]
    member.mode = entry.mode
    member.uid = entry.owner
    member.gid = entry.group
    member.linkname = entry.content[0] if entry.kind == LINK else ""
    seconds, nanoseconds = divmod(entry.modified, 10**9)
    member.mtime = seconds
    headers = {"mtime": f"{seconds}.{nanoseconds:09}"}
    for attribute in entry.attributes:
        value, _, attribute_name = attribute.partition(" ")
        headers[f"SCHILY.xattr.{attribute_name}"] = base64.b64decode(value).decode(errors="surrogateescape")
    member.pax_headers = headers
    return member
