"""A sweep: try each fault at each point that a fault-free run has shown, cheapest first, and account for every case.

It knows nothing about what a point is. For application scenarios a point is a message between two services; it could as well be a
system call. The caller learns the points, adds a case for each fault that applies, and supplies the function that tries one.
"""

from __future__ import annotations

import heapq
import statistics
import time
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Generic, TypeVar

import msgspec

from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.run import SweepProgress
from splitbrain.harness.core.verdicts.verdict import Reason

T = TypeVar("T")
MAX_ATTEMPTS = 2
MIN_TIMED = 2  # cases, before an estimate is given: the first may have been followed up at length


@dataclass(frozen=True)
class Case(Generic[T]):
    """One fault at one point. Cases with a lower `cost` go first; `optional` ones come last, and only if there is time to spare."""

    point: str
    fault: str
    cost: int
    plan: T
    optional: bool = False


class Missed(msgspec.Struct, omit_defaults=True):
    """A case that was not injected, and why. `code` is that of the reason, if it was given as a record."""

    point: str
    fault: str
    why: str
    code: str = ""


def _record_miss(case: Case[T], why: Reason | str) -> Missed:
    if isinstance(why, Reason):
        return Missed(case.point, case.fault, why.text(), why.code)
    return Missed(case.point, case.fault, why)


class Coverage(msgspec.Struct):
    """What a sweep did. Optional cases count only in `optional` and `optional_tried`.

    points, cases              how many there are
    points_tried, cases_tried  at how many points a fault was injected and verified, and how many such faults there were
    not_reached                the cases that were attempted, but whose point did not occur or whose fault could not be verified
    not_tried                  the cases that were never attempted
    equivalent, redundant      how many more were left out: as equivalent to one of `cases`, and as bound to show a known finding again
    """

    points: int = 0
    points_tried: int = 0
    cases: int = 0
    cases_tried: int = 0
    not_reached: list[Missed] = []
    not_tried: list[Missed] = []
    optional: int = 0
    optional_tried: int = 0
    equivalent: int = 0
    redundant: int = 0


class Sweep(Generic[T]):
    """The cases that are still to try, and the outcome of the others. `emit` records its progress as events of the run."""

    def __init__(self, emit: Emit = lambda event: None) -> None:
        self._emit = emit
        self._all: list[Case[T]] = []
        self._waiting: list[tuple[bool, int, int]] = []  # a heap of (optional, cost, position in `_all`)
        self._outcomes: dict[int, Reason | str] = {}  # position -> "" if it was injected, or else why not
        self._begun: list[int] = []
        self._dropped: set[int] = set()
        self._skipped: set[int] = set()  # those of the dropped ones that are equivalent
        self._spent_s: dict[str, list[float]] = {}  # fault -> how long each of its cases took
        self.equivalent = 0  # the cases that the caller did not add, because others stand for them
        self._announce("learning the points")

    def add(self, cases: Iterable[Case[T]]) -> None:
        """Add cases. This may be called while the sweep runs."""
        for case in cases:
            heapq.heappush(self._waiting, (case.optional, case.cost, len(self._all)))
            self._all.append(case)

    def drop(self, is_redundant: Callable[[Case[T]], bool]) -> None:
        """Leave out the waiting cases that could only show a known finding again."""
        self._dropped |= {position for _, _, position in self._waiting if is_redundant(self._all[position])}
        self._waiting = sorted(each for each in self._waiting if each[2] not in self._dropped)

    def skip_equivalent(self, is_equivalent: Callable[[Case[T]], bool]) -> None:
        """Leave out the waiting cases for which one that was tried has turned out to stand."""
        known = set(self._dropped)
        self.drop(is_equivalent)
        self._skipped |= self._dropped - known

    def describe_progress(self) -> str:
        """Return the number of the current case, and an estimate such as `12 of 50, about 40 s left`."""
        left = [self._all[position] for optional, _, position in self._waiting if not optional]
        done = sum(not self._all[position].optional for position in self._begun)
        if not left or done <= MIN_TIMED:
            return f"{done} of {done + len(left)}"
        # A few cases that are followed up take most of the time, so a median would promise too much.
        means = {fault: statistics.fmean(times) for fault, times in self._spent_s.items()}
        left_s = sum(means.get(case.fault, min(means.values())) for case in left)
        hedge = "about" if all(case.fault in means for case in left) else "perhaps"  # an untimed kind may be slower or quicker
        return f"{done} of {done + len(left)}, {hedge} {f'{left_s:.0f} s' if left_s < 100 else f'{left_s / 60:.0f} min'} left"

    async def run(self, attempt: Callable[[Case[T], int], Awaitable[Reason | str]], has_time: Callable[[Case[T]], bool]) -> None:
        """Try the cases until none is left or `has_time` refuses one.

        `attempt` gets a case and the number of earlier attempts at it. It returns "" if the fault was verified, or else why not.
        """
        while self._waiting and has_time(case := self._all[self._waiting[0][2]]):
            position = heapq.heappop(self._waiting)[2]
            self._announce(f"{case.fault}: {case.point}", begun=1)
            self._begun.append(position)
            begun_s = time.monotonic()
            for earlier in range(1 if case.optional else MAX_ATTEMPTS):
                self._outcomes[position] = await attempt(case, earlier)
                if not self._outcomes[position]:
                    break
            self._spent_s.setdefault(case.fault, []).append(time.monotonic() - begun_s)
        self._announce("finishing")

    def _announce(self, says: str, begun: int = 0) -> None:
        left = begun + sum(not optional for optional, _, _ in self._waiting)
        self._emit(SweepProgress(done=len(self._outcomes), total=len(self._outcomes) + left, says=says))

    def measure_coverage(self, why_stopped: str) -> Coverage:
        """Return the coverage so far. `why_stopped` is the reason given for the cases that were not attempted."""
        cases = [(case, self._outcomes.get(position)) for position, case in enumerate(self._all) if position not in self._dropped]
        required, optional = [each for each in cases if not each[0].optional], [why for case, why in cases if case.optional]
        return Coverage(
            points=len({case.point for case, _ in required}),
            points_tried=len({case.point for case, why in required if why == ""}),
            cases=len(required),
            cases_tried=sum(why == "" for _, why in required),
            not_reached=[_record_miss(case, why) for case, why in required if why],
            not_tried=[Missed(case.point, case.fault, why_stopped) for case, why in required if why is None],
            optional=len(optional),
            optional_tried=optional.count(""),
            equivalent=self.equivalent + len(self._skipped),
            redundant=len(self._dropped - self._skipped),
        )
