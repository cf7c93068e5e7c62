"""A run matches a known finding only if its settings, faults and anomalies all match."""

import pytest

from splitbrain.harness.check.known.known_findings import match_known_finding, summarize_settings
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.advice import advise_on_violation
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results


def match_finding(target, counts, faults=(), workload="set", nodes=3, **options):
    coverage = {"faults": {kind: {"exercised": 1} for kind in faults}}
    results = Results(1, "x", False, counts=dict.fromkeys(counts, 3), coverage=coverage)
    found = match_known_finding(Plan(target, nodes=nodes, workload=workload, target_options=options), results)
    return found and (found.name, found.change)


@pytest.mark.parametrize(
    ("asked", "options", "found"),
    [
        (("redis", ["lost-write"], ["partition"]), {}, ("redis/abandoned-primary", {"wait": "1"})),
        (("redis", ["lost-write"], ["restart", "clock"]), {"persistence": "none"}, ("redis/no-persistence", {"persistence": "aof"})),
        (("redis", ["lost-write"], ["restart"]), {}, None),  # the finding requires persistence=none
        (("redis", ["lost-write"], ["partition"]), {"wait": 1}, None),  # the safe setting is already used
        (("redis", ["duplicate-element"], ["partition"]), {}, None),
        (("etcd", ["lost-write"], []), {}, None),
        (("postgres", ["lost-write"], ["power"]), {"fsync": "false"}, ("postgres/no-fsync", {"fsync": "true"})),
        (("my.py:Db", ["lost-write"], ["partition"]), {}, None),
    ],
)
def test_match_requires_settings_faults_and_anomalies(asked, options, found):
    assert match_finding(*asked, **options) == found


@pytest.mark.parametrize(("nodes", "found"), [(1, None), (3, ("etcd/13766", {"version": "3.5.16"}))])
def test_multi_node_finding_does_not_match_single_node(nodes, found):
    assert match_finding("etcd", ["lost-write"], ["kill"], nodes=nodes, version="3.5.1") == found


def test_isolation_finding_matches_without_faults():
    assert match_finding("postgres", ["G-single-item", "G2-item", "internal"], workload="list-append") == (
        "postgres/read-committed",
        {"isolation": "serializable"},
    )


def test_settings_omit_secrets():
    plan = Plan("redis", workload="set", target_options={"password": "env:SHOP", "wait": 1})
    assert summarize_settings(plan) == {"target": "redis", "workload": "set", "nodes": 3, "options": {"wait": 1}, "seconds": 30.0}


@pytest.mark.parametrize(
    ("options", "deletes", "found"),
    [({}, "0.3", "etcd/18089"), ({}, "0", None), ({"multiplexed": 1000}, "0", "etcd/17529"), ({"multiplexed": 1000}, "0.1", "etcd/17529")],
)
def test_finding_does_not_match_if_its_operations_were_disabled(options, deletes, found):
    plan = Plan("etcd", workload="watch", target_options={"compaction": 1, **options}, workload_options={"deletes": deletes})
    fitting = match_known_finding(plan, Results(1, "x", False, counts={"watch-resume": 3}))
    assert (fitting and fitting.name) == found


def test_advice_says_if_the_control_has_fewer_nodes():
    plan = Plan("mariadb", workload="list-append", target_options={"topology": "galera", "isolation": "serializable"})
    results = Results(1, "x", False, counts={"G2-item": 3}, coverage={"faults": {}})
    results.known = match_known_finding(plan, results)
    assert advise_on_violation(results, Anomaly("G2-item", "m")).startswith("test again with topology=replica and --nodes 1: ")
