"""Which of the members that a server lists are not under test."""

import pytest

from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.targets.membership import list_absent_members


@pytest.mark.parametrize(
    ("members", "absent"),
    [
        (["http://a:2380", "rabbit@b.internal", "c:2888:3888"], ("c",)),
        (["localhost:7001", "localhost:7002"], ()),
        (["a:1", "[fd00::2]:1"], ()),
        (["a:1", "b:1", "[fd00::2]:1"], ("fd00::2",)),
    ],
)
def test_a_member_is_absent_only_if_no_node_can_have_announced_it(members, absent):
    nodes = [Node(f"n{index + 1}", index, name, instance=Instance("db")) for index, name in enumerate("ab")]
    assert list_absent_members(members, nodes) == absent
