"""Collects what the availability rules find, and makes the verdict of it."""

from __future__ import annotations

import textwrap
from collections import Counter
from typing import Any, NamedTuple

from splitbrain.checkers.availability.outages import Measured
from splitbrain.checkers.availability.requests import Requests
from splitbrain.checkers.availability.spans import SECOND, to_seconds
from splitbrain.harness.core.error_words import reword_op_error
from splitbrain.harness.core.settings.durations import format_latency
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict

MAX_ANOMALIES = 10  # of each type
MAX_ERROR_CHARS = 120


class _Violation(NamedTuple):
    reason: Reason
    length: int
    anomaly: Anomaly


def name_subject(outage: Measured) -> str:
    """Return what was down: `writes`, `reads of some keys`."""
    return f"{outage.kind} of some keys" if outage.keys else outage.kind


def _shorten_error(error: str) -> str:
    """Return the server's or the library's words, without the client's classification."""
    for prefix in ("no-client: ", "Definite: ", "Indefinite: ", "not sent: "):
        error = error.removeprefix(prefix)
    return textwrap.shorten(reword_op_error(error), MAX_ERROR_CHARS, placeholder=" …")


class Findings:
    """The violations, and the doubts: the reasons why a rule could not decide."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._violations: list[_Violation] = []
        self.doubts: list[Reason] = []

    def add_violation(self, type_: str, headline: str, outage: Measured, hint: str) -> None:
        """Add an anomaly, with the outage as its evidence."""
        reason = Reason(type_, headline, self.describe(outage), hint)
        self._violations.append(_Violation(reason, outage.length, self._make_anomaly(reason, outage)))

    def add_slowness(self, headline: str, request: int, p99: int, hint: str) -> None:
        """Add the anomaly `latency-too-high`, with a request that took at least the 99th percentile."""
        requests = self._requests
        start, end = int(requests.start[request]), int(requests.end[request])
        detail = f"the request at {start / SECOND:.1f} s (#{requests.invoke[request]}) waited {format_latency((end - start) / SECOND)}"
        reason = Reason("latency-too-high", headline, detail, hint)
        ops = [int(index) for index in (requests.invoke[request], requests.done[request]) if index >= 0]
        witness = {"from_s": to_seconds(start), "to_s": to_seconds(end), "p99_s": to_seconds(p99)}
        self._violations.append(_Violation(reason, p99, Anomaly(reason.code, reason.describe(), ops, witness=witness)))

    def describe(self, outage: Measured) -> str:
        """Say which ops show an outage."""
        until = f"{outage.gap.end / SECOND:.1f} s" if outage.after is None else self._locate(outage.after)
        failed = f"{format_count(len(outage.unserved), 'attempt')} failed"
        error = self._requests.find_commonest_error(outage.unserved)
        cause = f", most often with: {_shorten_error(error)}" if error else ""
        if successes := self._count_successes(outage):
            since = f"{outage.gap.start / SECOND:.1f} s" if outage.before is None else self._locate(outage.before)
            others = format_count(successes, f"other {outage.kind.removesuffix('s')}")
            return f"between {since} and {until}, {others} succeeded, but {failed}{cause}"
        since = "the start of the load" if outage.before is None else self._locate(outage.before)
        return f"none succeeded between {since} and {until}" + (f"; {failed}{cause}" if error else "")

    def _count_successes(self, outage: Measured) -> int:
        """Return how many requests of an outage's kind were served during it: those on other keys, or of other operations."""
        requests = self._requests
        asked = requests.select_pending(outage.gap)
        is_alike = requests.is_remote[asked] & (requests.is_read[asked] == (outage.kind == "reads"))
        return int((is_alike & requests.is_served[asked] & (requests.end[asked] < outage.gap.end)).sum())

    def _locate(self, request: int) -> str:
        return f"{self._requests.end[request] / SECOND:.1f} s (#{self._requests.done[request]})"

    def make_verdict(self, facts: dict[str, Any]) -> Verdict:
        """Return the verdict. Its reasons describe the longest outage of each type of anomaly, or else the first doubt."""
        if not self._violations:
            return Verdict("unknown" if self.doubts else True, reasons=self.doubts[:1], facts=facts)
        counts = Counter[str]()
        anomalies, reasons = [], []
        for violation in sorted(self._violations, key=lambda each: (each.reason.code != "not-recovered", -each.length)):
            type_ = violation.reason.code
            counts[type_] += 1
            if counts[type_] == 1:
                reasons.append(violation.reason)
            if counts[type_] <= MAX_ANOMALIES:
                anomalies.append(violation.anomaly)
        return Verdict(False, anomalies=anomalies, counts=dict(counts), reasons=reasons, facts=facts)

    def _make_anomaly(self, reason: Reason, outage: Measured) -> Anomaly:
        shown = [outage.before, *outage.unserved[:1], *outage.unserved[-1:], outage.after]
        ops = {int(max(self._requests.invoke[request], self._requests.done[request])) for request in shown if request is not None}
        witness = {
            "of": outage.kind,
            "from_s": to_seconds(outage.gap.start),
            "to_s": to_seconds(outage.gap.end),
            "down_s": to_seconds(outage.length),
            "attempts": len(outage.unserved),
        }
        return Anomaly(reason.code, reason.describe(), sorted(ops), witness=witness)
