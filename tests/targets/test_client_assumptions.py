"""A target names each way in which its clients are safer than a driver's default, and none that an option has switched off."""

import pytest

from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.protocols.target_records import PlannedLoad
from splitbrain.harness.core.settings.registry import find


def list_assumptions(name, workload, options):
    cls = find("targets", name)
    target = cls(read_target_options(cls, options))
    target.planned_load = PlannedLoad(workload, {}, None)
    return " ".join(target.report_settings().assumptions)


@pytest.mark.parametrize(
    ("name", "workload", "assumed", "plain"),
    [
        ("kafka", "log", "acks=all", {"acks": "1"}),
        ("nats", "register", "each read", {"reads": "any"}),
        ("consul", "set", "?consistent", {"reads": "default"}),
        ("zookeeper", "set", "a write before", {"reads": "plain"}),
        ("opensearch", "register", "each read", {"reads": "realtime"}),
    ],
)
def test_a_safer_client_is_named(name, workload, assumed, plain):
    assert assumed in list_assumptions(name, workload, {})
    assert assumed not in list_assumptions(name, workload, plain)
