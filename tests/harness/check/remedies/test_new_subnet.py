"""A new subnet is named as a cause only if a node goes on logging an address of the former one."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.check.remedies.addresses import add_subnet_fix
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.store.logs import LogLine
from splitbrain.harness.store.results import Results

RENEWED = {"event": "subnets-renewed", "time": 0, "former": ["172.18.0.0/16"], "present": ["172.19.0.0/16"]}
END = {"event": "set-up-again", "time": 100}


@pytest.mark.parametrize(
    ("time", "address", "broken", "is_cause"),
    [
        (90, "172.18.0.3", ["not-recovered"], True),
        (10, "172.18.0.3", ["not-recovered"], False),
        (90, "172.19.0.3", ["not-recovered"], False),
        (90, "172.18.0.300", ["not-recovered"], False),
        (90, "172.18.0.3", ["lost-write"], False),
    ],
)
def test_the_cause_needs_a_late_line(time, address, broken, is_cause):
    line = LogLine(time, "n1", f"cannot reach the peer {address}:8300")
    lines = SimpleNamespace(between=lambda begin, end: [line] if begin <= time <= end else [])
    results = Results(1, "", False, broken=broken)
    add_subnet_fix(SimpleNamespace(log=Events([RENEWED, END]), service_lines=lines), results)
    assert [line.text in fix.says for fix in results.fixes] == [True] * is_cause
