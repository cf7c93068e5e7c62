"""What may run beside what, and what is left out of a quick run.

Tests that bring up nodes measure time, take ports and look for what others left: they run one after the other, in one process. What only
computes runs beside them, file by file, so that what a file prepares is prepared once.

`./dev test` leaves out what tests/slow.txt names, so that it takes minutes. `./dev test --all` runs everything; so does naming a file or a
test. `./dev test --all --note-slow` writes that list anew.
"""

import os
import re
from collections import Counter
from pathlib import Path

import pytest

IN_MEMORY = (  # of tests/nemeses and tests/targets
    "changes|client_sides|links_quality|partition_shapes|schedule|schedule_conditions|schedule_templates|worker|"
    "compaction|http_json|order_service_chaos|order_service_views|quorum_nodes|track"
)
CLUSTERS = re.compile(
    rf"tests/(nemeses|targets)/test_(?!({IN_MEMORY})\.py)|tests/harness/test_(agent|attach|budget|damage_by_hand|diff|docker|doctor|drive|"
    r"example_project|extend_pages|fault_command|interpreter|journal|live|local|own_code|project_tests|machines|recipes|relay|run_local|search|service_process|"
    r"look_hosts|shrink_run|so_far|specs|ssh|tutorial)"
)
LONGEST = re.compile(  # minutes each; CI sets WITHOUT_LONGEST and leaves them out
    r"tests/harness/test_tutorial\.py::test_the_tutorial|"
    r"tests/targets/test_maelstrom\.py::test_(each_workload_finds_the_wrong_node_alone|every_command_of_the_page)"
)
SLOW, SLOW_S = Path(__file__).with_name("slow.txt"), 1.0  # all cases of a test together


def pytest_addoption(parser):
    parser.addoption("--all", action="store_true", help="also the tests that tests/slow.txt names")
    parser.addoption("--note-slow", action="store_true", help="with --all: write tests/slow.txt anew, by the times of this run")


def pytest_collection_modifyitems(config, items):
    quick = not config.getoption("--all") and not any(Path(str(each).partition("::")[0]).exists() for each in config.invocation_params.args)
    slow = set(SLOW.read_text().split()) if quick else set()
    short = bool(os.environ.get("WITHOUT_LONGEST"))
    left_out = [item for item in items if item.nodeid.partition("[")[0] in slow or (short and LONGEST.match(item.nodeid))]
    if left_out:
        config.hook.pytest_deselected(items=left_out)
        items[:] = [item for item in items if item not in set(left_out)]
    for item in items:
        file = item.nodeid.partition("::")[0]
        item.add_marker(pytest.mark.xdist_group("clusters" if CLUSTERS.match(file) else file))


def pytest_terminal_summary(terminalreporter, config):
    if not config.getoption("--note-slow"):
        return
    took = Counter()
    for report in (each for reports in terminalreporter.stats.values() for each in reports if hasattr(each, "duration")):
        took[report.nodeid.partition("[")[0]] += report.duration
    SLOW.write_text("".join(f"{name}\n" for name, seconds in sorted(took.items()) if seconds >= SLOW_S))
