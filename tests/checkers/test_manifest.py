"""`check`, called as users call it, gives every recorded history the verdict that the manifest expects.

In two rows, a correct checker contradicts another tool's verdict if the history is taken literally; each is explained where it is checked.
In two others nothing was observed, so the verdict is `unknown`.
"""

import hashlib
from collections import Counter
from pathlib import Path

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest

CORPORA = Path(__file__).resolve().parents[2].parent / "shared" / "corpora"
MANIFEST = Path(__file__).resolve().parents[1] / "corpora" / "manifest.tsv"
pytestmark = pytest.mark.skipif(not CORPORA.is_dir(), reason="no recorded histories here")
# Valid to those who recorded them; but every read and write of the first failed, and the second has adds alone.
NOTHING_SEEN = {"jepsen-io+knossos/cas-register/good/mongodb-v0-ack-rollback-9.edn", "ligurio+elle-cli/histories/jepsen/counter.edn"}
LEVELS = ("read-committed", "read-atomic", "causal")  # weakest first
BROKEN = {"violates SER": "serializable", "violates SI": "snapshot-isolation", "violates TCC": "causal"}
# What the files do not state: a bank's total, and that its accounts may be overdrawn.
BANKS = {"bank.edn": {"total": 100}, "bank-neg.edn": {"total": 30, "negative": True}, "bank-negative-balances.json": {"total": 100}}


def rows():
    if not CORPORA.is_dir():
        return []
    return [line.split("\t") for line in MANIFEST.read_text().splitlines()[1:]]


def check_corpus_file(path, **question):
    results = check_path(CORPORA / path, CheckRequest(**question))
    assert results.valid is not None, (path, results.error)
    return results


def compare_with_manifest(path, format, expected):
    """Return (the actual result, the expected one)."""
    if expected.startswith("strongest weak level"):
        kept = [level for level in LEVELS if check_corpus_file(path, consistency=level).valid is True]
        strongest = kept[-1] if kept else "none"
        return (strongest, kept), (expected.split(": ")[1], list(LEVELS[: len(kept)]))
    if path in NOTHING_SEEN:
        return check_corpus_file(path).valid, "unknown"
    if expected in BROKEN:
        return check_corpus_file(path, consistency=BROKEN[expected]).valid, False
    if "bank" in format:
        return check_corpus_file(path, options=BANKS[Path(path).name]).valid, not expected.startswith("INVALID")
    # EDN set: the manifest's verdict is that of Jepsen's set, the last read alone; elle-cli's set-full verdict takes [0 i] literally,
    # though the reads hold plain i (unwrapped, nothing is lost: test_corpora.py).
    model = {"EDN set": "set", "EDN set-full": "set-full"}.get(format, "")
    return check_corpus_file(path, as_model=model).valid, not expected.lower().startswith(("not", "invalid"))


@pytest.mark.smoke
@pytest.mark.slow
def test_every_manifest_row_gets_its_expected_verdict():
    wrong, kinds = [], Counter()
    for path, format, _, expected, _ in rows():
        found, wanted = compare_with_manifest(path, format, expected)
        kinds[path.split("/")[0]] += 1
        if found != wanted:
            wrong.append((path, format, expected, found))
    assert not wrong
    assert sum(kinds.values()) == 162


def test_rw_register_json_reads_what_nobody_wrote():
    """Elle says valid; ours is right: the file's only read returns 3, and no transaction ever tried to write 3."""
    results = check_corpus_file("ligurio+elle-cli/histories/elle/rw-register.json")
    assert results.valid is False and "garbage-read" in results.counts


def test_cock_g2_is_snapshot_isolated_though_not_serializable():
    for model, valid in (("snapshot-isolation", True), ("serializable", False)):
        assert check_corpus_file("DBCobra+CobraLogs/ser-violation/cock-G2", consistency=model).valid is valid


def test_the_files_are_those_that_the_verdicts_were_recorded_for():
    sums = dict(line.split("  ")[::-1] for line in MANIFEST.with_name("SHA256SUMS").read_text().splitlines())
    assert {path: hashlib.sha256((CORPORA / path).read_bytes()).hexdigest() for path in sums} == sums
    assert all(any(path.startswith(row[0]) for path in sums) for row in rows())
