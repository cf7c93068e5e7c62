"""Asks a system's servers for the settings that a restart may change. Only digests are kept, since some values are secrets."""

from __future__ import annotations

import asyncio
import hashlib

from splitbrain.harness.core.decisions.restart_evidence import HasVolatileSettings, ServerSettings, Settings
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.deadlines import scale_limit

QUERY_TIMEOUT_S = 3.0


async def read_volatile_settings(target: Target, site: Site) -> Settings:
    """Return the settings of the site's nodes; {} if the target has none that are volatile."""
    if not isinstance(target, HasVolatileSettings):
        return {}

    async def read(node: Node) -> ServerSettings | None:
        try:
            settings = await target.read_volatile_settings(target.access(node, site, scale_limit(QUERY_TIMEOUT_S)))
        except Exception:  # it is denied, or a look-alike of the product answers in another form
            return None
        return {name: None if value is None else hashlib.sha256(value.encode()).hexdigest() for name, value in settings.items()}

    return dict(zip([node.label for node in site.nodes], await asyncio.gather(*map(read, site.nodes)), strict=True))
