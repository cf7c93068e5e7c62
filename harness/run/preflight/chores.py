"""Has the servers of a copy do their background work once, and records how that went."""

from __future__ import annotations

import asyncio

from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.events.subject import ChoreTried, Subject
from splitbrain.harness.core.protocols.chores import HasChores
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.store.events import EventLog

REQUEST_TIMEOUT_S = 4.0
CHORES_LIMIT_S = 10.0  # for all chores of one node


async def record_chores(target: Target, site: Site, events: EventLog) -> None:
    """Emit the outcome of each server's chores. Do nothing unless the site is a disposable copy."""
    if not isinstance(target, HasChores) or not with_defaults(site, SiteDefaults).is_copy:
        return
    subject = events.log.first(Subject) or Subject()
    if any(shared.is_in_effect for shared in subject.shared_data):  # one server's work would overwrite another's files
        return
    do_chores = target.do_chores

    async def record(node: Node) -> None:
        began = events.now()
        try:
            async with asyncio.timeout(scale_limit(CHORES_LIMIT_S)):
                outcomes = await do_chores(target.access(node, site, scale_limit(REQUEST_TIMEOUT_S)))
        except Exception as error:  # the row does not depend on them
            events.emit(Warned(f"the background work of {node.name} was not checked: {str(error) or explain_error(error)}"))
            return
        for outcome in outcomes:
            events.emit(ChoreTried(node.name, began, outcome))

    for node in filter(target.serves, site.nodes):  # in turn, since servers that share a volume may use the same temporary file
        await record(node)
