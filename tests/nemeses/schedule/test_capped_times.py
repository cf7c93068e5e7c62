"""Times with a cap, which keep slow links usable on a system with a slow failover."""

import tomllib
from random import Random

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.experiments.search.credit import TraitScores
from splitbrain.harness.experiments.search.episodes import compose_episodes
from splitbrain.nemeses.schedule.random_values import ValueRange, list_extremes, parse_random_time
from splitbrain.nemeses.schedule.schedule_file import schedule_path

PATRONI_FAILOVER_S = 30.0


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("1T, at most 3s", 2.0),
        ("2T, at most 3s", 3.0),
        ("1T..2T, at most 3s", ValueRange(2.0, 3.0)),
        ("2T..4T, at most 3s", ValueRange(3.0, 3.0)),
    ],
)
def test_a_cap_shortens_only_longer_times(text, expected):
    assert parse_random_time(text, 2.0, "delay") == expected


@pytest.mark.parametrize("text", ["1T, at most ", "1T, at most -1s", "1T, at most 1s..2s", ", at most 1s", "1T, at most 1s, at most 2s"])
def test_a_cap_is_one_time(text):
    with pytest.raises(UsageError):
        parse_random_time(text, 2.0, "delay")


def test_a_round_trip_on_slow_links_takes_less_than_a_second():
    lines = list(compose_episodes(["isolate-primary"], "slow links", PATRONI_FAILOVER_S, TraitScores([], {}), Random(1)).lines)
    for episode in tomllib.loads(schedule_path("default").read_text())["episode"]:
        lines += tomllib.loads(schedule_path(episode["schedule"]).read_text())["line"]
    delays = [parse_random_time(line["delay"], PATRONI_FAILOVER_S, "delay") for line in lines if "delay" in line]
    assert max(end for delay in delays for end in list_extremes(delay)) < 0.5
