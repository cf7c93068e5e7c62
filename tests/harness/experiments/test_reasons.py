"""Verdicts carry their reasons as records, and no decision depends on their wording."""

import msgspec
import pytest

from splitbrain.harness.core.decisions.sweep import Coverage, Missed
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.node_names import read_services
from splitbrain.harness.core.util.node_labels import name_services
from splitbrain.harness.core.verdicts.fixes import Fix
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Reason, Verdict
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.crashes import NOT_INJECTED, SweepLog
from splitbrain.harness.store.results import Results, combine_verdicts
from tests.harness.failed_sweep import decide_verdict

OUTAGE = Reason("outage-too-long", "writes were down for 14 s", "the last one succeeded at 3 s", "shorten the lease")
TOO_LONG = Verdict(False, anomalies=[Anomaly(OUTAGE.code, "m")], counts={OUTAGE.code: 1}, reasons=[OUTAGE])


def combine(**verdicts):
    return msgspec.json.decode(combine_verdicts("x", verdicts, "linearizable", []).to_json(), type=Results)


def test_reason_of_the_undecided_checker_leads_and_the_released_field_has_all():
    results = combine(first=Verdict(True, "a remark"), second=Verdict.unknown("slow", "it timed out", "after 3 s", "wait"))
    assert results.reason == "it timed out: after 3 s. hint: wait; a remark"
    assert [reason.code for reason in results.reasons] == ["slow", "other"]
    assert make_report(results).describe_headline() == "it timed out: after 3 s"


def test_text_that_a_wrapping_checker_sets_replaces_the_records():
    verdict = Verdict.unknown("slow", "it timed out")
    verdict.reason = "my own words"
    assert combine(mine=verdict).reasons == [Reason("other", "my own words")]


def test_outage_is_told_by_its_record_and_violates_no_model():
    parts = [("INVALID", OUTAGE.headline), ("example", OUTAGE.detail), ("next step", OUTAGE.hint)]
    report = make_report(combine(availability=TOO_LONG))
    assert report.list_brief_parts() == report.list_parts() == parts


def test_lost_data_goes_before_an_outage_and_has_its_fix():
    lost = Verdict(False, anomalies=[Anomaly("lost-write", "7 is gone")], counts={"lost-write": 1}, at_end=[AtEnd("adds", 9, 1)])
    results = combine(availability=TOO_LONG, lost=lost)
    results.fixes = [Fix("fsync is off", "Set fsync = on")]
    parts = dict(make_report(results).list_brief_parts())
    assert parts["INVALID"].startswith("1 of 9 acknowledged adds") and parts["example"] == "7 is gone"
    assert (parts["also found"], parts["fix"]) == (OUTAGE.headline, "fsync is off. Set fsync = on")


@pytest.mark.parametrize(("why", "code", "valid"), [("other words", NOT_INJECTED.code, "unknown"), (NOT_INJECTED.headline, "x", True)])
def test_sweep_is_decided_by_the_code_of_a_miss(why, code, valid):
    assert decide_verdict(SweepLog(Coverage(10, 10, 20, 19, [Missed("p", "EIO", why, code)])), [])[0] == valid


@pytest.mark.parametrize(
    ("services", "names"),
    [
        ({"db_pg1_1": "pg1", "db-pg2-1": "pg2", "my-server-7": "pg3"}, ["pg1", "pg2", "pg3"]),
        ({"shop_redis_1": "redis", "shop_redis_3": "redis", "shop_web_2": "web"}, ["redis-1", "redis-3", "web-2"]),
        ({"by-hand-1": "node"}, []),
        ({"east_db_1": "db", "west_db_1": "db"}, []),
        ({"a_n2_1": "n2", "a_web_1": "web"}, ["web"]),
    ],
)
def test_service_name_is_used_only_if_it_means_one_node(services, names):
    containers = {f"n{number}": container for number, container in enumerate(services, 1)}
    event = {
        "event": "nodes",
        "nodes": list(containers),
        "labels": containers,
        "roles": {node: services[each] for node, each in containers.items()},
    }
    assert list(name_services(event["labels"], event["roles"]).values()) == names
    assert read_services(Events([event, {"event": "cluster", "cluster": "kubernetes"}])) == {}
