"""The declaration of each failure, in the order in which an assessment plays and shows them. `Failure` explains the fields."""

from __future__ import annotations

from splitbrain.harness.core.failures import descriptions
from splitbrain.harness.core.failures.absence import outlast_log
from splitbrain.harness.core.failures.coordinators import COORDINATOR_DOWN, explain_no_coordinator, hit_coordinators
from splitbrain.harness.core.failures.declaration import Expectation, Failure
from splitbrain.harness.core.failures.new_address import explain_no_move, move_primary
from splitbrain.harness.core.failures.odd_members import explain_no_odd_member, hit_odd_members
from splitbrain.harness.core.failures.proxies import PROXY_RESTART, explain_no_proxy, restart_proxies
from splitbrain.harness.core.failures.resources import fill_disk, step_clock
from splitbrain.harness.core.failures.restarts import crash_primary, explain_no_policy
from splitbrain.harness.core.failures.sequels import recreate_project, restart_each_kind
from splitbrain.harness.core.failures.states import FAILED_OVER, NODE_AWAY
from splitbrain.harness.core.failures.steps import (
    ABSENCE_S,
    RESTART_S,
    explain_no_controller,
    explain_no_replica,
    hit_controller,
    hit_primary,
    hit_replica,
    isolate_primary,
)
from splitbrain.harness.core.protocols.addresses import ONLY_IN_COPY
from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.protocols.full_disk import DISK_FULL

BEFORE_UP_S = 0.1  # any longer pause after an override's first steps would count as downtime

FAILURES = (
    Failure(
        name=APPLY,
        says="the change is applied",
        manual=descriptions.APPLY,
        steps=lambda layout: [{"fault": "compose_down", "apply": True, "target": "all", "for": BEFORE_UP_S}],
        needs=(),
        copy_only="it changes the project, so it needs a copy: --compose FILE",
        must_be_named=False,
        spoils_copy=True,  # its new volumes are on no disk that can fail
        expects=Expectation.RETURN,
        loses_by=(),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="replica-restart",
        says="a replica restarts",
        manual=descriptions.REPLICA_RESTART,
        steps=lambda layout: [hit_replica(layout, RESTART_S, "stop", force=True)],
        needs=(explain_no_replica,),
        copy_only="",
        must_be_named=False,
        spoils_copy=False,
        expects=Expectation.NO_OUTAGE,
        loses_by=("replica-crash",),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="primary-stop",
        says="{primary} is stopped",
        manual=descriptions.PRIMARY_STOP,
        steps=lambda layout: [hit_primary(layout, RESTART_S, "stop", force=True)],
        needs=(),
        copy_only="",
        must_be_named=False,
        spoils_copy=False,
        expects=Expectation.TAKEOVER,
        loses_by=(),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="primary-kill",
        says="{primary} is killed",
        manual=descriptions.PRIMARY_KILL,
        steps=lambda layout: [hit_primary(layout, RESTART_S, "kill")],
        needs=(),
        copy_only="",
        must_be_named=False,
        spoils_copy=False,
        expects=Expectation.TAKEOVER,
        loses_by=("replica-crash",),
        loses_unreplaced_by=("crash",),
    ),
    Failure(
        name="odd-member",
        says="an odd member restarts",
        manual=descriptions.ODD_MEMBER,
        steps=hit_odd_members,
        needs=(explain_no_odd_member,),
        copy_only="such a member may never rejoin, so it needs a copy: --compose FILE",
        must_be_named=True,
        spoils_copy=False,
        expects=Expectation.REDEPLOY,
        loses_by=("replica-crash",),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="primary-crash",
        says="{primary} crashes",
        manual=descriptions.PRIMARY_CRASH,
        steps=crash_primary,
        needs=(explain_no_policy,),
        copy_only="",
        must_be_named=True,
        spoils_copy=False,
        expects=Expectation.RESTART,
        loses_by=("replica-crash",),
        loses_unreplaced_by=("crash",),
    ),
    Failure(
        name="primary-isolation",
        says="{primary} is isolated",
        manual=descriptions.PRIMARY_ISOLATION,
        steps=lambda layout: [isolate_primary(layout)],
        needs=(),
        copy_only="",
        must_be_named=False,
        spoils_copy=False,
        expects=Expectation.TAKEOVER,
        loses_by=("partition",),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="primary-freeze",
        says="{primary} freezes",
        manual=descriptions.PRIMARY_FREEZE,
        steps=lambda layout: [hit_primary(layout, ABSENCE_S, "pause")],
        needs=(lambda layout: layout.explain_no_takeover(),),
        copy_only="",
        must_be_named=True,
        spoils_copy=False,
        expects=Expectation.TAKEOVER,
        loses_by=("partition",),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="new-address",
        says="{primary} gets a new IP",
        manual=descriptions.NEW_ADDRESS,
        steps=lambda layout: [move_primary(layout)],
        needs=(explain_no_move,),
        copy_only=ONLY_IN_COPY,
        must_be_named=True,
        spoils_copy=True,  # an idle service may still have the old address, and a Sentinel keeps it as that of a replica
        expects=Expectation.REDEPLOY,
        loses_by=(),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="controller-kill",
        says="the active controller is killed",
        manual=descriptions.CONTROLLER_KILL,
        steps=lambda layout: [hit_controller(layout, "kill")],
        needs=(explain_no_controller,),
        copy_only="",
        must_be_named=False,
        spoils_copy=False,
        expects=Expectation.NO_OUTAGE,
        loses_by=(),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="replica-absence",
        says="a replica is away for long",
        manual=descriptions.REPLICA_ABSENCE,
        steps=outlast_log,
        needs=(explain_no_replica, lambda layout: layout.no_recycling),
        copy_only="it could cost a replica its log for good, so it needs a copy: --compose FILE",
        must_be_named=True,
        spoils_copy=False,
        expects=Expectation.NO_OUTAGE,
        loses_by=("replica-crash",),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="restart-while-away",
        says="services restart while a node is away",
        manual=descriptions.RESTART_WHILE_AWAY,
        starts_from=NODE_AWAY,
        steps=restart_each_kind,
        needs=(),
        copy_only="a service could erase its data or stay down, so it needs a copy: --compose FILE",
        must_be_named=True,
        spoils_copy=False,
        expects=Expectation.RECOVERY,
        loses_by=(),
        loses_unreplaced_by=(),
    ),
    Failure(
        name=COORDINATOR_DOWN,
        says="the coordinator is down",
        manual=descriptions.COORDINATOR_DOWN,
        steps=lambda layout: [hit_coordinators(layout)],
        needs=(explain_no_coordinator,),
        copy_only="",
        must_be_named=True,
        spoils_copy=True,  # Sentinels that were paused promote nobody for 30 s
        expects=Expectation.RECOVERY,
        loses_by=(),
        loses_unreplaced_by=(),
    ),
    Failure(
        name=PROXY_RESTART,
        says="each proxy restarts",
        manual=descriptions.PROXY_RESTART,
        steps=restart_proxies,
        needs=(explain_no_proxy,),
        copy_only="only a copy's proxies are tried: --compose FILE",
        must_be_named=True,
        spoils_copy=False,
        expects=Expectation.RESTART,
        loses_by=(),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="clock-step",
        says="{primary}'s clock jumps",
        manual=descriptions.CLOCK_STEP,
        steps=lambda layout: [step_clock(layout)],
        needs=(),
        copy_only="",
        must_be_named=True,
        spoils_copy=False,
        expects=Expectation.RECOVERY,
        loses_by=(),
        loses_unreplaced_by=(),
    ),
    Failure(
        name=DISK_FULL,
        says="{primary}'s disk fills up",
        manual=descriptions.DISK_FULL,
        steps=lambda layout: [fill_disk(layout)],
        needs=(),
        copy_only="only a copy has disks that may be filled: --compose FILE",
        must_be_named=False,
        spoils_copy=True,  # the target may have rewritten the server's files, and damage may show only later
        expects=Expectation.RECOVERY,
        loses_by=("full-disk",),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="reboot",
        says="the host reboots",
        manual=descriptions.REBOOT,
        steps=lambda layout: [{"fault": "host_restart", "target": "all", "for": RESTART_S}],
        needs=(),
        copy_only="it stops the whole project, so it needs a copy: --compose FILE",
        must_be_named=True,
        spoils_copy=True,
        expects=Expectation.RETURN,
        loses_by=(),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="power-cut",
        says="{all_lose} power",
        manual=descriptions.POWER_CUT,
        steps=lambda layout: [{"fault": "power", "host": True, "target": "all", "for": RESTART_S}],
        needs=(),
        copy_only="only a copy has disks that can lose power: --compose FILE",
        must_be_named=False,
        spoils_copy=False,
        expects=Expectation.RETURN,
        loses_by=("crash", "power-cut", "torn-page"),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="recreate",
        says="compose down and up are run",
        manual=descriptions.RECREATE,
        steps=lambda layout: [{"fault": "compose_down", "target": "all", "for": RESTART_S}],
        needs=(),
        copy_only="it removes all containers, so it needs a copy: --compose FILE",
        must_be_named=False,
        spoils_copy=True,
        expects=Expectation.RETURN,
        loses_by=(),
        loses_unreplaced_by=(),
    ),
    Failure(
        name="restart-after-failover",
        says="down and up follow a failover",
        manual=descriptions.RESTART_AFTER_FAILOVER,
        starts_from=FAILED_OVER,
        steps=recreate_project,
        needs=(),
        copy_only="it removes all containers, so it needs a copy: --compose FILE",
        must_be_named=True,
        spoils_copy=True,
        expects=Expectation.RETURN,
        loses_by=(),
        loses_unreplaced_by=(),
    ),
)


def list_failure_names() -> list[str]:
    """Return the names of all failures, in their order."""
    return [failure.name for failure in FAILURES]


def find_failure(name: str) -> Failure | None:
    """Return the failure of this name, or None. A stored name may be that of the episodes, or come from a later release."""
    return next((failure for failure in FAILURES if failure.name == name), None)


def get_expectation(name: str) -> Expectation | None:
    """Return what the failure of this name expects, or None if there is no such failure."""
    failure = find_failure(name)
    return failure.expects if failure is not None else None
