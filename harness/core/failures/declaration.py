"""How a failure is declared, and how its declaration becomes the lines of a schedule for one system."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, NamedTuple

from splitbrain.harness.core.failures.descriptions import Description
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.verdicts.fixes import Mechanism

OPENING_REQUESTS = 80  # between the healthy phase and the failure, so that it has writes to lose at any rate
Step = Mapping[str, Any]  # a line of a schedule with a `fault`, and a `for` in seconds
Need = Callable[[Layout], str]  # returns why a system cannot have the failure, or ""
FIRST_FAILURE, SEQUEL = "first", "sequel"  # the names of the step that holds a row's state, and of the one whose beginning releases it


class Expectation(Enum):
    """What a sound system does in a failure."""

    NO_OUTAGE = auto()  # it goes on serving
    TAKEOVER = auto()  # another node replaces the primary, if the system fails over at all
    RETURN = auto()  # no node is left to serve, and all come back
    RESTART = auto()  # Docker brings the node back, and it serves again without anybody's help
    REDEPLOY = auto()  # a node is back too soon for a takeover, and the system serves again
    RECOVERY = auto()  # it may fail over or stop serving, and serves again afterwards


class Entry(NamedTuple):
    """How one system gets into a state: the `step` that holds it, and the keys by which the next step waits until it is reached."""

    step: Step
    reached: Step


class State(NamedTuple):
    """What a first failure leaves. With `needs_writes`, a row is not played unless the system takes writes in it."""

    enter: Callable[[Layout], Entry]
    needs: tuple[Need, ...]
    needs_writes: bool

    def precede(self, steps: Sequence[Step], layout: Layout) -> list[Step]:
        """Return a row's steps after the one that holds this state. One of them must be named SEQUEL."""
        entry = self.enter(layout)
        hold = {**entry.step, "name": FIRST_FAILURE, "until": [f"{SEQUEL} begins", f"{SEQUEL} done"]}
        if layout.max_outage_s:  # the row keeps the node away on purpose, and the limit is tested on the first failure alone
            hold["max_outage"] = hold["for"]
        return [hold, {**entry.reached, **steps[0]}, *steps[1:]]


class Design(NamedTuple):
    """One failure of one system. `inapplicable` says why that system cannot have it."""

    says: str
    lines: Sequence[Step]
    inapplicable: str

    @property
    def faults(self) -> list[str]:
        """The kinds of fault that it injects, each once."""
        return list(dict.fromkeys(line["fault"] for line in self.lines))

    @property
    def longest_s(self) -> float:
        """The most seconds that its lines may take, without the time to inject and heal them."""
        return float(sum(line.get("at", 0.0) + line.get("for", 0.0) for line in self.lines))


@dataclass(frozen=True, kw_only=True)
class Failure:
    """One row of the assessment. Only `starts_from` and `needs_hosts` have a default, so that no other field can be forgotten.

    name       stored in plans, results and accept files, so it never changes
    says       the row's words, as a clause; `{primary}` and `{all_lose}` are filled in to suit the system
    manual     what the manual says about it
    starts_from  the state in which its steps begin; None for a healthy system
    steps      what it does. Each step begins when the one before has ended, unless it has a `when` of its own
    needs      when it applies
    needs_hosts  it is not even listed unless the project says something about its hosts, or --nemesis names it
    copy_only  why it is never played on a running project, or "". The fault gate still decides about the others
    must_be_named  on a running project, it is played only if --nemesis names it
    spoils_copy  it may leave a copy unlike the original although all is healthy, so the next row gets a fresh one
    expects    what a sound system does
    loses_by   the mechanisms of the settings that put its writes at risk. "failover" applies wherever a replica takes over
    loses_unreplaced_by  further mechanisms, which apply only if the failed node stays the primary
    """

    name: str
    says: str
    manual: Description
    starts_from: State | None = None
    steps: Callable[[Layout], Sequence[Step]]
    needs: tuple[Need, ...]
    needs_hosts: bool = False
    copy_only: str
    must_be_named: bool
    spoils_copy: bool
    expects: Expectation
    loses_by: tuple[Mechanism, ...]
    loses_unreplaced_by: tuple[Mechanism, ...]

    def describe(self, layout: Layout) -> str:
        """Return the failure as a clause that suits the system."""
        all_lose = "the server loses" if layout.data_nodes == 1 else "all nodes lose"
        return self.says.format(primary=layout.name_primary(), all_lose=all_lose)

    def design(self, layout: Layout, rate: float) -> Design:
        """Return the failure as this system has it, under a load of `rate` requests a second."""
        opening_s = OPENING_REQUESTS / rate
        steps, needs = self.steps(layout), self.needs
        if self.starts_from is not None:
            steps, needs = self.starts_from.precede(steps, layout), (*self.starts_from.needs, *needs)
        unmet = filter(None, (need(layout) for need in needs))
        return Design(self.describe(layout), _chain_steps(steps, opening_s), next(unmet, ""))


def _chain_steps(steps: Sequence[Step], opening_s: float) -> list[Step]:
    """Return the steps as lines that follow each other. Each gets a name by which the next refers to it."""
    start: Step = {"at": opening_s}
    lines: list[Step] = []
    for number, step in enumerate(steps, 1):
        line = {**start, **step}
        if len(steps) > 1:
            line.setdefault("name", f"step{number}")
            start = {"when": f"{line['name']} ends"}
        lines.append(line)
    return lines
