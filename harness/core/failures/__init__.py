"""The failures that an assessment plays. Each is one row of its table.

To add one, add its declaration to `catalog.py`. The runs, the table, the names for --accept, the help and the manual derive from that.
"""

from splitbrain.harness.core.failures.catalog import FAILURES, find_failure, get_expectation, list_failure_names

__all__ = ["FAILURES", "find_failure", "get_expectation", "list_failure_names"]
