"""Tells whether a copy's isolation, and not the project, may be why its members do not reach each other."""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Site
from splitbrain.targets.membership import is_address_of

OWN_CONTAINER = ("localhost", "127.0.0.1", "::1", "0.0.0.0")  # in the original too, these lead to no other member


def explain_outside_hosts(hosts: Iterable[str], site: Site) -> str:
    """Return a clause if one of these announced hosts may be a way through the machine's published ports, which a copy lacks; else ""."""
    if not with_defaults(site, SiteDefaults).is_copy:
        return ""
    for host in hosts:
        if host not in OWN_CONTAINER and not any(is_address_of(f"[{host}]:0", node) for node in site.nodes):
            return f"a member announces {host}, which is outside the copy"
    return ""
