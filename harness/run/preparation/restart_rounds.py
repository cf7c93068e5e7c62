"""Plays the rounds of a restart trial on a copy, and says what they have shown.

    all nodes are paused, and then killed    an application may exit at a timeout, at a lost connection, or after some retries
    the primaries are stopped                a replica or a manager may exit without them
    the other nodes are stopped              a primary may exit without its peers

So each node is started twice more, with its data. After each round, the system must be healthy and still have that data. A container
that exits although the round has not ended it speaks against partitions and pauses too, since these can look the same to it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from splitbrain.harness.core.decisions.restart_evidence import RestartEvidence
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.run.preparation.survey import BROKEN_PREFIX, SystemReport

if TYPE_CHECKING:
    from splitbrain.harness.clusters.docker.restart_trial.original import RunningProject
    from splitbrain.harness.clusters.docker.restart_trial.stand_in import StandIn

PAUSE_S = 5.0
MIN_OUTAGE_S, MAX_OUTAGE_S = 6.0, 25.0  # after the pause; between these, it is as long as a failover
PEER_ABSENCE_S = 2.0
RECOVERY_LIMIT_S, POLL_INTERVAL_S = 30.0, 0.5


class Round(NamedTuple):
    """One restart of some nodes, which stay down for `absence_s`."""

    nodes: Sequence[str]
    is_kill: bool
    absence_s: float

    def describe(self, all_nodes: Sequence[str]) -> str:
        """Return a clause such as "all servers were killed"."""
        if len(self.nodes) == 1:
            subject = f"{self.nodes[0]} was"
        else:
            subject = "all servers were" if len(self.nodes) == len(all_nodes) else f"{format_name_list(self.nodes)} were"
        return f"{subject} {'killed' if self.is_kill else 'stopped'}"


class RestartRounds:
    """One trial. `system` is the original's, and `survey` returns the copy's under the same names, or raises SetupError."""

    def __init__(self, stand_in: StandIn, original: RunningProject, system: SystemReport, survey: Callable[[], SystemReport]) -> None:
        self._stand_in, self._original, self._system, self._survey = stand_in, original, system, survey
        self._latest = system

    def play(self) -> RestartEvidence:
        """Return what the copy shows. Raise SetupError if it is not healthy to begin with."""
        stand_in, nodes = self._stand_in, self._original.nodes
        if problem := self._await_health(self._original.running):
            raise SetupError(f"in the copy, {problem}")
        stand_in.mark_data({row.name: row.data_folders for row in self._latest.nodes})
        stand_in.take_baseline()
        if self._original.bystanders:
            stand_in.pause(nodes)
            clock.sleep(PAUSE_S)
            stand_in.resume(nodes)
            if problem := stand_in.find_exit(self._original.bystanders):
                why = f"on a copy, during a pause of the servers, {problem}"
                return RestartEvidence(why, why)
        for each in self._list_rounds():
            if (refutation := self._play_round(each)) is not None:
                return refutation
        if hooked := stand_in.list_with_start_hook():
            return RestartEvidence(f"{hooked[0]} has a post_start hook, which a restart by Docker does not run")
        return RestartEvidence("", settings=self._latest.settings)

    def _list_rounds(self) -> Iterator[Round]:
        nodes = self._original.nodes
        outage_s = min(max(self._system.failover_s or 0.0, MIN_OUTAGE_S), MAX_OUTAGE_S) if self._original.bystanders else 0.0
        if self._system.needs_survivor:
            yield from (Round([name], is_kill, PEER_ABSENCE_S) for is_kill in (True, False) for name in nodes)
            return
        yield Round(nodes, True, outage_s)
        primaries = [row.name for row in self._latest.nodes if "primary" in row.role.split()] or nodes[:1]
        others = [name for name in nodes if name not in primaries]
        yield Round(primaries, False, PEER_ABSENCE_S if others else 0.0)
        if others:
            yield Round(others, False, PEER_ABSENCE_S)

    def _play_round(self, played: Round) -> RestartEvidence | None:
        """Return what speaks against faults, or None if the project has returned whole."""
        stand_in, original = self._stand_in, self._original
        ended = list(dict.fromkeys([*played.nodes, *(guest for name in played.nodes for guest in original.dependents[name])]))
        spared = [name for name in original.running if name not in ended]
        when = f"on a copy, after {played.describe(original.nodes)}"
        stand_in.end(ended, played.is_kill)
        clock.sleep(played.absence_s)
        own_problem = stand_in.find_exit(spared) or stand_in.start(ended) or self._await_health(original.nodes, spared)
        problem_beside = stand_in.find_exit(spared)
        if not own_problem and not problem_beside:
            problem_beside = self._await(lambda: stand_in.find_unready(original.bystanders), (), spared) or stand_in.find_exit(spared)
        if problem_beside:
            return RestartEvidence(f"{when}, {problem_beside}", f"{when}, {problem_beside}")
        if own_problem := own_problem or stand_in.find_erased_data():
            return RestartEvidence(f"{when}, {own_problem}")
        if guests := [name for name in ended if name not in original.nodes]:
            return RestartEvidence(f"{guests[0]} shares a server's namespaces, so it would be restarted too")
        stand_in.take_baseline()
        return None

    def _await_health(self, names: Collection[str], spared: Collection[str] = ()) -> str:
        return self._await(lambda: self._stand_in.find_unready(names) or self._explain_unhealthy_system(), names, spared)

    def _await(self, find_problem: Callable[[], str], needed: Collection[str], spared: Collection[str]) -> str:
        """Return "" once there is no problem. Give up early if a `needed` container is down for good, or a `spared` one has exited."""
        deadline = Deadline(RECOVERY_LIMIT_S + (self._system.failover_s or 0.0) + self._system.retry_s)
        while True:
            if final := self._stand_in.find_exit(spared) or self._stand_in.find_down(needed):
                return final
            problem = find_problem()
            if not problem or not deadline.left():
                return problem
            clock.sleep(POLL_INTERVAL_S)

    def _explain_unhealthy_system(self) -> str:
        try:
            self._latest = self._survey()
        except SetupError as error:
            return error.seen
        if absent := sorted(set(self._original.nodes) - {row.name for row in self._latest.nodes}):
            return f"no server ran in {absent[0]}"
        return self._latest.wrong.removeprefix(BROKEN_PREFIX)
