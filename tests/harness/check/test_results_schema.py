"""The published schema describes what is really written, and is the one that the command prints."""

import json
from pathlib import Path

import jsonschema
import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.store.results import format_schema, make_error_results
from tests.harness.check.lossy_runs import check_lossy_history, make_lossy_history

PUBLISHED = Path(__file__).parents[3] / "docs" / "results.schema.json"


def test_the_published_schema_is_what_the_command_prints():
    assert PUBLISHED.read_text() == format_schema(), "splitbrain schema > docs/results.schema.json"


def test_schema_accepts_real_results_and_rejects_invalid_ones(tmp_path):
    history = tmp_path / "history.jsonl"
    line = '{"index":%d,"time":%d,"process":0,"type":"%s","f":"%s","value":%s}\n'
    ops = [("invoke", "write", "1"), ("ok", "write", "1"), ("invoke", "read", "null"), ("ok", "read", "2")]
    history.write_text("".join(line % (index, index, *op) for index, op in enumerate(ops)))
    check = jsonschema.Draft202012Validator(json.loads(PUBLISHED.read_text())).validate
    lost = check_lossy_history(make_lossy_history(("kill", {"nodes": ["n1"]}, 22, 24)))
    for results in (check_path(history, CheckRequest()), lost, make_error_results("x", "why")):
        check(json.loads(results.to_json()))
    with pytest.raises(jsonschema.ValidationError):
        check({**json.loads(lost.to_json()), "valid": 3})
