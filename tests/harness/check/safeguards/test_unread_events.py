"""Tests that an event which cannot be read voids the findings that it may have excused, and no others."""

import pytest

from splitbrain.harness.core.verdicts.verdict import Verdict
from testkit.harness.decisions import decide_on


@pytest.mark.parametrize(
    "kind", ["data-discarded", "stray-load", "tracer-lost", "may-exit", "promised", "writes-held", "writes-in-doubt", "of-a-later-release"]
)
def test_an_unread_event_that_may_be_an_excuse_voids_the_findings(kind):
    results = decide_on({"set": Verdict(False)}, [{"event": kind}])
    assert (results.valid, [reason.code for reason in results.reasons]) == ("unknown", ["unread-excuse"])


def test_a_line_without_a_kind_voids_the_findings():
    assert decide_on({"set": Verdict(False)}, [{"event": "damaged", "says": "line 7 of events.jsonl is damaged"}]).valid == "unknown"


@pytest.mark.parametrize("kind", ["versions", "warning", "not-recovered"])
def test_findings_stand_beside_a_damaged_event_that_excuses_nothing(kind):
    assert decide_on({"set": Verdict(False)}, [{"event": kind}]).valid is False
