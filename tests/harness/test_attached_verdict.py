"""The verdict on an attached project lists the containers that no fault could reach, and uses the owner's container names."""

import pytest

from splitbrain.checkers.coverage import Coverage
from splitbrain.harness.history.history import History
from splitbrain.harness.report.text import verdict_text
from splitbrain.harness.store.results import compose
from tests.checkers.coverage_runs import S, context, enough

pytestmark = pytest.mark.cluster

NAMES = {"n1": "shop_redis_1", "n2": "shop_redis_2", "n3": "shop_agent_1"}
LEFT = [{"name": f"shop_sentinel_{number}", "why": "left out by --service"} for number in (1, 2, 3)]


def judged(log, events=(), **more):
    events = [{"time": 0, "event": "left-out", "containers": LEFT}, *events]
    faults = {"partition": {"possible": True, "mechanism": "nft"}}
    verdict = Coverage().check(History(log.ops), context(events=events, faults=faults, **more))
    results = compose("store/n1/run", {"coverage": verdict}, "linearizable", [])
    results.nodes = NAMES
    return results


def with_cut(**evidence):
    log = enough().fault("partition", 14 * S, 16 * S)
    log.ops[-3].value["evidence"].update(evidence)
    return log


def test_what_no_fault_could_reach_is_told_in_one_line_and_stands_in_the_results():
    results = judged(with_cut())
    assert results.valid is True and results.coverage["out_of_reach"] == LEFT
    (line,) = [line for line in verdict_text(results, in_full=True).splitlines() if "no fault could reach" in line]
    assert line == "  no fault could reach shop_sentinel_1, shop_sentinel_2, shop_sentinel_3 (left out by --service)"


def test_links_that_stayed_whole_and_who_was_struck_beside_are_named():
    results = judged(with_cut(left_whole={"n3": "it uses the network of its host"}, along={"n1": ["shop_proxy_1", "n2"]}))
    assert results.coverage["faults"]["partition"]["left_whole"] == {"n3": "it uses the network of its host"}
    text = verdict_text(results, in_full=True)
    assert "partition left whole the links of shop_agent_1 (it uses the network of its host)" in text
    assert "partition also struck shop_proxy_1, shop_redis_2: one network with others" in text


def test_people_read_their_own_names_and_programs_n1():
    results = judged(with_cut())
    text = verdict_text(results, in_full=True)
    assert "ok ops during partition: shop_redis_1 " in text and text.startswith("VALID    store/n1/run")
    assert "n1" in results.coverage["power"]["ok_per_node_during"]["partition"]


def test_a_primary_that_a_failover_has_moved_is_named():
    changed = [{"event": "primary-changed", "primaries": each} for each in (["n1"], ["n1", "n2"], ["n2"])]
    moved = "the primary is shop_redis_2 now, and was shop_redis_1"
    attached, made = ({"event": "cluster", "mode": mode, "cluster": "docker"} for mode in ("attached", "made"))
    assert moved in verdict_text(judged(with_cut(), [attached, *changed]), in_full=True)
    assert moved not in verdict_text(judged(with_cut(), [made, *changed]), in_full=True)
    assert "the primary is" not in verdict_text(judged(with_cut(), [attached, *changed[:2], changed[0]]), in_full=True)
