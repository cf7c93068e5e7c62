"""Failovers in a row, whose true losses are known, never get a wrong verdict under a limit on lost writes."""

from random import Random

import pytest

import splitbrain as sb
from splitbrain.harness.check.losses.fault_costs import FaultLoss, Uptime
from splitbrain.harness.check.losses.loss_division import Culprit, Stretch, list_stretches
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.fault_costs import Burst, FaultCost, Outage
from splitbrain.harness.core.verdicts.verdict import Loss
from testkit.checkers.histories_failovers import Failover, draw_failovers, simulate_failovers

MARGIN_S = 0.5  # the load is too sparse to show a loss's length more exactly
LATENCY_S = 0.01  # of a simulated write


def check(folder, failovers, is_sampled, limits_s):
    return sb.check(simulate_failovers(failovers, is_sampled, limits_s).store(folder / "run")).results


def draw(seed):
    rng = Random(seed)
    return draw_failovers(rng), rng.random() < 0.7


@pytest.mark.costly
@pytest.mark.parametrize("seed", [0, 2, 6, 9, 12, 17, 29, 34, 45, 53, 64, 84])
def test_losses_within_their_limits_are_not_invalid(tmp_path, seed):
    failovers, is_sampled = draw(seed)
    assert check(tmp_path, failovers, is_sampled, [each.loss_s + LATENCY_S for each in failovers]).valid is not False


@pytest.mark.costly
@pytest.mark.parametrize("seed", [37, 122, 133, 134])
def test_a_loss_over_its_limit_does_not_borrow_that_of_another_failover(tmp_path, seed):
    failovers, is_sampled = draw(seed)
    for position, culprit in enumerate(failovers):
        limits_s = [each.loss_s - 2 * MARGIN_S if each is culprit else 60 for each in failovers]
        assert check(tmp_path / str(position), failovers, is_sampled, limits_s).valid is not True


@pytest.mark.costly
@pytest.mark.parametrize("is_sampled", [False, True])
@pytest.mark.parametrize(("limit_s", "valid"), [(11, True), (9, False)])
def test_a_failover_answers_for_losses_that_begin_after_it_and_outlast_the_rejoin(tmp_path, is_sampled, limit_s, valid):
    results = check(tmp_path, [Failover("n1", 6, 9, 9.5, lost_from_s=8, lost_to_s=18)], is_sampled, [limit_s])
    assert results.valid is valid
    assert [(bool(row.ops), row.lost_in_doubt) for row in results.availability if row.lost] == [(True, 0)]


def test_shares_that_fit_only_without_a_pause_are_not_invalid(tmp_path):
    failovers = [Failover("n1", 6, 8, 8.5, 6, 10), Failover("n2", 14.7, 16, 16.5, 10, 13.85), Failover("n3", 19, 21, 21.5, 14.4, 21)]
    assert check(tmp_path, failovers, False, [4.01, 4.01, 7]).valid == "unknown"


def failover(start_s, limit_s):
    return Culprit(start_s, limit_s, is_failover=True)


@pytest.mark.parametrize(
    ("spans", "culprits", "may_fit"),
    [
        pytest.param([(3, 24)], [failover(3, 10.5), failover(13, 10.5)], True, id="equal shares"),
        pytest.param([(3, 24)], [failover(3, 10), failover(13, 10)], False, id="too long for both"),
        pytest.param([(3, 24)], [failover(3, 10.3), failover(13, 10.3)], True, id="a short pause between the shares"),
        pytest.param([(3, 13.2)], [failover(3, 10)], False, id="no pause hides the last write"),
        pytest.param([(3, 13.2)], [failover(3, 10), failover(13, 0)], False, id="nor does a fault without a limit"),
        pytest.param([(3, 24)], [failover(3, 6), failover(20, 15)], True, id="a failover loses earlier writes"),
        pytest.param([(3, 24)], [failover(3, 6), Culprit(20, 15, is_failover=False)], False, id="another fault does not"),
        pytest.param([(3, 24)], [failover(3, 20), Culprit(20, 15, is_failover=False)], True, id="but it may lose later ones"),
        pytest.param([(3, 4), (10, 15)], [failover(3, 5), failover(12, 5)], True, id="surviving writes take no share"),
        pytest.param([(3, 12)], [failover(8.5, 5), failover(11, 5)], False, id="a failover spares no writes just before it"),
        pytest.param([(3, 24), (5, 6)], [failover(3, 10)], False, id="one span within another"),
        pytest.param([(3, 4)], [failover(20, 5)], False, id="old writes"),
        pytest.param([(3, 3)], [failover(3, 0)], False, id="no accepted loss"),
        pytest.param([(3, 24)], [failover(3, 21), failover(13, 0)], True, id="a fault may have lost nothing"),
        pytest.param([(3, 14)], [failover(5, 5.5556), failover(10, 5.5556)], True, id="limits finer than the times"),
    ],
)
def test_a_stretch_fits_if_its_culprits_can_share_it(spans, culprits, may_fit):
    assert Stretch([], spans, culprits).may_fit() is may_fit


def test_a_single_write_may_exceed_the_limit_of_a_failover_that_accepts_no_loss():
    assert Stretch([], [(3, 3)], [Culprit(3, 5, is_failover=True, own_limit_s=0)]).may_exceed()


def join(*losses):
    """Return the stretches of losses, each given as its bursts and its candidates. Writes are down from 9 to 13 s."""
    row = FaultCost("", [1, 2], 3, 20, writes=Outage(9, 13, 4, 0), max_loss_s=5)
    fault_losses = []
    for spans, candidates in losses:
        period = (spans[0][0], spans[-1][1])
        part = Loss(1, period, period, {}, [], False, bursts=[Burst(1, *span) for span in spans])
        injections = [Op(index, 3 * 10**9, "nemesis", "invoke", "partition", {}) for index in candidates]
        fault_losses.append(FaultLoss(row, injections[0], *period, Uptime([row]), injections, [part]))
    return list_stretches(fault_losses, [row], [], {1: 5, 2: 5}, [tenths / 10 for tenths in range(300)])


@pytest.mark.parametrize(
    ("first", "candidates", "count"),
    [
        pytest.param((3, 9), [2, 1], 1, id="an outage between the losses of one candidate"),
        pytest.param((3, 9), [2], 2, id="an outage between those of two"),
        pytest.param((3, 7), [2, 1], 2, id="surviving writes between them"),
        pytest.param((3, 13), [2], 1, id="nothing between them"),
    ],
)
def test_losses_are_joined_if_they_may_be_one(first, candidates, count):
    assert len(join(([first], [1]), ([(13.2, 18)], candidates))) == count


def test_the_spans_of_a_stretch_leave_out_surviving_writes_and_outages():
    (stretch,) = join(([(3, 4), (15, 16)], [1]))
    assert stretch.spans == [(3, 4), (11, 12)]
