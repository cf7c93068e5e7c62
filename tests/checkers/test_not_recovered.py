"""When a node that did not recover is a finding, and when the verdict stays open."""

import pytest

from splitbrain.checkers.not_recovered import NotRecovered
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.history.history import History

S = 10**9
WAIT = {"event": "not-recovered", "time": 40 * S, "node": "n1", "waited_s": 30.0, "says": "it refuses connections"}
OVERLOAD = {"event": "overloaded", "time": 39 * S, "since": 11 * S, "lacks": "CPU"}


def check(*stored_events):
    return NotRecovered().check(History([]), CheckContext(events=list(stored_events), is_run=True))


def test_an_overloaded_machine_excuses_a_slow_node():
    assert check(WAIT).valid is False
    verdict = check(OVERLOAD, WAIT)
    assert (verdict.valid, [reason.code for reason in verdict.reasons]) == ("unknown", ["recovery-undecided"])


def test_an_overloaded_machine_does_not_excuse_a_stuck_node():
    verdict = check(OVERLOAD, WAIT | {"stuck": True})
    assert verdict.valid is False
    assert [anomaly.witness["stuck"] for anomaly in verdict.anomalies] == [True]


@pytest.mark.parametrize(("other_waits", "valid"), [([], "unknown"), ([WAIT | {"node": "n2"}], False)])
def test_the_verdict_stays_open_only_if_every_wait_has_a_doubt(other_waits, valid):
    verdict = check(WAIT | {"doubt": "it limits the rate", "hint": "raise that limit"}, *other_waits)
    assert verdict.valid == valid
    assert [reason.hint for reason in verdict.reasons] == (["raise that limit"] if valid else [])
