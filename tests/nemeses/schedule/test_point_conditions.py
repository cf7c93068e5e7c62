"""Tests the syntax of crash points, their patterns, how they are recorded for a replay, and where they are refused."""

import re
import tomllib

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.points import CallPattern, Point, format_point, translate_glob
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.experiments.reductions import ShrinkCase, remove_faults, trim_idle_time
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.nemeses.schedule.conditions import PointCondition, ScheduleEvent
from testkit.harness.decisions import decide_on
from tests.nemeses.schedule_drivers import S, driver


def schedule(when, fault="kill", key="when"):
    return f'[[line]]\nname = "before"\nat = 1\nfault = "kill"\n[[line]]\n{key} = """{when} """\nfault = "{fault}"\n'


def test_every_part_of_a_condition(tmp_path):
    made = driver(tmp_path, schedule("after rename *.tmp to 'a b' #3 following sync . on n1 and n2 since before heals within 1T"))
    point = Point("after", CallPattern("rename", "*.tmp", "a b"), 3, CallPattern("sync", "."))
    assert made.lines[1].point == PointCondition(point, "n1 and n2", ScheduleEvent("heals", 0), 2.0)
    assert {"point", "point:rename", "point:write"} <= made.effects and not {"point:send", "point:record"} & made.effects


def test_line_called_before_is_still_a_line(tmp_path):
    made = driver(tmp_path, schedule("before ends"))
    assert made.lines[1].when[0].means == ScheduleEvent("ends", 0) and made.effects == {"process"}


@pytest.mark.parametrize("text", ["on", "#1", "to", "it's  late", 'say "x"', "a\\b", "wal/[0-9]*", "done"])
def test_formatted_point_parses_to_itself(text, tmp_path):
    for point in (Point("after", CallPattern("log", text), 2), Point("before", CallPattern("rename", text, text))):
        line = {"when": format_point(point), "fault": "kill"}
        assert driver(tmp_path, lines=[line]).lines[0].point.point == point


@pytest.mark.parametrize(
    ("when", "problem"),
    [
        ("before", "nothing after `before`"),
        ("fsync wal", "before or after"),
        ("before read wal", "names the call 'read'"),
        ("before fsync a b", "unexpected word, 'b'"),
        ("before fsync a to b", "unexpected word"),
        ("before send a", "unexpected word"),
        ("after log", "which log line"),
        ("after log 'ready", "unclosed quote"),
        ("before fsync #0", "invalid count"),
        ("before fsync /var/wal", "outside the node's data folder"),
        ("before fsync [z-a]", "invalid pattern"),
        ("before fsync following send", "names the call 'send'"),
        ("before fsync on n9", "does not select any node"),
        ("before fsync on n1 on n2", "`on` twice"),
        ("before fsync since heal", "cannot be armed by"),
        ("before fsync since nobody ends", "no line is named"),
        ("before fsync within soon", "within"),
    ],
)
def test_invalid_condition_is_one_sentence(when, problem, tmp_path):
    with pytest.raises(UsageError, match=f"line]] 2: when.*{re.escape(problem)}"):
        driver(tmp_path, schedule(when))


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (schedule("after fsync", "io_error"), "needs a point before a write or a sync"),
        (schedule("before rename", "io_error"), "needs a point before a write or a sync"),
        (schedule("before fsync", key="at = 2\nuntil"), "only condition of `when`"),
        ('[[line]]\nwhen = ["heal", "before fsync"]\nfault = "kill"', "only condition of `when`"),
        ('record = ["read"]', "not a list of calls"),
    ],
)
def test_misplaced_point_is_refused(text, problem, tmp_path):
    with pytest.raises(UsageError, match=problem):
        driver(tmp_path, text)


@pytest.mark.parametrize(
    ("glob", "matches", "others"),
    [
        ("snap/*.tmp", ["snap/1.tmp", "a/snap/.tmp"], ["xsnap/1.tmp", "snap/a/1.tmp", "snap/1.tmp2"]),
        ("snap/", ["snap/", "a/snap/"], ["snap/a"]),
        ("snap/*", ["snap/a", "snap/a/"], ["snap/"]),
        ("./log", ["log"], ["a/log"]),
        (".", ["./"], ["a", "a/"]),
        ("a/**/[0-9]?", ["a/1x", "a/b/c/12"], ["a/x1", "a/1/"]),
        ("[!a][[]1[]]+[*", ["b[1]+[x"], ["a[1]+[", "b[1]]["]),
    ],
)
def test_globs(glob, matches, others):
    assert [path for path in [*matches, *others] if re.search(translate_glob(glob), path)] == matches


def test_recorded_points_parse_again_and_survive_shrinking(tmp_path):
    point = {"when": "after write wal #2", "node": "n2", "armed_s": 1.5, "held_s": 0.01, "since": None}
    during_start = {**point, "when": "before sync", "held_s": 0.0, "since": {"of": 10, "event": "begins"}}
    ops = []
    for index, each in ((10, point), (20, during_start)):
        ops.append(Op(index, index * S, f"nemesis:{index}", INVOKE, "kill", {}))
        ops.append(Op(index + 1, index * S, f"nemesis:{index}", OK, "kill", {"nodes": ["n2"], "point": each}))
    text = driver(tmp_path).recorded(ops, 0)
    first, second = driver(tmp_path, text).lines
    assert first.point == PointCondition(Point("after", CallPattern("write", "wal"), 2), "n2")
    assert (first.window[0], first.after, first.times, second.point.since) == (1.5, 0.01, 1, ScheduleEvent("begins", 0))
    case = ShrinkCase(Plan("quorum_store"), tomllib.loads(text)["line"])
    variants = [*remove_faults(case), *trim_idle_time(case)]
    assert [len(driver(tmp_path, lines=variant.case.lines).lines) for variant in variants] == [1, 1, 2]


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"cluster": "docker", "containers": ["a"]}, "nodes that the run starts"),
        ({"cluster": "ssh"}, "the ssh cluster cannot trace"),
        ({"cluster": "docker", "keep": True}, "cannot be kept"),
    ],
)
def test_clusters_that_cannot_be_traced_are_refused(settings, reason, tmp_path):
    (tmp_path / "schedule.toml").write_text(schedule("before fsync"))
    with pytest.raises(UsageError, match=reason):
        set_up(Plan("etcd", schedule=str(tmp_path / "schedule.toml"), **settings))


def test_lost_tracer_discards_an_invalid_verdict():
    verdicts = {"set": Verdict(False)}
    assert decide_on(verdicts, [{"event": "restarted"}]).valid is False
    assert decide_on(verdicts, [{"event": "tracer-lost", "says": "it died"}]).valid == "unknown"
