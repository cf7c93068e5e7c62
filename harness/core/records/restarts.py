"""Docker's restart policies, and what a run records about them: which containers have one, and what came back after a reboot."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Any

import msgspec

STAYS_DOWN = "stays-down"  # the anomaly
REBOOT = "reboot"  # a boot's usual occasion
NO_POLICY, ON_FAILURE = "no", "on-failure"
KILLED_CODE = 137  # the exit code after SIGKILL
POWER_CUT_CODE = 255  # what newer Engines record for a container that was running when its host lost power
RESTART_PROGRAM = "restart"  # that of a `Change` whose settings are SERVICE=POLICY
ANY_EXIT = "any"  # the condition in `deploy.restart_policy` that makes it `always`
ANY_EXIT_LABEL = "splitbrain.after-any-exit"  # on a copy's container whose `on-failure` stands for that condition with a limit


class RestartPolicy(msgspec.Struct, frozen=True, omit_defaults=True):
    """A container's policy. `max_retries` is 0 for no limit, and `retries` counts the restarts since it was last started by hand.

    `is_after_any_exit` says that Swarm would also spend a retry on an exit with 0, which Docker does not.
    """

    name: str = NO_POLICY
    max_retries: int = 0
    retries: int = 0
    is_after_any_exit: bool = False

    @property
    def is_set(self) -> bool:
        """Whether the container has a policy at all."""
        return self.name != NO_POLICY

    @property
    def is_permanent(self) -> bool:
        """Whether Docker starts the container again however, and however often, it ends."""
        return self.name in ("always", "unless-stopped")

    def restarts_after(self, code: int | None) -> bool:
        """Return whether Docker starts the container after this exit. At a boot it applies the same rule to the last exit."""
        if self.name != ON_FAILURE:
            return self.is_permanent
        has_retries_left = self.max_retries == 0 or self.retries < self.max_retries
        return (code != 0 or self.is_after_any_exit) and has_retries_left


def read_restart_policy(inspection: Mapping[str, Any]) -> RestartPolicy:
    """Return the policy in a container's `docker inspect` output. Compose puts both `restart` and `deploy.restart_policy` there."""
    policy = (inspection.get("HostConfig") or {}).get("RestartPolicy") or {}
    name, max_retries = policy.get("Name") or NO_POLICY, policy.get("MaximumRetryCount") or 0
    labels = (inspection.get("Config") or {}).get("Labels") or {}
    return RestartPolicy(name, max_retries, inspection.get("RestartCount") or 0, ANY_EXIT_LABEL in labels)


class HostedContainer(msgspec.Struct, frozen=True, omit_defaults=True):
    """A running container that is no job.

    service       its Compose service; "" if it has none
    node          its name in the run; "" if it is no node
    is_tested     it belongs to the tested system, or is on the load's route
    is_front      it is a proxy or an application on that route
    depends_on    the services that Compose starts before it, except optional ones
    is_in_deploy  its file has `deploy.restart_policy`, which overrides `restart`
    uses_store    it is a proxy or an application that depends on the tested system
    """

    service: str
    policy: RestartPolicy = RestartPolicy()
    node: str = ""
    is_tested: bool = False
    is_front: bool = False
    depends_on: tuple[str, ...] = ()
    is_in_deploy: bool = False
    uses_store: bool = False

    @property
    def is_essential(self) -> bool:
        """Whether the project needs it for its own sake. Who gives it a policy says so too."""
        return self.is_tested or self.uses_store or self.policy.is_set


class Host(msgspec.Struct, frozen=True, omit_defaults=True):
    """The fields of the event `restart-policies`: a project's containers, by their names.

    `fails_at_power_cut` says that the Engine records a failure for a container that was running when its host lost power.
    """

    containers: dict[str, HostedContainer] = {}
    fails_at_power_cut: bool = False

    @property
    def has_policies(self) -> bool:
        """Whether the project asks Docker to restart anything."""
        return any(container.policy.is_set for container in self.containers.values())

    @property
    def power_cut_code(self) -> int:
        """The exit code by which the Engine applies the policies after a power cut."""
        return POWER_CUT_CODE if self.fails_at_power_cut else 0

    def list_needed(self) -> list[str]:
        """Return the containers that are tested, use the tested system or have a policy, and all that these depend on."""
        return self.add_dependencies(name for name, container in self.containers.items() if container.is_essential)

    def add_dependencies(self, names: Iterable[str]) -> list[str]:
        """Return these containers, and all on which they depend in any way."""
        pending = list(names)
        needed = set(pending)
        while pending:
            found = set(self.list_dependencies(pending.pop())) - needed
            needed |= found
            pending += found
        return [name for name in self.containers if name in needed]

    def list_dependencies(self, name: str) -> list[str]:
        """Return the containers on which this one depends directly."""
        services = self.containers[name].depends_on
        return [other for other, container in self.containers.items() if container.service in services]

    def name_services(self, names: Iterable[str]) -> list[str]:
        """Return the services of these containers, each once. A container without a service stands for itself."""
        return sorted({self.containers[name].service or name for name in names})


class Fate(StrEnum):
    """Why a container was not up after a boot.

    NOT_STARTED  its policy does not start it after its exit at the shutdown
    GAVE_UP      it was started and exited, and its policy does not start it again
    FINISHED     likewise, but it has done its work, as a job does that was still running before
    LOOPS        its policy starts it again and again, and it exits each time, although all that it may need is there
    UNDECIDED    the wait ended while it might still have come up, or the Engine refused to start it
    """

    NOT_STARTED = "not-started"
    GAVE_UP = "gave-up"
    FINISHED = "finished"
    LOOPS = "loops"
    UNDECIDED = "undecided"


class Absentee(msgspec.Struct, frozen=True, omit_defaults=True):
    """A container that was not up after a boot.

    code     that of its last exit
    policy   as it was then
    awaited  those of the containers that it may need which were not ready when it gave up
    says     if it LOOPS, or is UNDECIDED: what was seen of it, as a predicate
    line     its last log line, if it has failed without waiting for another
    """

    fate: Fate
    code: int = 0
    policy: RestartPolicy = RestartPolicy()
    awaited: tuple[str, ...] = ()
    says: str = ""
    line: str = ""


class Boot(msgspec.Struct, frozen=True):
    """The fields of the event `boot`.

    host     what ran before the reboot
    absent   those of its containers that Docker alone did not bring back
    moved    those that got another address
    retried  those that came up only by spending some of a limited number of retries, with their policies
    took_s   the seconds from the starts until this event
    after_power_cut  the containers were killed, and not stopped
    """

    host: Host
    absent: dict[str, Absentee]
    moved: list[str] = []
    retried: dict[str, RestartPolicy] = {}
    took_s: float = 0.0
    after_power_cut: bool = False

    @property
    def occasion(self) -> str:
        """What came before the boot, as a noun."""
        return "power cut" if self.after_power_cut else REBOOT
