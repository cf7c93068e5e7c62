"""Assertions: what a program itself asserts through an Antithesis SDK.

A failed `always` or `always_or_unreachable`, or an `unreachable` that was reached, is the anomaly `failed-assertion`, which rules out no
consistency model. A `sometimes` or `reachable` that never held is listed as not exercised, as is an `always` that was never reached. A
failure is only a warning if it came before the run, or after a fault had damaged the node's files.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, ClassVar

import msgspec

from splitbrain.harness.check.interface.inside import ASSERTIONS_RUN, FAILED_ASSERTION
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import MayExit
from splitbrain.harness.core.util.formatting import format_count, shorten
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.store.assertions import ASSERTIONS_FILE, AssertionRecord, explain_unreadable, find_unmet_goals

RUNS = frozenset({ASSERTIONS_RUN})
MEANS = {FAILED_ASSERTION: "an assertion in the program's own code failed"}
MAX_REPORTED = 8
MAX_NAMED = 3  # assertions in one line of the verdict
MAX_HEADLINE_MESSAGE_CHARS = 80


class Assertions:
    """Reads the assertions that the run's nodes reported through an Antithesis SDK.

    A failed `always` or a reached `unreachable` makes the run INVALID. A `sometimes` that is never true is listed, and one that is true
    guides `search`.

    The SDK writes to the file that `ANTITHESIS_SDK_LOCAL_OUTPUT` names. In containers that you start, set that yourself, to a file in an
    existing folder that is no tmpfs. Pods are not read. A failure that is already in that file gives only a warning; remove the file and
    restart the container before the next run.

    In Python, an assertion that is never reached is known only from a catalog in `ANTITHESIS_ASSERTION_CATALOG`. The C++ SDK 0.4.5 buffers
    its output, so a failure may never reach the file; add `fflush` to its header.
    """

    name: ClassVar[str] = "assertions"

    def __init__(self, **options: Any) -> None:
        self.options = options

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict. Facts: the assertions that "held", "failed" and were "unmet"; "not_exercised" and "warnings"."""
        records = context.assertions.records
        failures: list[AssertionRecord] = []
        excused: dict[str, list[AssertionRecord]] = {}
        for record in (record for record in records if record.is_failure):
            excuse = _find_excuse(record, context.log)
            (excused.setdefault(excuse, []) if excuse else failures).append(record)
        unmet, unreached = find_unmet_goals(records), _find_unreached(records)
        failed = {record.message for record in records if record.is_failure}
        facts = {
            "held": sorted({record.message for record in records if record.held and not record.is_earlier} - failed),
            "failed": sorted(failed),
            "unmet": [_describe(record) for record in (*unmet, *unreached)],
            "not_exercised": [f"{_name_some(some)} {how}" for some, how in ((unmet, "never held"), (unreached, "never ran")) if some],
            "warnings": [f"{_name_some(some)} failed {excuse}" for excuse, some in excused.items()],
        }
        if failures:
            anomalies = [_build_anomaly(record) for record in _choose_examples(failures)]
            return Verdict(False, anomalies=anomalies, counts={FAILED_ASSERTION: len(failures)}, facts=facts)
        if damaged := context.assertions.damaged:  # each may have been a failure
            reason = Reason("damaged-assertions", f"{ASSERTIONS_FILE} has {format_count(damaged, 'damaged line')}")
            return Verdict("unknown", reasons=[reason], facts=facts)
        for record in records:
            if record.unreadable and not _find_excuse(record, context.log):
                return Verdict("unknown", reasons=[explain_unreadable(record)], facts=facts)
        return Verdict(True, facts=facts)


def _find_excuse(failure: AssertionRecord, events: Events) -> str:
    """Return why a failure is not a finding of this run, or ""."""
    if failure.is_earlier:
        return "before the run; an SDK reports only the first failure in each process, so restart the container to see another"
    for allowance in events.select(MayExit):
        if allowance.is_damage and allowance.time <= failure.time and not set(failure.nodes).isdisjoint(allowance.nodes):
            return "after a fault had damaged the node's files, which may be the program's way to detect that"
    return ""


def _find_unreached(records: Sequence[AssertionRecord]) -> list[AssertionRecord]:
    """Return a record of each `always` that the program declared, but never evaluated."""
    reached = {record.message for record in records if record.held is not None}
    unreached = {record.message: record for record in records if record.kind == "always" and record.message not in reached}
    return [unreached[message] for message in sorted(unreached)]


def _choose_examples(failures: Sequence[AssertionRecord]) -> list[AssertionRecord]:
    """Return the first failure of each assertion, and then later ones."""
    in_order = sorted(failures, key=lambda record: record.time)
    firsts: dict[str, AssertionRecord] = {}
    for record in in_order:
        firsts.setdefault(record.message, record)
    return [*firsts.values(), *(record for record in in_order if firsts[record.message] is not record)][:MAX_REPORTED]


def _describe(record: AssertionRecord) -> str:
    return f'{record.kind} "{record.message}"' + (f" ({record.source})" if record.source else "")


def _name_some(records: Sequence[AssertionRecord]) -> str:
    names = list(dict.fromkeys(map(_describe, records)))
    more = f" and {format_count(len(names) - MAX_NAMED, 'more assertion')}" if len(names) > MAX_NAMED else ""
    return ", ".join(names[:MAX_NAMED]) + more


def _build_anomaly(record: AssertionRecord) -> Anomaly:
    nodes, name = " or ".join(record.nodes), shorten(record.message, MAX_HEADLINE_MESSAGE_CHARS)
    outcome = "was reached" if record.kind == "unreachable" else "failed"
    message = f'{record.kind} "{record.message}" {outcome} on {nodes} at {record.time / 1e9:.1f} s'
    if record.source:
        message += f", at {record.source}"
    if record.function:
        message += f" in {record.function}"
    if record.details:
        message += f"; details: {record.details}"
    witness = {"headline": f'the assertion "{name}" failed on {nodes}', **msgspec.to_builtins(record)}
    return Anomaly(FAILED_ASSERTION, message, kind=name, witness=witness)


def report_assertions(facts: dict[str, Any], in_full: bool) -> Iterator[str]:
    """Yield the numbers of assertions by their outcome and, in full, each assertion."""
    yield f"assertions: {len(facts['held']):,} held, {len(facts['failed']):,} failed, {len(facts['unmet']):,} not exercised"
    if in_full:
        yield from (f"failed: {message}" for message in facts["failed"])
        yield from (f"not exercised: {text}" for text in facts["unmet"])
        yield from (f"held: {message}" for message in facts["held"])


REPORT = report_assertions
