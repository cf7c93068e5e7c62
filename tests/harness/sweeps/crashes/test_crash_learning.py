"""What a sweep of crash points learns from recorded calls, how it groups failures, and its verdict."""

import re
import string
from itertools import accumulate
from pathlib import Path
from random import Random

import msgspec
import pytest

from splitbrain.harness.core.decisions.sweep import Coverage, Missed, Sweep
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.points import Call, CallPattern, translate_glob
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.crashes import (
    INCONCLUSIVE,
    NOT_INJECTED,
    Aim,
    Crash,
    Failure,
    Finding,
    SweepLog,
    SweepResult,
    SweepSettings,
    read_crash,
)
from splitbrain.harness.sweeps import runs as crash_sweep
from splitbrain.harness.sweeps.crashes.edges import list_edge_tears
from splitbrain.harness.sweeps.crashes.learning import PointLearner, measure_wait
from splitbrain.harness.sweeps.crashes.names import Names, belongs_to_glob, generalize_path
from splitbrain.harness.sweeps.crashes.planning import Planner
from splitbrain.harness.sweeps.crashes.runner import CrashOutcome
from splitbrain.harness.sweeps.crashes.trail import Trail
from splitbrain.harness.sweeps.crashes.watch import CallWatch
from splitbrain.harness.sweeps.runs import _make_finding, _merge_repeated, group_failures
from splitbrain.harness.sweeps.verdict import convert_sweep
from tests.harness.failed_sweep import decide_verdict

RUN_ID = "abcdef"
WRITE, SYNC = CallPattern("write", "./log"), CallPattern("fsync", "./log")
RENAME, SYNC_FOLDER = CallPattern("rename", "./snap/*.tmp", "./snap/*"), CallPattern("fsync", "./snap/")
COVERED = Coverage(points=10, points_tried=10, cases=20, cases_tried=20)


def record(*lines, threads=None):
    """Turn lines such as "rename a b" into the calls of one process."""
    return [Call(time, "n1", 1, 7, threads[time] if threads else 7, *[*line.split(), ""][:3]) for time, line in enumerate(lines)]


def make_learner():
    return PointLearner(Names(RUN_ID))


def learn(calls, per_operation=1, learner=None, **options):
    """Return the new points by their description. An operation begins every `per_operation` calls."""
    gaps = (learner or make_learner()).learn(calls, beginnings=range(0, len(calls), per_operation), **options)
    return {Crash(after=gap.after, before=gap.before, aim=gap.aim).describe_point(): gap for gap in gaps}


def list_faults(gap):
    return [planned.fault + " midway" * planned.midway for planned in gap.list_faults()]


@pytest.mark.parametrize(
    ("path", "glob"),
    [
        ("member/wal/0000000000000001-00000000000a3f21.wal", "./member/wal/*.wal"),
        ("base/5/16384_fsm", "./base/*/*_fsm"),
        ("MANIFEST-000012", "./MANIFEST-*"),
        ("log12", "./log*"),
        ("Data.fs.tr0", "./Data.fs.tr*"),
        ("dcbaabcd-abcd-4bcd-abcd-ab34cd56ef78/header.bin", "./*/header.bin"),
        ("tmpab_cdxyq", "./tmp*"),
        (".tmpQwErTy", "./.tmp*"),
        ("state.kXzRqw", "./state.*"),
        ("abcdef-set.db", "./*-set.db"),
        ("chroma.sqlite3-journal", "./chroma.sqlite3-journal"),
        ("CURRENT", "./CURRENT"),
        ("WriteAheadLog", "./WriteAheadLog"),
        ("template", "./template"),
        ("a[b]*?", "./a[[]b][*][?]"),
        ("ab/c3/0123456789abcdef0123456789ab.val", "./*/*/*.val"),
        ("objects/fe/", "./objects/*/"),
        ("db/ad", "./db/ad"),
        ("snap/", "./snap/"),
        ("./", "./"),
        ("version-2/log.ea", "./version-*/log.*"),
        ("version-2/snapshot.f", "./version-*/snapshot.*"),
        ("snapshot.db", "./snapshot.db"),
        ("index.cfe", "./index.cfe"),
    ],
)
def test_a_path_becomes_a_glob_that_matches_it(path, glob):
    assert generalize_path(path, RUN_ID) == glob
    assert re.search(translate_glob(glob), path)


@pytest.mark.parametrize(
    ("path", "glob", "belongs"), [("base/16384", "./base/*", True), ("base/16384_fsm", "./base/*", False), ("ca/log", "./ca/log", True)]
)
def test_a_hit_must_be_on_a_file_that_the_glob_stands_for(path, glob, belongs):
    assert belongs_to_glob(path, RUN_ID, glob) is belongs


def test_many_appends_are_three_points_with_the_faults_that_apply():
    points = learn(record(*["write log", "fsync log"] * 500), per_operation=2)
    assert {point: list_faults(gap) for point, gap in points.items()} == {
        "after write of `log`, before fsync of `log`": ["kill", "lost", "journal", "eio"],
        "after fsync of `log`, before write of `log`": ["kill", "lost", "enospc"],
        "right after write of `log`": ["kill"],
    }


def test_faults_aim_at_the_writes_that_they_can_split():
    calls = record(*["write log"] * 100)
    for number, call in enumerate(calls):
        call.offset, call.size, call.mode = 100 * number, 100, "sync"
        call.grows, call.short = (True, 96) if number == 40 else (False, 0)
    gap = learn(calls)["after write of `log`, before write of `log`"]
    assert list_faults(gap) == ["kill", "lost", "journal midway", "enospc", "short", "partial"]
    assert [gap.list_times(planned) for planned in gap.list_faults()][2:] == [[40, 81], [40], [40], [40]]


def test_each_step_of_a_batch_is_a_point():
    points = learn(record(*["unlink 1", "unlink 2", "unlink 3", "unlink 4", "unlink 5", "unlink 6"] * 10), per_operation=6)
    assert [point.removeprefix("after unlink of `*`, before unlink of `*`") for point in points][:5] == [
        *("", ", occurrence 2", ", occurrence 3", ", occurrence 5", ", across two operations")
    ]


def test_the_same_calls_are_another_point_while_another_file_is_unsynced():
    learner, append = make_learner(), ["write wal", "fsync wal"]
    learn(record(*append * 10), 2, learner)
    points = learn(record("write table", "truncate wal", *append * 5), 2, learner, phase="recovery", loaded=("load", 2))
    assert list_faults(points["after fsync of `wal`, before write of `wal`, with `table` unsynced"]) == ["lost"]
    assert "after fsync of `wal`, before write of `wal`" not in points


def test_the_same_calls_are_another_point_in_another_kind_of_operation():
    points = learn(record(*["unlink key", "rename new key"] * 10), 2, kinds=["insert", "overwrite"] * 5)
    assert {f"after unlink of `key`, before rename of `new` to `key`, in {kind}" for kind in ("an insert", "an overwrite")} < set(points)


def test_leader_and_follower_have_their_own_points_and_the_leaders_hit_all_nodes_too():
    sweep, calls = Sweep(), record(*["write log", "fsync log"] * 10)
    planner = Planner(sweep, SweepSettings(("lost",), 60), CallWatch(None, RUN_ID), 1, has_peers=True)
    for role in ("leader", "follower"):
        planner.add_points(Crash(role=role), calls, CrashOutcome(beginnings=list(range(0, 20, 2))), range(0, 20, 2))
    points = [case.point for case in sweep.measure_coverage("").not_tried if case.point.startswith("after write")]
    assert [point.rpartition("`, on ")[2] for point in points] == ["the leader", "the leader, hitting all nodes", "a follower"]
    assert all(point.startswith("after write of `log`, before fsync") for point in points)


TORN_SLOTS = {"files": [{"path": "slots", "kept_bytes": 512, "unsynced_bytes": 4096}]}


def plan_recoveries(recovery, has_peers=False):
    """Return the recovery's required crashes after a harmless kill, a later kill, and two tears, by their first crash."""
    sweep, load = Sweep(), record("write undo", "fsync undo", "write slots", "fsync slots", "unlink undo")
    planner = Planner(sweep, SweepSettings(("kill", "lost", "journal", "torn"), 60), CallWatch(None, RUN_ID), 1, has_peers)
    planner.add_points(Crash("maintenance"), load, CrashOutcome())
    early, late = CallPattern("write", "./undo"), CallPattern("write", "./slots")
    causes = [Crash(fault="kill", after=early), Crash(fault="kill", after=late)]
    causes += [Crash(fault="torn", after=late, part=part) for part in ("start:-1", "most:-1")]
    for cause in causes:
        state = TORN_SLOTS if cause.part else {}
        planner.add_recovery(cause, CrashOutcome(state=state, recovery_calls=record(*recovery), loaded_ns=len(recovery)))
    required = [case.plan for case in sweep._all if not case.optional]
    return [{(each.fault, each.after and each.after.call) for each in required if each.cause == cause} for cause in causes]


def test_correct_rollback_is_crashed_again_only_after_the_first_tear():
    first, later, torn, torn_again = plan_recoveries(["write slots", "fsync slots", "unlink undo"])
    assert ("journal", "write") in first & torn and not later and not torn_again


@pytest.mark.parametrize(
    ("recovery", "window"),
    [
        (["write slots", "unlink undo", "fsync slots"], ("journal", "unlink")),
        (["write slots", "truncate undo"], ("journal", "truncate")),
        (["unlink undo", "msync slots"], ("journal", "unlink")),
        (["write slots", "write undo", "fsync undo", "fsync slots"], ("lost", "fsync")),
        (["unlink undo", "write slots", "fsync slots"], ("kill", "unlink")),
        (["write undo", "write slots"], ("kill", "write")),
    ],
)
def test_recovery_that_drops_its_log_early_is_crashed_there_after_each_point(recovery, window):
    assert [window in crashes for crashes in plan_recoveries(recovery)] == [True, True, True, False]


def test_further_recoveries_of_a_cluster_are_optional():
    first, *others = plan_recoveries(["write slots", "unlink undo", "fsync slots"], has_peers=True)
    assert first and not any(others)


def make_names(prefix, suffix, alphabet, length, count, seed):
    rng = Random(seed)
    return [prefix + "".join(rng.choices(alphabet, k=length)) + suffix for _ in range(count)]


@pytest.mark.slow
@pytest.mark.parametrize("count", [2, 5, 300])
@pytest.mark.parametrize(
    "pattern",
    [
        (".app.", ".tmp", string.ascii_lowercase + string.digits + "_", 8),  # Python
        ("sed", "", string.ascii_letters + string.digits, 6),
        ("objects/tmp_obj_", "", string.ascii_letters + string.digits, 6),  # git
        ("", ".part", string.ascii_lowercase, 12),
        (f"{RUN_ID}-set.", "", string.ascii_letters + "-_", 21),  # nanoid
    ],
)
def test_temporary_names_become_one_glob(pattern, count):
    for seed in range(20):
        names, made = Names(RUN_ID), make_names(*pattern, count + 50, seed)
        for seen in (made[:count], made[count:]):
            names.observe(record("create log", *(line for name in seen for line in (f"create {name}", f"rename {name} data"))))
            globs = [names.generalize(name) for name in seen]
            assert len(set(globs)) == 1 and names.generalize("log") == "./log"
            assert all(re.search(translate_glob(glob), name) for glob, name in zip(globs, seen, strict=True))


def test_two_kinds_of_temporary_names_stay_apart():
    names, kinds = Names(RUN_ID), [make_names(prefix, ".tmp", string.ascii_lowercase, 8, 20, prefix) for prefix in ("data.", "meta.")]
    names.observe(record(*(line for name in (*kinds[0], *kinds[1]) for line in (f"create {name}", f"unlink {name}"))))
    assert [{names.generalize(name) for name in kind} for kind in kinds] == [{"./data.*.tmp"}, {"./meta.*.tmp"}]


def test_a_name_with_a_process_id_needs_only_one_more_example():
    names, made = Names(RUN_ID), [f"pg_internal.init.{pid}" for pid in (70, 93, 118)]
    assert [names.observe(record(f"create {name}", f"rename {name} pg_internal.init")) for name in made] == [True, False, False]


def test_ordinary_names_are_no_family():
    names, files = Names(RUN_ID), ["CURRENT", "LOCK", "LOG", "control", "journal", "index", "data", "meta", "000012.log", "000013.ldb"]
    names.observe(record(*(f"create {name}" for name in files), "unlink 000012.log", "unlink 000013.ldb"))
    assert not names.families


@pytest.mark.parametrize("is_synced", [False, True])
def test_a_rename_can_lose_its_data_only_if_that_is_not_synced(is_synced):
    points = learn(record("write snap/1.tmp", *["fsync snap/1.tmp"] * is_synced, "rename snap/1.tmp snap/1", "fsync snap/"))
    faults = list_faults(points["after rename of `snap/*.tmp` to `snap/*`, before fsync of `snap/`"])
    assert ("metadata" in faults) is not is_synced


def test_a_rare_pair_of_one_thread_is_a_point_with_its_own_patience():
    calls = record(*["write log", "fsync log"] * 50, "truncate log", *["write log", "fsync log"] * 20)
    gap = learn(calls)["after truncate of `log`, before write of `log`"]
    assert not gap.is_optional
    assert measure_wait([step.time for step in gap.steps], [call.time - 0.5 for call in calls if call.call == "fsync"])[:2] == (50, 50)


def test_unrelated_threads_make_no_pairs():
    calls = record("write wal/1", "fsync wal/1", "unlink old/1", "write wal/1", threads=[1, 1, 2, 1])
    assert set(learn(calls)) == {
        "after write of `wal/*`, before fsync of `wal/*`",
        "right after fsync of `wal/*`",
        "before unlink of `old/*`",
        "right after unlink of `old/*`",
        "right after write of `wal/*`",
        "before write of `wal/*`",
    }


def test_syncs_of_unchanged_files_add_no_points_and_no_point_is_learned_twice():
    learner, calls = make_learner(), record("fsync a", "fsync b", "fsync c", "fsync d", "write log")
    assert [gap.before.path for gap in learner.learn(calls) if gap.after and gap.before] == ["./log"]
    assert learner.learn(calls) == []


def test_points_of_the_first_start_are_learned_again_in_a_recovery():
    learner, calls = make_learner(), record("truncate snapshot", "write snapshot", "fsync snapshot")
    first = learner.learn(calls, "first start")
    assert first and learner.learn(calls, "recovery")[: len(first)] == first


def test_a_pair_that_first_came_by_chance_is_learned_again_when_it_is_regular():
    lines = [*["write a", "fsync a"] * 20, *["write b", "fsync b"] * 20]
    learner, mixed = make_learner(), record(*lines, threads=[1] * 40 + [2] * 40)
    [chance] = [gap for gap in learner.learn(mixed) if gap.is_optional and gap.after.path != gap.before.path]
    assert learner.learn(mixed) == []
    regular, *_ = learner.learn(record("fsync a", "write b"))
    assert (regular.after, regular.before, regular.is_optional) == (chance.after, chance.before, False)


def fail(anomaly, fault, after=None, before=None, then=""):
    crash = Crash(fault=fault, after=after, before=before, then=then)
    return Failure(crash.describe(), crash, anomaly, "12 acknowledged writes lost", "1.jsonl")


def test_neighbouring_failures_with_one_anomaly_are_one_finding():
    torn, lost = fail("lost-write", "torn", WRITE, RENAME), fail("lost-write", "lost", RENAME, SYNC_FOLDER)
    elsewhere = fail("lost-write", "lost", CallPattern("unlink", "./a"), CallPattern("unlink", "./b"))
    other_anomaly, ignored_error = fail("not-recovered", "lost", RENAME, SYNC_FOLDER), fail("lost-write", "eio", WRITE, SYNC, "lost")
    groups = group_failures([torn, elsewhere, ignored_error, other_anomaly, lost])
    assert sorted(groups, key=len)[-1] == [lost, torn]
    assert len(groups) == 4


def test_a_kill_explains_the_power_cut_at_its_point_but_not_the_one_at_the_next():
    kill, same = fail("lost-write", "kill", WRITE, RENAME), fail("lost-write", "lost", WRITE, RENAME)
    later = fail("lost-write", "metadata", RENAME, SYNC_FOLDER)
    assert group_failures([later, same, kill]) == [[kill, same], [later]]


def test_a_failure_during_recovery_belongs_to_a_first_crash_that_fails_alone():
    alone = fail("not-recovered", "reordered", WRITE, SYNC)
    twice = Failure("", Crash("recovery", "kill", before=RENAME, cause=alone.crash), "not-recovered", "", "2.jsonl")
    assert group_failures([twice, alone]) == [[alone, twice]]


def test_a_restart_that_loses_data_without_a_fault_is_one_finding():
    failures = [Failure(during, Crash(during), "lost-write", "", "1.jsonl") for during in ("shutdown", "start-up")]
    assert group_failures(failures) == [failures]


def test_a_loss_while_idle_explains_the_other_power_cuts_but_no_kill():
    idle, cut, kill = fail("lost-write", "lost"), fail("lost-write", "torn", WRITE, SYNC), fail("lost-write", "kill", RENAME, SYNC_FOLDER)
    assert group_failures([cut, kill, idle]) == [[kill], [idle, cut]]


@pytest.mark.parametrize("is_confirmed", [True, False])
def test_a_finding_during_recovery_joins_that_of_its_first_crash_once_this_is_confirmed(is_confirmed):
    idle = fail("lost-write", "lost")
    twice = Failure("twice", Crash("recovery", "lost", before=RENAME, cause=idle.crash), "lost-write", "", "2.jsonl")
    findings = [_make_finding([twice]), _make_finding([idle])]
    findings[0].confirmed, findings[1].confirmed = True, is_confirmed
    merged = [(finding.crash, finding.failures) for finding in _merge_repeated(findings)]
    assert merged == ([(idle.description, [twice, idle])] if is_confirmed else [("twice", [twice]), (idle.description, [idle])])


def test_the_simplest_fault_is_repeated_at_a_second_point_before_a_harsher_one():
    failures = [
        fail("lost-write", "lost", WRITE, SYNC),
        fail("lost-write", "lost", RENAME, WRITE),
        fail("lost-write", "eio", WRITE, SYNC, "lost"),
    ]
    suspects = crash_sweep._list_suspects(failures, ("lost", "eio"))
    assert [next(suspects) for _ in failures] == [failure.crash for failure in failures]


@pytest.mark.parametrize(
    ("shown", "run", "point", "intermittent"),
    [("yy", "0", 0, False), ("ynyy", "2", 1, False), ("nynynnnn", "1", 1, True), ("nnnnnn", "0", None, False)],
)
def test_a_crash_that_repeats_twice_in_a_row_is_preferred(monkeypatch, shown, run, point, intermittent):
    runs = enumerate(shown)
    monkeypatch.setattr(crash_sweep, "_run_crash", lambda *_: next((Path(str(n)), "lost" if each == "y" else "") for n, each in runs))
    monkeypatch.setattr(crash_sweep, "_describe_disk", lambda run: "")
    failures = [fail("lost-write", "kill", WRITE, RENAME), fail("lost-write", "kill", RENAME, SYNC_FOLDER)]
    finding = _make_finding(failures)
    crash_sweep._confirm(finding, None, SweepSettings(("kill",), 60), print, [])
    assert (finding.confirmed, finding.run, finding.intermittent, list(runs)) == (point is not None, run, intermittent, [])
    assert finding.crash == failures[point or 0].description
    text = format_sweep(SweepResult("store", False, "", 3.0, COVERED, [finding], {}, []))
    assert ("intermittent" in text, "--repeat 10" in text) == (intermittent, intermittent)


@pytest.mark.parametrize(
    ("log", "finding", "valid"),
    [
        (SweepLog(COVERED), None, True),
        (SweepLog(COVERED), Finding("", "lost-write", [], confirmed=True), False),
        (SweepLog(cut_short="it was interrupted"), Finding("", "lost-write", [], confirmed=True), False),
        (SweepLog(COVERED), Finding("", "lost-write", []), "unknown"),
        (SweepLog(COVERED, unchecked={"kill": "no read succeeded"}), None, "unknown"),
        (SweepLog(COVERED, cut_short="the tracer died"), None, "unknown"),
        (SweepLog(Coverage(10, 7, 20, 17)), None, "unknown"),
        (SweepLog(Coverage(10, 10, 20, 19, not_tried=[Missed("p", "kill", "the time was up")])), None, "unknown"),
        (SweepLog(Coverage(10, 9, 20, 19, [Missed("p", "kill", "it matched only once")])), None, True),
        (SweepLog(Coverage(10, 10, 20, 19, [Missed("p", "EIO", "the disk is busy", NOT_INJECTED.code)])), None, "unknown"),
        (SweepLog(Coverage(1, 1, 2, 2), silent=True), None, "unknown"),
        (SweepLog(COVERED, silent=True), None, "unknown"),  # all its points are in start-up
        (SweepLog(COVERED, blind=[Reason("fault-not-tested", "power could not be tried")]), None, "unknown"),
        (SweepLog(), None, "unknown"),
    ],
)
def test_verdict(log, finding, valid):
    verdict, reason = decide_verdict(log, [finding] if finding else [])
    assert (verdict, bool(reason)) == (valid, valid == "unknown")


@pytest.mark.parametrize(("run", "reason"), [("", "1 anomaly was not confirmed yet"), ("run", "1 anomaly did not appear again")])
def test_an_anomaly_that_was_never_repeated_is_not_called_flaky(run, reason):
    assert decide_verdict(SweepLog(COVERED), [Finding("", "lost-write", [], run=run)])[1][0].headline.startswith(reason)


@pytest.mark.parametrize("anomaly", ["not-recovered", "unreadable-store"])
@pytest.mark.parametrize("has_data", [False, True])
def test_a_store_that_does_not_open_is_excused_only_before_its_first_acknowledged_write(has_data, anomaly):
    failure = Failure("", Crash("first start", fault="kill"), anomaly, "", "1.jsonl", has_data=has_data)
    assert bool(_make_finding([failure]).unpromised) is not has_data


def format_sweep(result):
    return re.sub(r"\n {9,}", " ", make_report(convert_sweep(result, Path(result.path))).format(in_full=True))


def test_the_report_names_the_point_the_coverage_and_the_command():
    failure = fail("lost-write", "lost", RENAME, SYNC_FOLDER)
    finding = Finding(f"{failure.description}: {failure.effect}", "lost-write", [failure], confirmed=True, run="elsewhere/a b")
    coverage = Coverage(43, 41, 90, 88, not_reached=[Missed("before unlink of `\x1b[31m`", "kill", "it did not occur")])
    text = format_sweep(SweepResult("store", False, "", 3.0, coverage, [finding], {}, []))
    assert "power cut after rename of `snap/*.tmp` to `snap/*`, before fsync of `snap/`: 12 acknowledged writes lost" in text
    assert "41 of 43 points tried" in text
    assert "splitbrain run 'store/a b'" in text
    assert "it did not occur" in text
    assert "\x1b" not in text


def test_a_crash_with_an_inconclusive_check_is_not_listed_as_not_reached():
    coverage = Coverage(1, 0, 1, 0, not_reached=[Missed("before fsync of `log`", "kill", f"{INCONCLUSIVE.headline}: no read succeeded")])
    text = format_sweep(SweepResult("store", "unknown", "", 3.0, coverage, [], {}, []))
    assert "not checked" in text and "no read succeeded" in text and "not reached" not in text


def test_a_crash_survives_a_plan():
    crash = Crash("recovery", "torn", WRITE, SYNC, cause=Crash(fault="kill", before=RENAME, warm_up=5))
    assert read_crash(msgspec.json.decode(msgspec.json.encode(crash))) == crash


@pytest.mark.parametrize(
    "table", [{"fault": "./evil.py"}, {"before": ["execve", "x"]}, {"during": "recovery"}, {"warm_up": -1}, {"cause": {}}, {"other": 1}]
)
def test_an_invalid_crash_is_a_usage_error(table):
    with pytest.raises(UsageError, match="the plan's crash"):
        read_crash(table)


def record_appends(sizes, mode="", rewinds=False, start=0):
    offsets = [0] * len(sizes) if rewinds else accumulate(sizes, initial=start)
    return [
        Call(time, "n1", 1, 7, 7, "write", "log", "", at, size, mode) for time, (at, size) in enumerate(zip(offsets, sizes, strict=False))
    ]


@pytest.mark.parametrize(
    ("calls", "edges"),
    [
        (record_appends(range(5000, 5020)), [1, 4, 8, 12, 16, -1, -4, -8]),
        (record_appends(range(5000, 5160, 8), "O_DSYNC"), [8, 16, -8]),
        (record_appends(range(5000, 5160, 8), start=5), [3, 11, 19, -5, -13]),
        (record_appends(range(5120, 15360, 512)), []),
        (record_appends([8] * 1000), []),
        (record_appends(range(5000, 5020), rewinds=True), []),
    ],
    ids=["unaligned", "aligned", "behind a magic number", "whole sectors", "fixed size", "rewritten"],
)
def test_only_records_that_a_block_can_split_are_torn_at_their_edges(calls, edges):
    tears = list(list_edge_tears(calls, Names(RUN_ID), range(len(calls))))
    assert [tear.aim.edge for tear in tears] == edges and all(tear.midway == bool(calls[0].mode) for tear in tears)


@pytest.mark.parametrize(
    ("offset", "size", "edges"), [(4095, 100, [1]), (4000, 97, [-1]), (4095, 1, []), (4094, 100, []), (4095, 2, [1, -1])]
)
def test_edge_is_a_block_boundary_inside_the_write(offset, size, edges):
    trail, write = Trail(Names(RUN_ID), ()), Call(1, "n1", 1, 7, 7, "write", "log", "", offset, size)
    assert [edge for edge in (1, -1) if trail.look_behind(write).fits(Aim(edge=edge))] == edges


def test_sweep_that_cannot_choose_sizes_says_so():
    sweep = Sweep()
    planner = Planner(sweep, SweepSettings(("torn",), 60), CallWatch(None, RUN_ID), 1, has_peers=False)
    planner.add_edge_tears("", list(list_edge_tears(record_appends([5001] * 20), Names(RUN_ID), range(20))), steerable=())
    assert not sweep.measure_coverage("").cases and "inside a header in `log`" in planner.notes[0]
    planner.add_edge_tears("", list(list_edge_tears(record_appends([5001] * 20), Names(RUN_ID), range(20))), (), is_too_narrow=True)
    assert ["-o value_size" in note for note in planner.notes] == [False, True]
