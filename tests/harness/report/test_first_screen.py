"""The first screen says what concerns the owner once, and leaves long lists and notes on the run to the details."""

import re

import pytest

import splitbrain as sb
from splitbrain.harness.check.explanations.copies import describe_data_without_volume
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.projects import CopyAttached
from splitbrain.harness.core.events.subject import Subject
from splitbrain.harness.core.verdicts.fixes import Fix
from splitbrain.harness.report.kinds import make_report
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun


def check(run, folder):
    return sb.check(run.store(folder / "run")).results


def simulate_kills(*times):
    run = SimulatedRun()
    for at in times:
        run.inject("kill", at, at + 1, nodes=NODES)
    return run


def test_data_without_a_volume_is_one_warning_and_the_added_volumes_are_details(tmp_path):
    services = ["nats1", "nats2", "nats3"]
    added = {service: {f"/{service}": [f"/{service}/data"]} for service in (*services, "untested")}
    run = SimulatedRun().emit(0, "copy", id="abc123", notes=[], added_volumes=added)
    run.emit(0, "nodes", nodes=NODES, roles=dict(zip(NODES, services)))
    results = check(run.add_load(lambda *_: None), tmp_path)
    (warning,) = results.warnings
    assert all(f"/{service}/data" in warning for service in services)
    report = make_report(results)
    assert "/untested" not in report.format_run() and "/untested" in report.format_run(in_full=True)


def test_a_fix_replaces_the_list_of_possible_causes(tmp_path):
    results = check(simulate_kills(5, 8, 11, 14, 17).add_load(lambda at, *_: LOSE if 4 <= at < 5 else None), tmp_path)
    results.fixes = [Fix("nothing is synced", "Sync each write")]
    report = make_report(results)
    assert dict(report.list_brief_parts())["likely cause"].count("; or ") == 1
    assert dict(report.list_parts())["likely cause"].count("; or ") == 4


def test_a_short_drill_keeps_all_its_rows(tmp_path):
    results = check(simulate_kills(5, 11, 17).add_load(lambda at, *_: REFUSE if int(at) in (5, 11, 17) else None), tmp_path)
    for length in range(14):
        results.notes = ["a caveat " * 11 * length]
        assert len(dict(make_report(results).list_brief_parts())["fault costs"].splitlines()) == 4


@pytest.mark.costly
def test_the_steps_of_a_fault_do_not_stretch_its_row_on_the_page(tmp_path):
    results = check(simulate_kills(5).add_load(lambda *_: None), tmp_path)
    results.availability[0].steps = ["the first step", "the second step"]
    table, below = re.search(r'id="costs"(.*?)</table>(.*?)</section>', make_report(results).render_page(), re.DOTALL).groups()
    assert "the second step" not in table and "the second step" in below


def test_only_a_service_with_data_is_said_to_lack_a_volume():
    copy = CopyAttached("a1", added_volumes={name: {"/tmp": ["/tmp/nats"]} for name in ("streams", "router")})
    nodes = Nodes(["n1", "n2"], roles={"n1": "streams", "n2": "router"})
    (warning,) = describe_data_without_volume(Events([copy, nodes, Subject(with_data=["streams"])]))
    assert "streams" in warning and "router" not in warning


def test_a_write_that_was_seen_but_never_acknowledged_is_not_called_acknowledged():
    calls = [("add", "ok", 1), ("add", "info", 2), ("read", "ok", [1, 2]), ("read", "ok", [1])]
    ops = []
    for process, (f, outcome, value) in enumerate(calls):
        ops.append({"process": process, "type": "invoke", "f": f, "value": value if f == "add" else None})
        ops.append({"process": process, "type": outcome, "f": f, "value": value})
    results = sb.check(ops).results
    assert results.valid is False
    assert "1 unacknowledged write" in make_report(results).describe_headline()
