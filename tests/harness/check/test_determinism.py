"""A history gives byte-identical results, whatever Python's hash seed."""

from pathlib import Path

import pytest

from tests.checkers.corpora import CORPORA
from tests.checkers.corpora import pytestmark as needs_corpora
from tests.harness.long_runs import run_to_verdict
from tests.harness.runs import splitbrain

pytestmark = pytest.mark.long

HASH_SEEDS = ("0", "1", "4711")
FOLDER_HISTORIES = {"rubis-10000", "twitter-10000", "cock-G2", "yuga-G2-a"}


def is_history(path):
    if path.is_dir():
        return path.name in FOLDER_HISTORIES
    return path.parent.name not in FOLDER_HISTORIES and path.name != "manifest.tsv"


def find_histories(pattern):
    return sorted(filter(is_history, CORPORA.glob(pattern)))


def check_with_each_seed(*arguments):
    """Return the lines of each check: one for each history."""
    return [splitbrain("check", "--json", *arguments, env={"PYTHONHASHSEED": seed}, timeout=500).stdout.splitlines() for seed in HASH_SEEDS]


@needs_corpora
def test_recorded_histories_give_the_same_bytes():
    paths = find_histories("*/**/*")
    first, *others = check_with_each_seed(*paths)
    assert len(first) == len(paths) > 0
    assert all(other == first for other in others)


@needs_corpora
@pytest.mark.parametrize("model", ["read-committed", "read-atomic", "causal", "snapshot-isolation"])
def test_histories_of_sessions_give_the_same_bytes(model):
    paths = find_histories("lasse*/**/*") + find_histories("hengxin*/**/*")
    first, *others = check_with_each_seed("--consistency", model, *paths)
    assert len(first) == len(paths) > 0
    assert all(other == first for other in others)


@pytest.mark.cluster
@pytest.mark.timing
def test_a_new_check_of_a_run_gives_its_stored_results(tmp_path):
    line = "quorum_store --workload register --nemesis partition --time-limit 8 --seed 7 -o mode=lww -o r=1 -o w=1"
    results = run_to_verdict(line, tmp_path)
    assert results["valid"] is False
    stored = Path(results["path"], "results.json").read_text().splitlines()
    for lines in check_with_each_seed(results["path"]):
        assert lines == stored
