"""Every invalid or almost valid file gives a verdict or an error with a hint, never a traceback."""

import itertools
import json

import pytest

from splitbrain.harness.cli.app import main
from splitbrain.harness.history.read import read_history
from splitbrain.harness.history.write import write_history
from tests.checkers.corpora import CORPORA
from tests.harness.cli.garbage import garbage

pytestmark = [pytest.mark.slow, pytest.mark.forks]

LONG_BATCHES = [pytest.param(seed, 500, marks=pytest.mark.long) for seed in range(4)]


def check_file(path, capsys):
    """Return the exit code and the JSON object of a check in which nothing crashed."""
    code = main(["check", str(path), "--json", "--timeout", "20", "--memory", "1000"])
    output, errors = capsys.readouterr()
    assert code in (0, 1, 2, 254), errors
    assert "Traceback" not in errors
    assert "the checker failed" not in output
    assert "process ended by" not in output
    return code, json.loads(output)


@pytest.mark.parametrize(("seed", "count"), [(99, 150), *LONG_BATCHES])
def test_garbage_files_give_verdict_or_clear_error(seed, count, tmp_path, capsys):
    path, converted = tmp_path / "file", tmp_path / "converted.jsonl"
    refused = 0
    for name, data in itertools.islice(garbage(seed, CORPORA), count):
        path.write_bytes(data)
        code, results = check_file(path, capsys)
        if code == 254:
            refused += 1
            assert "hint:" in results["error"], name
        else:
            write_history(read_history(path), converted)
            assert check_file(converted, capsys)[0] == code, f"converting {name} changed its verdict"
    assert 20 < refused < count - 15
