"""A valid verdict names what its run did not reach, the most valuable first."""

import msgspec
import pytest

from splitbrain.harness.check.explanations.unreached import list_unreached
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.protocols.snapshots import SnapshotLogs
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.history.history import History
from splitbrain.harness.report.brief_history import build_brief_parts
from splitbrain.harness.report.summary import build_summary_parts
from splitbrain.harness.run.planning.reach import describe_reach
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results

S = 1_000_000_000


class Store(Target):
    name, workloads = "store", ("set",)

    def client_class(self):
        return set  # it has `remove`

    def membership(self):
        return object()

    def maintenance(self):
        return {"compact": print}

    def snapshot_logs(self):
        return SnapshotLogs("saved", ["installed"])


def check(folder, faults, log="", target=Store, removes=0, **planned):
    """Return the results of a valid run. `faults` says how often each kind was exercised."""
    (folder / "n1").mkdir(exist_ok=True)
    (folder / "n1" / "service.log").write_text(log)
    events = [
        {"event": "start", "time": 0, "wall_ns": 0},
        {"event": "reach", "time": 0, **msgspec.to_builtins(describe_reach(target({}), Plan("store", **planned), 3, ()))},
        {"event": "phase", "time": 5 * S, "phase": "fault"},
        {"event": "phase", "time": 20 * S, "phase": "final"},
    ]
    facts = {kind: {"exercised": count, "possible": True, "why": "no time"} for kind, count in faults.items()}
    results = Results(1, "run", True, coverage={"faults": facts}, checkers={"stats": {"facts": {"by_f": {"remove": {"ok": removes}}}}})
    results.unreached = list_unreached(results, Timeline(History([]), events), folder)
    return results


def test_the_most_valuable_comes_first_everywhere(tmp_path):
    results = check(tmp_path, {"kill": 1})
    stored = msgspec.json.decode(results.to_json())["unreached"]
    assert [each["code"] for each in stored] == ["primary", "snapshot-taken", "power", "membership", "maintenance", "deletes"]
    lines = dict(build_summary_parts(results))["unreached"].splitlines()
    assert all(each["step"] in line for each, line in zip(stored, lines, strict=True))
    brief = dict(build_brief_parts(results))["unreached"].splitlines()
    assert len(brief) == 3 and "`primaries`" in brief[0]


def test_what_was_reached_or_does_not_apply_is_not_listed(tmp_path):
    class Leaderless(Store):
        elections = False

        def unpromised(self):
            return {"disk:power": "it does not sync"}

    log = "00:00:06.000 saved\n00:00:07.000 installed\n"
    assert not check(tmp_path, {"membership": 1, "maintenance": 1}, log, Leaderless, removes=1).unreached
    assert not check(tmp_path, {}).unreached


@pytest.mark.parametrize(("second", "missed"), [(1, "snapshot-taken"), (9, "snapshot-installed"), (25, "snapshot-taken")])
def test_a_snapshot_counts_only_under_faults(tmp_path, second, missed):
    results = check(tmp_path, {"kill": 1}, f"00:00:{second:02}.000 saved\n")
    assert [each.code for each in results.unreached if each.code.startswith("snapshot")] == [missed]


def test_an_untested_fault_is_named_once(tmp_path):
    parts = build_summary_parts(check(tmp_path, {"kill": 1, "power": 0}))
    assert [label for label, text in parts if "power" in text] == ["not tested"]


def test_no_step_invites_a_fault_on_existing_data(tmp_path):
    assert not any("--nemesis" in each.step for each in check(tmp_path, {"pause": 1}, compose="shop").unreached)
