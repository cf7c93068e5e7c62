"""Consistency levels: each level that a target declares is a valid setting, and one is measured end to end by `splitbrain pacelc`."""

import msgspec
import pytest

from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target
from tests.harness.runs import splitbrain

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

LEVELS = [(name, level) for name in list_registered("targets") for level in find("targets", name).levels]


@pytest.mark.parametrize(("target", "level"), LEVELS)
def test_each_level_is_a_distinct_valid_setting(target, level):
    levels = find("targets", target).levels
    made = make_target(Plan(target, target_options=dict(levels[level])))
    assert made.client_class()
    assert sum(options == levels[level] for options in levels.values()) == 1


def test_quorum_store_reports_quorum_sizes_of_its_levels():
    def quorum(nodes, **options):
        return make_target(Plan("quorum_store", target_options=options)).quorum(nodes)

    assert quorum(5, mode="lww", write_level="ONE", read_level="QUORUM") == (5, 3, 1)
    assert quorum(5, mode="lww", n=3, write_level="ALL", r=1) == (3, 1, 3)
    assert quorum(3, mode="lww") == (3, 2, 2)
    assert quorum(3, mode="lww", read_level="LOCAL") is quorum(3, mode="abd") is None


@pytest.mark.slow
def test_pacelc_measures_a_level_and_writes_its_page(tmp_path):
    short = ("--time-limit", 8, "-o", "T=0.1")  # it elects nobody
    done = splitbrain("pacelc", "quorum_store", "--levels", "one-one", *short, "--seed", 3, "--store", tmp_path, "--json")
    assert done.returncode == 0, done.stderr
    found = msgspec.json.decode(done.stdout)
    (level,) = found["levels"]
    assert level["class"] == "PA/EL"
    assert len(level["predicted"]) > 2 and not level["unpredicted"]
    page = next(tmp_path.glob("*-pacelc-quorum_store/page.md"))
    assert str(page) == found["page"] and "one-one is PA/EL" in page.read_text()
    assert "one-one PA/EL" in (page.parent / "latency-staleness.svg").read_text()
    explained = splitbrain("check", level["cut"]["history"])
    assert explained.returncode == 1, explained.stdout  # the evidence can be judged by itself
