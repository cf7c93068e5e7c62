"""What one command has settled about a running system, which its plan carries to the run's process."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.decisions.node_roles import Topology
from splitbrain.harness.core.records.addressing import Addressing
from splitbrain.harness.core.records.coordination import Coordination
from splitbrain.harness.core.records.fronts import ProxyContainer
from splitbrain.harness.core.records.hosts import HostLayout


class Admission(msgspec.Struct, frozen=True):
    """What one command has settled about a running system. It is never stored or read from a file, so a replay is checked again.

    inspected           the system has passed the preflight check, so the run's process need not repeat it
    confirmed           the user has given --yes
    allow_faults        the faults that the user lets Splitbrain choose: with --allow-faults, at a terminal, or by naming a row
    may_reduce_clients  the user has not chosen --concurrency
    connections         the most that the clients may open to one server, so that the application keeps its share; 0 if unlimited
    has_room_for_readers  that share also allows the readers beside the load of a row
    warned              the warnings that have been printed
    hazards             what faults could destroy there; None if nothing has found that out
    unsuitable          fault -> why a run on this system injects it only if the user names it, or in a row on a copy
    fails_over          False if the survey has found nothing that would replace a failed primary
    topology            that of the surveyed nodes, for commands that choose episodes before a cluster is up
    has_restart_policy  Docker restarts its primary after a crash; without a primary, each data node
    former_primary      the container that led a copy at first, if an earlier row has replaced it
    roles               those that the survey has found for the data nodes
    without_data        the containers that `topology` counts as data nodes, although the survey has found that they store nothing
    replicas            that of the survey
    without_replica     the containers of `Survey.without_replica`
    controller          the container of `Survey.controller`
    addressing          whether the primary of a copy can get another address
    odd_members         the containers of a copy's members that are set up differently from the others
    coordination        that of the survey, with the names of containers
    proxies             the containers of a copy through which a trial has reached the system
    hosts               how the system of a copy lies on the hosts that its files name
    untraced            how a start under the tracer has failed, so that this run does without it
    has_chores          the servers are to do their background work once, before the load
    last_run_ended      the Unix time at which an assessment's previous run on this system ended, or 0. No fault explains a later restart
    """

    inspected: bool = False
    confirmed: bool = False
    may_reduce_clients: bool = False
    connections: int = 0
    has_room_for_readers: bool = True
    warned: tuple[str, ...] = ()
    hazards: Hazards | None = None
    unsuitable: dict[str, str] = {}
    fails_over: bool = True
    topology: Topology | None = None
    has_restart_policy: bool = False
    former_primary: str = ""
    roles: tuple[str, ...] = ()
    without_data: tuple[str, ...] = ()
    controller: str = ""
    addressing: Addressing = Addressing()
    untraced: str = ""
    coordination: Coordination = Coordination()
    replicas: int = 0
    without_replica: tuple[str, ...] = ()
    has_chores: bool = False
    odd_members: tuple[str, ...] = ()
    proxies: tuple[ProxyContainer, ...] = ()
    hosts: HostLayout = HostLayout()
    allow_faults: tuple[str, ...] = ()
    last_run_ended: float = 0.0
