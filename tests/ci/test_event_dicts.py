"""Tests the lint rule against events as dicts (.ci/event_dicts.py), on small trees."""

import runpy
from pathlib import Path

import pytest

find_problems = runpy.run_path(str(Path(__file__).parents[2] / ".ci" / "event_dicts.py"))["find_problems"]


@pytest.mark.parametrize(
    ("file", "line", "is_allowed"),
    [
        ("checkers/a.py", 'kinds = [event["event"] for event in events]', False),
        ("harness/run/a.py", "kind = each.get('event')", False),
        ("nemeses/schedule/a.py", 'kind = event["event"]', False),
        ("workloads/a.py", "count = len(context.events)", False),
        ("targets/redis/a.py", "count = len(context.events)", False),
        ("targets/quorum_store/a.py", 'event = message["event"]', True),
        ("harness/check/a.py", "count = len(case.context.events)", False),
        ("harness/check/a.py", "count = len(timeline.events)", False),
        ("harness/report/a.py", "count = len(run.events)", False),
        ("harness/check/a.py", "last = log.for_users()[-1]", False),
        ("harness/check/a.py", "context = CheckContext(events=events.for_users())", True),
        ("harness/report/a.py", "run = RunData(results, events.for_users())", True),
        ("harness/check/a.py", "events = context.log.select(PhaseBegan)", True),
        ("harness/core/events/codec.py", 'tag = stored["event"]', True),
    ],
)
def test_events_are_dicts_only_for_users(tmp_path, file, line, is_allowed):
    (tmp_path / file).parent.mkdir(parents=True)
    (tmp_path / file).write_text(line)
    assert [problem.partition(": ")[0] for problem in find_problems(tmp_path)] == ([] if is_allowed else [f"{file}:1"])
