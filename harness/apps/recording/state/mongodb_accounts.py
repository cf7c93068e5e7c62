"""Copies MongoDB's users and roles into a dump, and puts them back in the way that mongorestore does."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import bson
from bson.raw_bson import DEFAULT_RAW_BSON_OPTIONS
from pymongo.errors import OperationFailure

from splitbrain.harness.apps.recording.state.mongodb_dump import write_collection
from splitbrain.harness.apps.scenarios.stores.mongodb import UNAUTHORIZED

MERGE_OPTIONS = {"system.roles": "tempRolesCollection", "system.users": "tempUsersCollection"}
SCHEMA_VERSION = {"_id": "authSchema", "currentVersion": 5}  # since MongoDB 3.0; mongorestore needs it, but not every server stores it
SCRATCH = "splitbrain_accounts"  # if a run dies and leaves it, heal removes it like any other new collection


def can_read_accounts(client: Any) -> bool:
    """Return True if the login may read the users and roles."""
    try:
        for name in MERGE_OPTIONS:
            client.admin[name].find_one()
    except OperationFailure as error:
        if error.code != UNAUTHORIZED:
            raise
        return False
    return True


def dump_accounts(client: Any, dump: Path) -> None:
    """Add the users and roles to a dump, with the version of their format."""
    for name in MERGE_OPTIONS:
        write_collection(dump, f"admin.{name}", {}, (), [_read(client, name)])
    write_collection(dump, "admin.system.version", {}, (), [bson.encode(SCHEMA_VERSION)])


def compare_accounts(client: Any, dump: Path) -> dict[str, bytes]:
    """Return each collection of users or roles that differs from a dump, with its documents there."""
    changed = {}
    for name in MERGE_OPTIONS:
        path = dump / "admin" / f"{name}.bson"
        if path.exists() and bson.decode_all(saved := path.read_bytes()) != bson.decode_all(_read(client, name)):
            changed[name] = saved
    return changed


def restore_accounts(client: Any, name: str, documents: bytes) -> None:
    """Replace all users or all roles. This may end the client's login, so the caller drops SCRATCH through a new one."""
    client.admin.drop_collection(SCRATCH)
    if documents:
        client.admin[SCRATCH].insert_many(bson.decode_all(documents, DEFAULT_RAW_BSON_OPTIONS))
    client.admin.command({"_mergeAuthzCollections": 1, MERGE_OPTIONS[name]: f"admin.{SCRATCH}", "db": "", "drop": True})


def _read(client: Any, name: str) -> bytes:
    return b"".join(client.admin[name].find_raw_batches(sort=[("_id", 1)]))
