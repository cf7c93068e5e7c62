"""What the row `recreate` makes of erased data: a finding with its fix, which only its own line or a cache's settings accept."""

import json

import pytest

import splitbrain as sb
from splitbrain.harness.check.row_verdict import Try, judge_row
from splitbrain.harness.report.assessment.rows import format_row_verdict
from splitbrain.harness.store.assessment import Part
from testkit.simulation.recreation import DATA_FOLDER, PARENT_FOLDER
from testkit.simulation.running import run
from testkit.simulation.stores import Store

ONLY_THE_ROW = ("--nemesis", "assess,recreate")
MISPLACED = Store(nodes=1, mounts_data=False)
NO_VOLUMES = Store(has_volumes=False)


def test_the_fix_names_the_folder_and_the_misplaced_volume_but_no_setting(tmp_path):
    assessment = run(tmp_path, Store(nodes=1, mounts_data=False, syncs=False), *ONLY_THE_ROW)
    (fix,) = assessment.get_part("recreate").results.fixes
    assert assessment.exit_code == 1
    assert f"erase {DATA_FOLDER} of db1: the volume at {PARENT_FOLDER} is one folder too high" in fix.says
    assert fix.action.startswith(f"Mount a new named volume at {DATA_FOLDER} in db1")


@pytest.mark.costly
@pytest.mark.parametrize("store", [MISPLACED, pytest.param(NO_VOLUMES, marks=pytest.mark.costly)])
def test_the_printed_line_accepts_the_finding(tmp_path, store):
    printed = run(tmp_path / "first", store, *ONLY_THE_ROW).printed
    (line,) = [line[line.index("accept.") :] for line in printed.splitlines() if 'accept."' in line]
    (tmp_path / "accept.toml").write_text(line)
    assessment = run(tmp_path / "second", store, *ONLY_THE_ROW, "--accept", str(tmp_path / "accept.toml"))
    assert assessment.exit_code == 0
    assert assessment.rows["recreate"].lost > 0


@pytest.mark.costly
def test_a_cluster_without_volumes_or_restart_policies_fails_and_gets_named_volumes(tmp_path):
    assessment = run(tmp_path, NO_VOLUMES, *ONLY_THE_ROW)
    part = assessment.get_part("recreate")
    assert assessment.exit_code == 1
    assert assessment.rows["recreate"].lost == len(part.truth.lost) > 0
    (fix,) = part.results.fixes
    assert f"named volume for each at {DATA_FOLDER}" in fix.action


@pytest.mark.costly
@pytest.mark.parametrize(
    ("store", "limit"), [(NO_VOLUMES, "0s"), pytest.param(NO_VOLUMES, "1h", marks=pytest.mark.costly), (MISPLACED, "1h")]
)
def test_erased_data_exceeds_every_time_limit_on_the_loss(tmp_path, store, limit):
    assessment = run(tmp_path, store, *ONLY_THE_ROW, "--max-loss", limit)
    assert assessment.exit_code == 1
    assert [DATA_FOLDER in fix.action for fix in assessment.get_part("recreate").results.fixes] == [True]


@pytest.mark.costly
@pytest.mark.parametrize("store", [pytest.param(Store(nodes=1), marks=pytest.mark.costly), MISPLACED])
def test_an_up_that_was_not_played_to_its_end_gives_no_verdict(tmp_path, store):
    folder = run(tmp_path, store, *ONLY_THE_ROW).get_part("recreate").folder
    with (folder / "events.jsonl").open("a") as events:
        print(json.dumps({"time": 10**10, "event": "recreation-doubt", "says": "`up` failed, although no service did"}), file=events)
    assert sb.check(folder).results.valid == "unknown"


@pytest.mark.slow
def test_the_finding_does_not_stop_the_episodes(tmp_path):
    assessment = run(tmp_path, Store(mounts_data=False), "--nemesis", "assess,default,recreate")
    assert assessment.rows["recreate"].valid is False
    assert [episodes.valid for episodes in assessment.results.assessed.episodes] == [True]


@pytest.mark.costly
def test_a_cache_needs_no_volume(tmp_path):
    own = run(tmp_path, NO_VOLUMES, *ONLY_THE_ROW).get_part("recreate").results
    row = judge_row(Try(Part("cache", "recreate", ""), own, is_cache=True, accepted={})).row
    assert (format_row_verdict(row, own), row.cures) == ("allowed", [])


@pytest.mark.costly
def test_a_limit_without_a_bound_accepts_erased_data(tmp_path):
    assessment = run(tmp_path, NO_VOLUMES, *ONLY_THE_ROW, "--max-loss", "any")
    assert assessment.exit_code == 0
    assert assessment.rows["recreate"].lost > 0


@pytest.mark.costly
def test_a_cluster_that_remembers_addresses_does_not_form_again(tmp_path):
    assessment = run(tmp_path, Store(follows_names=False), *ONLY_THE_ROW)
    row, part = assessment.rows["recreate"], assessment.get_part("recreate")
    assert (row.valid, len(part.truth.stuck)) == (False, 3)
    assert row.not_recovered == [part.results.names[node] for node in part.truth.stuck]
