"""The comparison with the truth notices each kind of wrong figure. Otherwise the other tests here would prove nothing."""

import copy

import pytest

from splitbrain.harness.core.verdicts.fixes import Fix
from splitbrain.harness.core.verdicts.verdict import Primaries
from testkit.simulation import comparison
from testkit.simulation.running import play
from testkit.simulation.stores import Store
from testkit.simulation.target import UNSYNCED

LINES = [{"fault": "kill", "target": "primary", "at": 1, "for": 4}, {"fault": "pause", "target": "one-replica", "at": 9, "for": 0.5}]


@pytest.fixture(scope="module")
def played(tmp_path_factory):
    return play(tmp_path_factory.mktemp("run"), Store(waits_for_replicas=False), LINES, 10, "--healthy", "2")


def test_the_true_results_pass(played):
    assert played.truth.lost and comparison.list_mismatches(played) == []


@pytest.mark.parametrize(
    ("compare", "part", "field", "falsify"),
    [
        (comparison.compare_verdict, "results", "broken", lambda _: []),
        (comparison.compare_losses, "account", "on_no_node", lambda count: count - 1),
        (comparison.compare_blame, "pause", "lost", lambda _: 1),
        (comparison.compare_blame, "kill", "lost", lambda count: count - 1),
        (comparison.compare_blame, "loss", "candidates", lambda _: []),
        (comparison.compare_moments, "loss", "between_s", lambda _: (1.0, 2.0)),
        (comparison.compare_moments, "loss", "between_s", lambda _: (11.0, 12.0)),
        (comparison.compare_lost_seconds, "kill", "loss_s", lambda seconds: seconds / 4),
        (comparison.compare_fixes, "results", "fixes", lambda _: [Fix(UNSYNCED.says, UNSYNCED.action)]),
        (comparison.compare_downtime, "outage", "down_s", lambda seconds: seconds + 0.5),
        (comparison.compare_downtime, "outage", "down_s", lambda seconds: seconds - 0.5),
        (comparison.compare_downtime, "kill", "writes", lambda _: None),
        (comparison.compare_rejoins, "kill", "rejoined_s", lambda _: 0.1),
        (comparison.compare_terms, "kill", "primaries", lambda _: ["n3"]),
        (comparison.compare_failovers, "kill", "new_primary", lambda _: "n3"),
        (comparison.compare_failovers, "kill", "new_primary", lambda _: ""),
        (comparison.compare_failovers, "kill", "new_primary_s", lambda seconds: seconds - 0.5),
        (comparison.compare_rivals, "results", "several_primaries", lambda _: [Primaries(["n1", "n2"], 5.0, 5.5)]),
    ],
)
def test_a_wrong_figure_is_noticed(played, compare, part, field, falsify):
    results = copy.deepcopy(played.results)
    (account,), (kill, pause) = results.at_end, results.availability
    parts = {"results": results, "account": account, "loss": account.lost[0], "kill": kill, "pause": pause, "outage": kill.writes}
    setattr(parts[part], field, falsify(getattr(parts[part], field)))
    assert list(compare(played._replace(results=results), played.truth))
