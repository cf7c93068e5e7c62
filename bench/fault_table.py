"""Stores the faults that were measured from outside in bench/figures/faults.jsonl, and summarizes them for docs/evidence/faults.md.

Each script that measures faults calls `add_fault_row`; the newest row of each fault and cluster counts. A row has the keys in COLUMNS, and
"commit".
"""

from __future__ import annotations

import json
from collections.abc import Iterator

from evidence_blocks import format_commits, format_data_link, format_table, read_rows
from validation import FIGURES, describe_commit

COLUMNS = ("fault", "cluster", "mechanism", "measured", "after_heal")
# The faults that the page shows, and the script that measures each.
SHOWN_ON_DOCKER = {
    "partition, all links of 3 nodes": "docker_faults",
    "delay 50 ms, both ways": "docker_faults",
    "loss 20 %": "docker_faults",
    "duplicate 20 %": "docker_faults",
    "rate 1000 kbit/s": "docker_faults",
    "clock (java)": "docker_clocks",
    "power": "disk_figures",
    "disk_slow": "disk_figures",
    "slow_cpu": "fault_tour",
}
# The words of the measuring scripts, and the manual's terms in which the rows are stored.
MANUAL_TERMS = {
    "a link that is carried, not worsened": "forwarding overhead, no fault",
    "a question to the node": "request",
    "the same question": "lookup",
    "a container's name:": "lookup of a container's name:",
    "an answer, by start": "answered by start",
    "an answer": "answered",
    "the run's clients that belong to": "clients of",
    "everybody else reaches": "other connections reach",
    "greetings of": "probes from",
    "hears": "receives",
    "began anew": "restarted",
    "it is ended": "killed",
    "the damage stays": "the damage remains",
}


def add_fault_row(fault: str, cluster: str, mechanism: str, measured: str, after_heal: str) -> None:
    """Store and print one row."""
    row = dict(zip(COLUMNS, (fault, cluster, mechanism, measured, after_heal), strict=True))
    line = json.dumps({**row, "commit": describe_commit()})
    for written, stored in MANUAL_TERMS.items():
        line = line.replace(written, stored)
    FIGURES.mkdir(exist_ok=True)
    with (FIGURES / "faults.jsonl").open("a") as file:
        file.write(line + "\n")
    print(f"  {fault} on {cluster}: {measured}; after: {after_heal}", flush=True)


def format_faults() -> Iterator[str]:
    """Yield the number of measurements, a table of typical ones, and the forwarder's throughput."""
    rows = {(row["fault"], row["cluster"]): row for row in read_rows("faults")}
    yield f"{format_data_link('faults', 'The data')} has {len(rows)} pairs of a fault and a kind of cluster. These are from Docker:"
    yield ""
    lines = []
    for fault, script in SHOWN_ON_DOCKER.items():
        row = rows[fault, "docker"]
        lines.append((fault, row["measured"], f"`./dev bench {script}`", format_commits("faults", [row])))
    yield from format_table("fault | measured effect | command | commit", lines)
    forwarder = rows["forwarding overhead, no fault", "local"]
    yield ""
    yield (
        f"On the local cluster, a forwarder in user space degrades the links. It carries {forwarder['measured']}, against "
        f"{forwarder['after_heal']} without it. Command: `./dev bench link_faults`. Commit: {format_commits('faults', [forwarder])}."
    )
