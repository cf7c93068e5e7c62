"""Measures upgrades and membership changes on each cluster from outside, by what etcd's members answer to a plain HTTP client.

    ./dev bench change_figures [local|docker|ssh]

Three etcd members are upgraded one after the other; then one leaves and joins again (testkit/nemeses/change_clusters.py). The rows go to
bench/figures/faults.jsonl, for the table of faults.
"""

from __future__ import annotations

import sys

from disk_figures import CLUSTERS, run_tour
from fault_table import add_fault_row


def main() -> int:
    """Measure on the requested clusters. Return 1 if a measurement did not finish."""
    failed = 0
    for cluster in sys.argv[1:] or CLUSTERS:
        found, code = run_tour("change_clusters", cluster)
        for row in found:
            measured, after = row["measured"], row["after_heal"]
            if row["fault"] == "upgrade":
                during = f"the members say that they run {', '.join(measured['during'])}; before: {', '.join(measured['before'])}"
                kept = f"{', '.join(after['versions'])}; {sum(after['kept'])} of {len(after['kept'])} hold what was written before"
            else:
                answers = "answers" if measured["answers"] else "does not answer"
                during = f"members are {', '.join(measured['during'])}; before: {', '.join(measured['before'])}; the third {answers}"
                kept = f"{', '.join(after['members'])}; the new one {'holds' if after['kept'] else 'lacks'} what was written before"
            add_fault_row(row["fault"], row["cluster"], row["mechanism"], during, kept)
        failed += code != 0
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
