"""Writes collections in the format of mongodump, which many images of MongoDB lack."""

from __future__ import annotations

import base64
import hashlib
import shlex
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote

from bson import json_util

from splitbrain.harness.apps.recording.state.journal import create_private
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS, Site

DUMP_FOLDER = "dump"
# The limits are mongodump's. After a cut, mongorestore reads the name from the metadata.
MAX_NAME_CHARS = 238
CUT_NAME_CHARS = 208
INSTRUCTIONS_TEXT = """This is a complete copy of {service}. Loading it replaces its collections, views, users and roles.
Collections that were created later stay. Stop the application, and run this in this folder:

    docker cp {folder}/. {container}:/tmp/splitbrain-dump
    docker exec -it -u 0 {container} mongorestore {options} /tmp/splitbrain-dump
    docker exec -u 0 {container} rm -r /tmp/splitbrain-dump

If the image has no mongorestore, install the MongoDB Database Tools, and run it here on {folder}, with the server's --host and --port.
"""


def write_collection(
    folder: Path, name: str, options: Mapping[str, Any], indexes: Iterable[Mapping[str, Any]], documents: Iterable[bytes]
) -> None:
    """Write the collection or view `database.collection`."""
    database, _, collection = name.partition(".")
    parent = folder / database
    parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    stem = _name_file(collection)
    if "viewOn" not in options:
        with create_private(parent / f"{stem}.bson") as file:
            file.writelines(documents)
    described = {"collectionName": collection, "options": options, "indexes": list(indexes)}
    with create_private(parent / f"{stem}.metadata.json") as file:
        file.write(json_util.dumps(described, json_options=json_util.CANONICAL_JSON_OPTIONS).encode())


def write_instructions(site: Site, client: Any, folder: Path) -> None:
    """Write how the dump in a folder is loaded."""
    port = client.admin.command("getCmdLineOpts")["parsed"].get("net", {}).get("port", 27017)
    options = ["--port", str(port), "--drop", "--bypassDocumentValidation"]
    for login in client.admin.command("connectionStatus")["authInfo"]["authenticatedUsers"]:
        options += ["--username", login["user"], "--authenticationDatabase", login["db"]]
    text = INSTRUCTIONS_TEXT.format(service=site.service, container=site.container, folder=DUMP_FOLDER, options=shlex.join(options))
    with create_private(folder / INSTRUCTIONS) as file:
        file.write(text.encode())


def _name_file(collection: str) -> str:
    escaped = quote(collection, safe="")
    if len(escaped) <= MAX_NAME_CHARS:
        return escaped
    digest = base64.urlsafe_b64encode(hashlib.sha1(collection.encode(), usedforsecurity=False).digest()).decode().rstrip("=")
    return f"{escaped[:CUT_NAME_CHARS]}%24{digest}"
