"""The published schema describes what is really written, and is the one that the command prints."""

import json
from pathlib import Path

import jsonschema
import pytest

from splitbrain.harness.judge.case import Question
from splitbrain.harness.judge.judging import judge_path
from splitbrain.harness.store.results import cannot_judge, schema_text
from tests.harness.lossy_runs import judged, run

PUBLISHED = Path(__file__).parent.parent.parent / "docs" / "results.schema.json"


def test_the_published_schema_is_what_the_command_prints():
    assert PUBLISHED.read_text() == schema_text(), "splitbrain schema > docs/results.schema.json"


def test_results_follow_it_and_wrong_ones_do_not(tmp_path):
    history = tmp_path / "history.jsonl"
    line = '{"index":%d,"time":%d,"process":0,"type":"%s","f":"%s","value":%s}\n'
    ops = [("invoke", "write", "1"), ("ok", "write", "1"), ("invoke", "read", "null"), ("ok", "read", "2")]
    history.write_text("".join(line % (index, index, *op) for index, op in enumerate(ops)))
    check = jsonschema.Draft202012Validator(json.loads(PUBLISHED.read_text())).validate
    lost = judged(run(("kill", {"nodes": ["n1"]}, 22, 24)))
    for results in (judge_path(history, Question()), lost, cannot_judge("x", "why")):
        check(json.loads(results.to_json()))
    with pytest.raises(jsonschema.ValidationError):
        check({**json.loads(lost.to_json()), "valid": 3})
