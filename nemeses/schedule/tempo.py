"""Follows a run's operations to learn the system's tempo: how long a failover takes, and how many writes succeed."""

from __future__ import annotations

import statistics
from collections.abc import Collection

from splitbrain.harness.check.timeline.stalls import has_tried_stall
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.verdicts.service import is_read_only_txn

DEPOSING_FAULTS = ("partition", "kill", "pause", "power")
PRIMARY_SELECTORS = ("primary", "primary-or-one")
MIN_FAILOVER_S = 0.2  # injecting and verifying a fault takes a good part of this


class FailoverTimer:
    """Measures the time from a fault on the primary until another node claims the role."""

    def __init__(self) -> None:
        self.samples: list[float] = []
        self._struck_ns: int | None = None
        self._struck_by: int | str = ""  # the process of that fault
        self._has_struck = False
        self._invoked_ns: dict[int | str, int] = {}  # by process; a fault takes effect well before it is verified

    @property
    def has_waited_in_vain(self) -> bool:
        """Whether the primary was hit, and no failover has ever been seen."""
        return self._has_struck and not self.samples

    @property
    def median_s(self) -> float | None:
        """The measured failover time, or None if there was no failover yet."""
        return max(MIN_FAILOVER_S, round(statistics.median_low(self.samples), 2)) if self.samples else None

    def observe(self, op: Op) -> None:
        """Note a nemesis operation."""
        if op.f == "heal":
            if op.process == self._struck_by:  # a later failover would have had other causes too
                self._struck_ns = None
        elif op.type == INVOKE:
            self._invoked_ns[op.process] = op.time
        elif has_tried_stall(op.value):  # nobody knows when in its stall the primary fell silent
            return
        elif op.type == OK and op.f in DEPOSING_FAULTS and op.value.get("target") in PRIMARY_SELECTORS and self._struck_ns is None:
            self._struck_ns, self._struck_by = self._invoked_ns[op.process], op.process
            self._has_struck = True

    def note_new_primary(self, now_ns: int) -> None:
        """Note that another node claims to be primary."""
        if self._struck_ns is not None:
            self.samples.append((now_ns - self._struck_ns) / 1e9)
        self._struck_ns = None


class WriteMeter:
    """Counts acknowledged writes, and compares their rate under faults with that before the fault phase, which begins at `start_ns`."""

    def __init__(self, read_only: Collection[str], start_ns: int) -> None:
        self._read_only, self._start_ns = read_only, start_ns
        self._first_op_ns: int | None = None
        self._healthy_count = 0
        self.count = 0  # since the fault phase began

    @property
    def has_load(self) -> bool:
        """Whether any client has acted."""
        return self._first_op_ns is not None

    @property
    def healthy_rate(self) -> float:
        """Writes a second before the first fault; 0 if that is unknown."""
        if self._first_op_ns is None or self._first_op_ns >= self._start_ns:
            return 0.0
        return self._healthy_count / ((self._start_ns - self._first_op_ns) / 1e9)

    def observe(self, op: Op) -> None:
        """Note a client's operation."""
        if op.type == INVOKE and self._first_op_ns is None:
            self._first_op_ns = op.time
        if op.type != OK or op.f in self._read_only:
            return
        if op.f == "txn" and is_read_only_txn(op.value):
            return
        if op.time < self._start_ns:
            self._healthy_count += 1
        else:
            self.count += 1

    def compute_share(self, now_ns: int) -> float:
        """Return the writes of the fault phase as a share of those that a healthy system would have acknowledged."""
        expected = self.healthy_rate * (now_ns - self._start_ns) / 1e9
        return self.count / expected if expected > 0 else 1.0
