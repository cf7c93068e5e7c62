"""Which containers the row coordinator-down takes away."""

import pytest

from splitbrain.harness.clusters.survey.detection import DetectedSystem
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.records.coordination import Coordination
from splitbrain.harness.run.preparation.coordinators import locate_coordinators

SERVER, HELPER = Instance("store"), Instance("helper", serves=False)
ZOOKEEPER = Instance("ZooKeeper", serves=False, is_shared=True)


@pytest.mark.parametrize(
    ("second", "surveyed", "in_helper_system", "containers"),
    [
        (HELPER, ("n2",), (), ("watch",)),  # a Sentinel
        (HELPER, (), ("n2",), ("watch",)),  # Patroni's etcd
        (ZOOKEEPER, (), (), ("watch",)),
        (HELPER, (), (), ()),  # an arbiter
        (HELPER, ("n1", "n2"), (), ()),
        (HELPER, (), ("n1", "n2"), ()),
    ],
)
def test_coordinators_count_only_in_containers_of_their_own(second, surveyed, in_helper_system, containers):
    helper = DetectedSystem("etcd", dict.fromkeys(in_helper_system, SERVER))
    system = DetectedSystem("store", {"n1": SERVER, "n2": second}, (helper,))
    assert locate_coordinators(Coordination(surveyed), system, {"n1": "db", "n2": "watch"}).coordinators == containers
