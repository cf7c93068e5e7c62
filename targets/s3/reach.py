"""Reads a bucket's configuration, and says what a run's objects would reach through it. Only GET requests are sent.

Versions are removed with the objects. What Object Lock retains, a replication rule copies or a notification announces cannot be taken
back, so a run refuses those.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatchcase
from typing import Any, NamedTuple
from urllib.parse import unquote_plus

from splitbrain.harness.core.errors import Indefinite
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.targets.s3.connection import DENIED, NAME_PREFIX, NOT_CONFIGURED, Bucket, Refused
from splitbrain.targets.s3.objects import MARKER, OTHER_BUCKET_HINT, can_list_versions

PROPAGATE_HINT = "name a folder that the rule does not cover (s3://BUCKET/FOLDER) or another bucket; -o propagate=true accepts it"
UNCOVERED_HINT = "name a folder that the rule does not cover (s3://BUCKET/FOLDER), or another bucket"
EXPIRY_MARGIN = timedelta(days=1)
MAX_OBJECT_BYTES = 1024  # more than any of a run's objects has
ARCHIVE_CLASSES = ("GLACIER", "DEEP_ARCHIVE")
OBJECT_EVENTS = re.compile(r"s3:(Object(Created|Removed|Accessed)|\*)")
DESTINATIONS = {"TopicConfigurations": "TopicArn", "QueueConfigurations": "QueueArn", "LambdaFunctionConfigurations": "LambdaFunctionArn"}


class Setting(NamedTuple):
    """A part of a bucket's configuration: the request that reads it, and the permission for that."""

    operation: str
    permission: str


SETTINGS = {
    "versioning": Setting("get_bucket_versioning", "s3:GetBucketVersioning"),
    "Object Lock": Setting("get_object_lock_configuration", "s3:GetBucketObjectLockConfiguration"),
    "replication rules": Setting("get_bucket_replication", "s3:GetReplicationConfiguration"),
    "notifications": Setting("get_bucket_notification_configuration", "s3:GetBucketNotification"),
    "lifecycle rules": Setting("get_bucket_lifecycle_configuration", "s3:GetLifecycleConfiguration"),
    "access logging": Setting("get_bucket_logging", "s3:GetBucketLogging"),
    "policy": Setting("get_bucket_policy", "s3:GetBucketPolicy"),
}
LASTING = ("Object Lock", "replication rules", "notifications")  # their effects outlive a run
Configuration = Mapping[str, Mapping[str, Any]]  # a name in SETTINGS -> the response, which is {} if nothing is configured


def inspect_reach(bucket: Bucket, may_propagate: bool) -> Survey:
    """Return what a run's objects reach in the user's bucket, and why a run must not begin, if so."""
    known, hidden = _read_configuration(bucket)
    is_versioned = bool(known["versioning"].get("Status"))
    passed_on = [*_list_replications(bucket, known), *_list_notifications(bucket, known)]
    problems = [
        *_list_obstacles(bucket, known, "versioning" in hidden),
        *((text, PROPAGATE_HINT) for text in passed_on if not may_propagate),
    ]
    reaches = [f"the bucket {bucket.name} keeps versions; a run deletes those of its objects, and their delete markers"] * is_versioned
    reaches += [f"the lifecycle rule {rule.get('ID', '')} covers a run's objects" for rule in _list_lifecycle_rules(bucket, known)]
    if logs := known["access logging"].get("LoggingEnabled", {}).get("TargetBucket"):
        reaches.append(f"the access log in the bucket {logs} keeps a record of each of a run's requests")
    # Object Lock and replication both require versioning.
    open_questions = [name for name in LASTING if name in hidden and (name == "notifications" or is_versioned or "versioning" in hidden)]
    open_questions = [name for name in open_questions if name == "Object Lock" or not may_propagate]
    unsafe, way_out = problems[0] if problems else ("", "")
    return Survey(
        unsafe=unsafe,
        safe_on_copy=unsafe in passed_on,
        way_out=way_out,
        reaches=(*reaches, *passed_on),
        hidden=(f"the bucket's {', '.join(f'{name} ({why})' for name, why in hidden.items())}",) if hidden else (),
        risk=f"the bucket's {' or '.join(open_questions)} may keep or pass on a run's objects" if open_questions else "",
        warnings=tuple(_list_denials(bucket, known)),
    )


def _read_configuration(bucket: Bucket) -> tuple[Configuration, dict[str, str]]:
    """Return the configuration, and for each part that could not be read, the reason."""
    known: dict[str, Mapping[str, Any]] = {name: {} for name in SETTINGS}
    hidden = {}
    for name, setting in SETTINGS.items():
        try:
            known[name] = bucket.call(setting.operation)
        except (Refused, Indefinite) as error:
            code = error.code if isinstance(error, Refused) else ""
            if code not in NOT_CONFIGURED:
                hidden[name] = f"needs {setting.permission}" if code in DENIED else f"the store answered {error}"
    return known, hidden


def _list_obstacles(bucket: Bucket, known: Configuration, versioning_is_hidden: bool) -> Iterator[tuple[str, str]]:
    """Yield (problem, hint) for each thing that keeps a run from leaving the bucket as it was, or from a correct verdict."""
    if known["Object Lock"].get("ObjectLockConfiguration", {}).get("Rule"):
        yield f"Object Lock would keep a run's objects in the bucket {bucket.name}", OTHER_BUCKET_HINT
    if known["versioning"].get("MFADelete") == "Enabled":
        yield f"MFA delete would keep the versions of a run's objects in the bucket {bucket.name}", OTHER_BUCKET_HINT
    is_versioned = known["versioning"].get("Status")
    if is_versioned and not can_list_versions(bucket):
        problem = f"this user may not list the versions in the bucket {bucket.name}, so a run cannot remove those of its objects"
        yield problem, f"grant s3:ListBucketVersions, or {OTHER_BUCKET_HINT}"
    if not is_versioned and not versioning_is_hidden and (folder := _find_empty_folder(bucket)):
        problem = f"{folder} is an empty directory, which the store may remove together with a run's last object"
        yield problem, f"use s3://{bucket.name}, or a folder that has objects"
    for rule in _list_lifecycle_rules(bucket, known):
        if _is_due(rule.get("Expiration", {})):
            problem = f"the lifecycle rule {rule.get('ID', '')} expires a run's objects at once, which would look like lost writes"
            yield problem, UNCOVERED_HINT
        for target in _list_early_transitions(rule, known["lifecycle rules"].get("TransitionDefaultMinimumObjectSize")):
            problem = f"the lifecycle rule {rule.get('ID', '')} moves a run's objects to {target} at once"
            yield f"{problem}, where they may be unreadable, or billed for months", UNCOVERED_HINT


def _is_due(action: Mapping[str, Any]) -> bool:
    """Return whether a lifecycle action can apply to an object during the run that wrote it."""
    if date := action.get("Date"):
        return bool(date < datetime.now(UTC) + EXPIRY_MARGIN)
    return "StorageClass" in action and not action.get("Days") and not action.get("NoncurrentDays")  # only a transition can have 0 days


def _list_early_transitions(rule: Mapping[str, Any], size_default: str | None) -> list[str]:
    """Return the storage classes to which a lifecycle rule can move small objects during a run.

    Unless the rule has a size filter, `size_default` decides: Amazon moves objects under 128 KB only to its archives, or not at all.
    """
    transitions, conditions = (*rule.get("Transitions", ()), *rule.get("NoncurrentVersionTransitions", ())), _get_conditions(rule)
    targets = [each.get("StorageClass", "") for each in transitions if _is_due(each)]
    if size_default and not {"ObjectSizeGreaterThan", "ObjectSizeLessThan"} & set(conditions):
        return [name for name in targets if name in ARCHIVE_CLASSES and size_default != "all_storage_classes_128K"]
    return targets if conditions.get("ObjectSizeGreaterThan", 0) < MAX_OBJECT_BYTES else []


def _find_empty_folder(bucket: Bucket) -> str:
    """Return the run's folder, or its nearest parent that exists, if that is an empty directory; else "".

    Only a store that is backed by a file system lists a folder without any object. It has no request that would create one again.
    """
    folder: str = bucket.folder
    try:
        while folder:
            inside = bucket.call("list_objects_v2", Prefix=folder, Delimiter="/", MaxKeys=1)
            if inside.get("Contents") or inside.get("CommonPrefixes"):
                return ""
            if {"Prefix": folder} in bucket.call("list_objects_v2", Prefix=folder[:-1], Delimiter="/").get("CommonPrefixes", ()):
                return folder
            folder = folder[: folder.rfind("/", 0, -1) + 1]
    except Refused as error:
        if error.code not in DENIED:  # a user who may list only a folder is denied its parents
            raise
    return ""


def _covers(bucket: Bucket, prefix: str) -> bool:
    """Return whether the names of a run's objects may have this prefix."""
    own = bucket.folder + NAME_PREFIX
    return own.startswith(prefix) or bool(prefix.startswith(own) and re.fullmatch(r"[0-9a-f]{0,6}|[0-9a-f]{6}-.*", prefix[len(own) :]))


def _get_conditions(rule: Mapping[str, Any]) -> dict[str, Any]:
    return {**rule, **rule.get("Filter", {}), **rule.get("Filter", {}).get("And", {})}


def _applies(bucket: Bucket, rule: Mapping[str, Any]) -> bool:
    """Return whether a replication or lifecycle rule covers a run's objects, which have no tags."""
    conditions = _get_conditions(rule)
    needs_tags = conditions.get("Tag", {}).get("Key") or conditions.get("Tags")
    return rule.get("Status") == "Enabled" and not needs_tags and _covers(bucket, conditions.get("Prefix") or "")


def _list_lifecycle_rules(bucket: Bucket, known: Configuration) -> list[Mapping[str, Any]]:
    return [rule for rule in known["lifecycle rules"].get("Rules", ()) if _applies(bucket, rule)]


def _list_replications(bucket: Bucket, known: Configuration) -> Iterator[str]:
    for rule in known["replication rules"].get("ReplicationConfiguration", {}).get("Rules", ()):
        if _applies(bucket, rule):
            destination = rule.get("Destination", {}).get("Bucket")
            yield f"a replication rule would copy a run's objects to {destination}, where they may stay after the run"


def _list_notifications(bucket: Bucket, known: Configuration) -> Iterator[str]:
    if "EventBridgeConfiguration" in known["notifications"]:
        yield f"the bucket {bucket.name} would send an event to EventBridge for each of a run's writes"
    for kind, field in DESTINATIONS.items():
        for rule in known["notifications"].get(kind, ()):
            given = rule.get("Filter", {}).get("Key", {}).get("FilterRules", ())
            filters = {each["Name"].lower(): unquote_plus(each.get("Value", "")) for each in given}
            # MinIO allows wildcards. A name of a run's object is the marker's or ends in a number, which alone may follow a dot.
            prefix, suffix = filters.get("prefix", "").partition("*")[0], filters.get("suffix", "").rpartition("*")[2]
            has_suffix = re.fullmatch(r"[^.]*\.?\d+", suffix) or f"-{MARKER}".endswith(suffix)
            if has_suffix and _covers(bucket, prefix) and any(map(OBJECT_EVENTS.match, rule.get("Events", ()))):
                yield f"a notification rule would send events about a run's objects to {rule.get(field)}"


def _list_denials(bucket: Bucket, known: Configuration) -> Iterator[str]:
    """Yield a warning if the bucket's policy denies someone the deletion of a run's objects. Only a request shows whom it applies to."""

    def matches(patterns: Any, name: str) -> bool:
        return any(fnmatchcase(name.lower(), each.lower()) for each in ([patterns] if isinstance(patterns, str) else patterns))

    try:
        statements = json.loads(known["policy"]["Policy"])["Statement"]
    except (KeyError, ValueError):  # there is none; rclone answers with a listing
        return
    for each in [statements] if isinstance(statements, dict) else statements:
        is_about_deletes = any(matches(each.get("Action", ()), action) for action in ("s3:DeleteObject", "s3:DeleteObjectVersion"))
        is_about_run = matches(each.get("Resource", ()), f"arn:aws:s3:::{bucket.name}/{bucket.prefix}{MARKER}")
        if each.get("Effect") == "Deny" and is_about_deletes and is_about_run and not each.get("Condition"):
            yield f"the policy of the bucket {bucket.name} denies deletes; if that applies to this user, a run stops before its first write"
            return
