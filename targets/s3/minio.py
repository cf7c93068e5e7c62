"""Asks MinIO for its servers and drives, as `mc admin info` does. The S3 API shows neither."""

from __future__ import annotations

import json
from typing import Any

from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.database import REQUEST_ERRORS, serving_nodes
from splitbrain.targets.membership import is_address_of, list_absent_members
from splitbrain.targets.s3.connection import use_bucket

INFO_PATH = "/minio/admin/v3/info"


async def add_members(survey: Survey, access: Access) -> Survey:
    """Return the survey with the absent servers and each node's drives; unchanged if this user may not ask."""
    try:
        body = await use_bucket(access, lambda bucket: bucket.get_path(INFO_PATH), "check")
        servers: list[dict[str, Any]] = json.loads(body).get("servers") or []
    except (*REQUEST_ERRORS, ValueError):
        return survey
    nodes = serving_nodes(access.site)
    folders: dict[str, tuple[str, ...]] = {}
    for server in servers:
        paths = tuple(drive["path"] for drive in server.get("drives") or () if drive.get("path", "").startswith("/"))
        # A single server calls itself by the address at which it was asked.
        owners = [access.node] if len(servers) == 1 else [node for node in nodes if is_address_of(server.get("endpoint", ""), node)]
        folders |= {node.name: paths for node in owners if paths}
    return survey._replace(absent_members=list_absent_members([each.get("endpoint", "") for each in servers], nodes), data_folders=folders)
