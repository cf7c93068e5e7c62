"""Who is primary, as the polls of a run find, and what the failover manager says about that."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.verdicts.fixes import Fix


class Diagnosis(msgspec.Struct, frozen=True, kw_only=True):
    """A manager's account of why it has promoted nobody.

    cause        what it reports, as a clause; "" if it reports nothing wrong
    is_intended  it refuses in order to keep acknowledged writes, so this is a cost and no finding
    is_certain   the cause is a setting, so neither more time nor a faster machine would bring a failover
    doubt        why the manager may be sound all the same, as a clause
    needs_s      for how long after the failure its own timers can explain that nobody is promoted
    fix          what would change it
    log_nodes    the nodes in whose logs the cause may be
    log_marks    texts that a telling line has, the most telling first
    """

    cause: str = ""
    is_intended: bool = False
    is_certain: bool = False
    doubt: str = ""
    needs_s: float = 0.0
    fix: Fix | None = None
    log_nodes: tuple[str, ...] = ()
    log_marks: tuple[str, ...] = ()


class Inquiry(msgspec.Struct, frozen=True, kw_only=True):
    """What a run saw and was told during a fault.

    of          the index of the fault's invocation
    node        the primary when the fault began
    manager     the manager's usual name
    waited_s    for how long the fault had been in effect
    unseen      the other data nodes that may have been primary meanwhile, since they missed the polls for too long
    keeps_role  the primary still answers, and claims the role
    """

    of: int
    node: str
    manager: str
    waited_s: float
    diagnosis: Diagnosis
    unseen: tuple[str, ...] = ()
    keeps_role: bool = False


class FailoverTimes(Event, frozen=True, tag="failover"):
    """The system's failover time, the run's time for settling, and the longest outage that the system promises to a majority."""

    failover_s: float = msgspec.field(default=1.0, name="T")
    settle_s: float = 0.0
    promised_s: float | None = None


class PrimaryChanged(Event, frozen=True, tag="primary-changed"):
    """A poll has found other primaries than the last one that found any, `unseen_s` ago. Earlier releases lack `before_faults`."""

    primaries: list[str]
    before: list[str] = []
    unseen_s: float = 0.0
    before_faults: bool | None = None


class TermBegan(Event, frozen=True, tag="term-began"):
    """A node was first seen to claim the primary's role `at` this time."""

    node: str
    at: int


class TermEnded(Event, frozen=True, tag="term-ended"):
    """A node has not claimed the role since `at`."""

    node: str
    at: int
    last_seen: int


class RoleAnswer(Event, frozen=True, tag="role-answer"):
    """A node has told its role `at` this time, although it was down when it was `asked`."""

    node: str
    asked: int
    at: int


class GroupsFound(Event, frozen=True, tag="leader-groups"):
    """The system has `count` groups with a leader each, and the polls are about the `followed` one."""

    followed: str
    count: int


class GroupFailover(Event, frozen=True, tag="group-failover"):
    """Groups that the polls do not follow have these new leaders."""

    leaders: dict[str, str]


class FailoverAwaited(Event, frozen=True, tag="failover-awaited"):
    """The manager was asked why it has promoted nobody."""

    inlined = "inquiry"

    inquiry: Inquiry


class NoFailoverManager(Event, frozen=True, tag="no-failover-manager"):
    """The system has replicas, but nothing was found that promotes one."""

    usual_manager: str


class PrimaryDemoted(Event, frozen=True, tag="primary-demoted"):
    """The primary has given up its role while the coordinators were away."""

    node: str
    cure: Fix


class PrimaryConfirmed(Event, frozen=True, tag="primary-confirmed"):
    """The manager has shown that no failover follows from the faults."""

    node: str


class PrimariesRemain(Event, frozen=True, tag="primaries-remain"):
    """Several nodes still claimed the same role long after the failure had ended."""

    nodes: list[str]
    waited_s: float
