"""Asks the target for its risky settings before the load, so that a verdict can name a fix without the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

import msgspec

from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.primaries import NoFailoverManager
from splitbrain.harness.core.events.run import Untested
from splitbrain.harness.core.events.subject import RisksRead
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook, describe_hook_bug
from splitbrain.harness.core.verdicts.fixes import FoundRisk, RecordedRisks, Risk
from splitbrain.harness.run.planning.setup import Setup

SETTINGS_TIMEOUT_S = 4.0  # for one request
READ_LIMIT_S = 8.0  # for one hook on one node
RiskHook = Callable[[Access], Awaitable[Sequence[Risk]]]


class _Answer(NamedTuple):
    """What a hook returned for one node, or why it failed."""

    risks: Sequence[Risk] = ()
    error: str = ""


async def record_risks(setup: Setup, access: Access, emit: Emit) -> None:
    """Emit the risky settings of all nodes that serve clients, if there is anything to say."""
    target = setup.target
    nodes = [node for node in access.site.nodes if target.serves(node)]
    accesses = [target.access(node, access.site, scale_limit(SETTINGS_TIMEOUT_S)) for node in nodes]
    # Behind a single URL, a run sees no crash or failover, so it could never blame a server's setting.
    is_single_url = bool(setup.plan.urls) and len(nodes) == 1
    recorded = await read_risks(target, accesses, of_servers=not is_single_url)
    recorded.fails_over = target.elections and setup.plan.admission.fails_over
    if setup.application is not None:
        recorded.found = [_qualify_client_risk(each) if each.client else each for each in recorded.found]
    recorded.standing = await read_standing_risks(target, access)
    if setup.plan.failure and setup.describe_layout().has_replicas and not recorded.fails_over:
        emit(NoFailoverManager(setup.plan.admission.coordination.usual_manager))
    for caveat in target.report_settings().caveats:
        emit(Untested(says=caveat))
    if recorded.found or recorded.unread or recorded.standing:
        emit(RisksRead(recorded))


def _qualify_client_risk(found: FoundRisk) -> FoundRisk:
    """Return a risk of the probe's client as it applies to an application, whose driver no option can read or change."""
    says = f"unless the application's driver is set up otherwise, {found.risk.says}"
    return msgspec.structs.replace(found, risk=msgspec.structs.replace(found.risk, says=says, options=()))


async def read_risks(target: Target, accesses: Sequence[Access], *, of_servers: bool) -> RecordedRisks:
    """Return the risks of the clients and, if `of_servers`, of these nodes. A failure is recorded, and never raised."""
    recorded = RecordedRisks()
    if of_servers:
        await _add_risks(recorded, target.read_server_risks, accesses, client=False)
    await _add_risks(recorded, target.read_client_risks, accesses, client=True)
    return recorded


async def read_standing_risks(target: Target, access: Access) -> list[FoundRisk]:
    """Return the standing risks of all nodes. One that does not answer is left out: no fix can be missing for that."""
    accesses = [target.access(node, access.site, scale_limit(SETTINGS_TIMEOUT_S)) for node in access.site.nodes]
    recorded = RecordedRisks()
    await _add_risks(recorded, target.read_standing_risks, accesses, client=False)
    return recorded.found


async def _add_risks(recorded: RecordedRisks, hook: RiskHook, accesses: Sequence[Access], *, client: bool) -> None:
    """Call a hook for all nodes at once, and record each risk once, with the nodes that have it."""
    answers = await asyncio.gather(*(_ask(hook, access) for access in accesses))
    nodes_by_risk: dict[Risk, list[str]] = {}
    for access, answer in zip(accesses, answers, strict=True):
        if answer.error:
            recorded.unread.setdefault(access.node.name, answer.error)
        for risk in answer.risks:
            nodes_by_risk.setdefault(risk, []).append(access.node.name)
    recorded.found += [FoundRisk(risk, client, nodes) for risk, nodes in nodes_by_risk.items()]


async def _ask(hook: RiskHook, access: Access) -> _Answer:
    try:
        async with asyncio.timeout(scale_limit(READ_LIMIT_S)):
            risks = await call_hook(hook, access)
        # A user's target may return anything, such as a misspelled mechanism, and only a conversion validates it.
        return _Answer(msgspec.convert(msgspec.to_builtins(list(risks or ())), list[Risk]))
    except TimeoutError:
        return _Answer(error="no answer in time")
    except msgspec.ValidationError as error:
        return _Answer(error=f"the target's {hook.__name__} must return a list of Risk: {error}")
    except Exception as error:  # the settings only explain a verdict, so nothing here may end the run
        return _Answer(error=describe_hook_bug(hook.__name__, error) or str(error) or explain_error(error))
