"""The shop's rule for late orders, on a hand-written history. Each of its lines takes a second."""

import pytest

from splitbrain.checkers.orders import Orders
from tests.checkers.history_lines import check_lines, done, put

ORDER = '{"offer":"a","order":"x"}'


@pytest.mark.parametrize(("outcome", "found"), [("info", []), ("fail", ["late-order"])])
def test_an_attempt_in_time_excuses_a_late_retry_unless_it_was_refused(outcome, found):
    offer = put(0, "offer", '{"offer":"a","units":3,"lasts":2}')
    attempt = [f"1 invoke order {ORDER}", f"1 {outcome} order {ORDER}"]
    retry = done(2, "order", '{"offer":"a","order":"x","unit":1}', ORDER)
    verdict = check_lines(Orders(), [*offer, *attempt, *retry])
    assert [anomaly.type for anomaly in verdict.anomalies] == found
