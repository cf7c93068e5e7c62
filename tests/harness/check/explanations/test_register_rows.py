"""A row whose workload is `register` reports the stale reads that this workload has measured."""

import pytest

from splitbrain.harness.check.checking import read_and_check
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.records.row_events import ROW_LOAD
from splitbrain.harness.core.verdicts.verdict import Staleness
from testkit.checkers.histories_availability import store_register_run


@pytest.mark.parametrize(("values", "staleness"), [((2, 2, 2), Staleness(3, 0, 0.0)), ((2, 1, 2), Staleness(3, 1, 31.0))])
def test_the_reads_of_registers_count_as_tested(tmp_path, values, staleness):
    _, results = read_and_check(store_register_run(tmp_path, values, load_style=ROW_LOAD), CheckRequest())
    assert results.staleness == staleness
