"""A run's streams: their names and settings, and how they are created, listed and deleted.

An attached system has an owner, so every stream of a run has the run's id in its name. Each client creates a stream that it needs if it is
missing, as applications do at startup. There are four kinds:

values    a key-value bucket, which keeps the last message of each key
messages  sets and logs
changes   all changes to watched keys
tasks     a work queue, from which a message is removed when it is acknowledged
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import quote

from splitbrain.harness.core.protocols.entry_point import get_entry_point
from splitbrain.harness.core.protocols.site import Site
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.nats.connection import NS_PER_S, NatsConnection, Refused

STREAM_PREFIX = "splitbrain-"  # in the name of every stream that a run creates
DEFAULT_REPLICAS, TOLERANT_REPLICAS, MAX_REPLICAS = 1, 3, 5  # fewer than three have no majority without one of them
STREAM_NOT_FOUND = 10059
INVALID_CONFIG = 10052
DUPLICATE_WINDOW_S = 20 * 60  # a partition can delay a message until TCP gives up, which takes about 15 minutes on Linux
STREAM_KINDS: Mapping[str, Mapping[str, Any]] = {
    "values": {"max_msgs_per_subject": 1, "discard": "new", "allow_direct": True, "allow_rollup_hdrs": True, "deny_delete": True},
    "messages": {},
    "changes": {},
    "tasks": {"retention": "workqueue"},
}
WORKLOAD_STREAMS = {"set": "messages", "log": "messages", "register": "values", "ack-queue": "tasks"}


def to_subject_token(name: str) -> str:
    """Escape a name so that it is a single token of a subject."""
    return quote(name, safe="").replace(".", "%2E") or "%"


def stream(run: str, kind: str) -> str:
    """Return the name of a run's stream of this kind. A bucket's name begins with KV_."""
    return f"KV_{STREAM_PREFIX}{run}" if kind == "values" else f"{STREAM_PREFIX}{run}-{kind}"


def subject(run: str, kind: str, *tokens: str) -> str:
    """Return the subject with these tokens in a run's stream of this kind."""
    return ".".join((f"$KV.{STREAM_PREFIX}{run}" if kind == "values" else f"{STREAM_PREFIX}{run}.{kind}", *tokens))


def overlaps_run_subjects(existing_subject: str) -> bool:
    """Return whether an existing subject, which may have wildcards, overlaps those of runs; then their streams cannot be created."""
    return any(subjects_overlap(existing_subject, subject("1", kind, ">")) for kind in STREAM_KINDS)


def subjects_overlap(first: str, second: str) -> bool:
    """Return whether some subject matches both patterns. "*" matches one token, and ">" all the remaining ones."""
    one, other = first.split("."), second.split(".")
    for a, b in zip(one, other, strict=False):
        if ">" in (a, b):
            return True
        if a != b and "*" not in (a, b):
            return False
    return len(one) == len(other)


def run_of_stream(name: str) -> str | None:
    """Return the id of the run that a stream belongs to, or None if it belongs to no run."""
    bare = name.removeprefix("KV_")
    return bare.removeprefix(STREAM_PREFIX).partition("-")[0] if bare.startswith(STREAM_PREFIX) else None


def list_published_configs(existing: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Return the settings of the streams to which the owner's clients can publish, those with the fewest replicas first."""
    configs = [each["config"] for each in existing if run_of_stream(each["config"]["name"]) is None and each["config"].get("subjects")]
    return sorted(configs, key=lambda config: (config["num_replicas"], config["name"]))


def fill_in_replicas(options: Mapping[str, Any], existing: Sequence[Mapping[str, Any]]) -> Mapping[str, Any]:
    """Return the options. If they leave `replicas` open, it is that of the weakest existing stream, or else the servers' default."""
    if options["replicas"] != "":
        return options
    configs = list_published_configs(existing)
    return {**options, "replicas": configs[0]["num_replicas"] if configs else DEFAULT_REPLICAS}


def count_replicas(site: Site, options: Mapping[str, Any]) -> int:
    """Return the number of servers that keep each stream."""
    entry = get_entry_point(options)  # a client of an entry point sees only that, and not the servers
    wanted, known = int(options["replicas"]), entry.servers if entry else len(serving_nodes(site))
    return min(wanted or known, MAX_REPLICAS if is_by_url(options) else min(known, MAX_REPLICAS))  # URLs need not name every server


async def ensure_stream(connection: NatsConnection, site: Site, kind: str) -> None:
    """Create the run's stream of this kind unless it exists."""
    name = stream(site.run_id, kind)
    try:
        await connection.api(f"STREAM.INFO.{name}")
    except Refused as error:
        if error.code != STREAM_NOT_FOUND:
            raise
        options = connection.options
        if options["replicas"] == "":
            options = fill_in_replicas(options, await list_streams(connection))
        config = {
            "name": name,
            "subjects": [subject(site.run_id, kind, ">")],
            "storage": "file",
            "num_replicas": count_replicas(site, options),
        }
        await create_stream(connection, {**config, **STREAM_KINDS[kind]})


async def create_stream(connection: NatsConnection, config: Mapping[str, Any]) -> None:
    """Create a stream that remembers a message's id for as long as a second copy can arrive, unless the server limits that time."""
    verb = f"STREAM.CREATE.{config['name']}"
    try:
        await connection.api(verb, {**config, "duplicate_window": DUPLICATE_WINDOW_S * NS_PER_S})
    except Refused as error:
        if error.code != INVALID_CONFIG:
            raise
        await connection.api(verb, config)


async def list_streams(connection: NatsConnection) -> list[dict[str, Any]]:
    """Return the descriptions of all streams in the account."""
    descriptions: list[dict[str, Any]] = []
    while True:
        page = await connection.api("STREAM.LIST", {"offset": len(descriptions)})
        descriptions += page["streams"] or []
        if not page["streams"] or len(descriptions) >= page["total"]:
            return descriptions


async def delete_run_streams(connection: NatsConnection, run: str) -> int:
    """Delete a run's streams, and return how many had messages."""
    run_streams = [each for each in await list_streams(connection) if run_of_stream(each["config"]["name"]) == run]
    for each in run_streams:
        await connection.api(f"STREAM.DELETE.{each['config']['name']}")
    return sum(each["state"]["messages"] > 0 for each in run_streams)
