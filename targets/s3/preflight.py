"""Inspects a running object store before a run: the login, the bucket, and what a run's objects would reach.

Only GET and HEAD requests are sent: even a refused PUT or the DELETE of a missing key can change a store that is backed by files.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Survey
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.targets.database import REQUEST_ERRORS, display_name, display_names, serving_nodes
from splitbrain.targets.preflight_errors import NOTHING_TOUCHED, AccessError, diagnose_no_answer
from splitbrain.targets.s3 import minio
from splitbrain.targets.s3.connection import BAD_LOGIN, DENIED, NOT_FOUND, PORT, Bucket, Refused, use_bucket
from splitbrain.targets.s3.reach import inspect_reach

QUERY_TIMEOUT_S = 5.0
LOGIN_HINT = "export SECRET_KEY=…; add -o user=ACCESS_KEY_ID -o password=env:SECRET_KEY"
UNTRIED = "whether this user may write and delete, and whether a quota has room: a run tries that with one object, before its load"
UNSHOWN = "what the S3 API does not show: replication of the whole store, soft delete, and charges for requests or a minimum storage time"
OWN_VOLUMES = "SeaweedFS gives the run's bucket volumes of its own, which other buckets cannot use meanwhile; -o bucket=NAME avoids that"


async def inspect_store(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all S3 endpoints. Raise AccessError for a refused login or a missing permission, and SetupError if one does not answer."""
    nodes = serving_nodes(site)
    surveys = await asyncio.gather(*(_inspect_node(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S))) for node in nodes))
    warnings = surveys[0].warnings
    filers = [node for node in site.nodes if node.instance is not None and node.instance.role in ("filer", "server")]
    if len(filers) > 1 and all(node.instance is not None and node.instance.system == "SeaweedFS" for node in filers):
        warnings += (f"{display_names(filers)} are filers: unless they share one metadata store, stale reads between them are by design",)
    versions = {name: version for survey in surveys for name, version in survey.versions.items()}
    is_seaweedfs = any(node.instance is not None and node.instance.system == "SeaweedFS" for node in nodes)
    unsuitable = {"power": "by default, SeaweedFS does not sync a write before acknowledging it"} if is_seaweedfs else {}
    survey = surveys[0]
    if nodes[0].instance is not None and nodes[0].instance.system == "MinIO":
        survey = await minio.add_members(survey, Access(nodes[0], site, options, scale_limit(QUERY_TIMEOUT_S)))
    return survey._replace(
        unsuitable=unsuitable, versions=versions, faults=DEFAULT_FAULTS, warnings=warnings, hidden=(*surveys[0].hidden, UNSHOWN)
    )


async def check_login(access: Access, port: str) -> None:
    """Raise AccessError if the server refuses this login."""
    await _inspect_node(access)


async def _inspect_node(access: Access) -> Survey:
    name = display_name(access.node)
    try:
        may_propagate = bool(access.options.get("propagate"))
        survey, version = await use_bucket(access, lambda bucket: _inspect_bucket(bucket, may_propagate), access.site.run_id or "check")
    except REQUEST_ERRORS as error:
        if isinstance(error, Refused) and error.code in (*BAD_LOGIN, *DENIED):
            problem = "rejects the login" if access.connection_options["user"] else "requires a login"
            raise AccessError(f"{name} {problem}: {error}", NOTHING_TOUCHED, LOGIN_HINT) from error
        raise await diagnose_no_answer(access, access.node.port("client", PORT), error) from error
    return survey._replace(versions={access.node.name: version} if version else {})


def _inspect_bucket(bucket: Bucket, may_propagate: bool) -> tuple[Survey, str]:
    """Return what the bucket, or the store if the run creates its own, says about a run, and the server's version."""
    if bucket.is_own:
        response = bucket.call("list_buckets")
        count, version = len(response.get("Buckets", ())), parse_version(response)
        return Survey(holds=format_count(count, "bucket") if count else "", reaches=(OWN_VOLUMES,) if version and count else ()), version
    try:
        response = bucket.call("list_objects_v2", Prefix=bucket.folder, MaxKeys=1)
        if not response.get("Contents"):  # some stores list a missing bucket as empty
            _check_exists(bucket)
    except Refused as error:
        if error.code in NOT_FOUND:
            raise AccessError(f"the bucket {bucket.name} does not exist", NOTHING_TOUCHED, "create it, or name another one") from error
        raise
    survey = inspect_reach(bucket, may_propagate)
    survey = survey._replace(
        holds=f"objects in the bucket {bucket.name}" if response.get("Contents") else "", hidden=(*survey.hidden, UNTRIED)
    )
    return survey, parse_version(response)


def _check_exists(bucket: Bucket) -> None:
    try:
        bucket.call("head_bucket")
    except Refused as error:
        if error.code not in DENIED:  # a user who may list only a folder is denied this
            raise


def parse_version(response: Mapping[str, Any]) -> str:
    """Return the version in a response's header `Server`, as in "SeaweedFS 30GB 4.18", or "" if it has none."""
    match = re.match(r"SeaweedFS.* (\d+\.\d+)", response["ResponseMetadata"]["HTTPHeaders"].get("server", ""))
    return match[1] if match else ""
