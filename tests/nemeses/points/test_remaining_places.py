"""Tests how the time after a round is spent on untried places, in virtual time and with an imitated tracer."""

import pytest

from splitbrain.nemeses.schedule.place_tries import PlaceTries
from tests.nemeses.model_system import ModelSystem
from tests.nemeses.played_episodes import play
from tests.nemeses.schedule_drivers import driver


class ScriptedTriggers:
    """Has seen the places a, b and c. Each play of an episode tries the next of `hits`, and then always a."""

    def __init__(self, hits):
        self.tries, self._hits = PlaceTries({}), iter(hits)

    async def list_places(self):
        return ["a", "b", "c"]

    async def arm_episode(self, lines, first_line, nodes_by_line):
        self.tries.on_held_node[next(self._hits, "a")] += 1


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("hits", "round_limit_s", "plays"),
    [
        pytest.param("abc", 300.0, 3, id="until all are tried"),
        pytest.param("aaabaac", 300.0, 7, id="despite two plays in vain"),
        pytest.param("ab", 300.0, 5, id="not after three"),
        pytest.param("abc", 200.0, 1, id="not at the end of an assessment"),
    ],
)
def test_the_episode_is_repeated(tmp_path, hits, round_limit_s, plays):
    made = driver(tmp_path, '[[episode]]\nschedule = "rare-places-alone"\n', round_limit_s=round_limit_s)
    made.triggers = ScriptedTriggers(hits)
    _, events, _ = play(tmp_path, made, ModelSystem(0.7))
    assert len(events) == plays


@pytest.mark.costly
def test_a_violation_ends_the_repeats(tmp_path):
    made = driver(tmp_path, '[[episode]]\nschedule = "rare-places-alone"\n', round_limit_s=300.0)
    make_player, players = made.make_player, []

    def keep_player(stage):
        players.append(make_player(stage))
        return players[0]

    def find_violation_at_second_place():
        yield "a"
        players[0].end_after_episode()
        yield "b"

    made.make_player, made.triggers = keep_player, ScriptedTriggers(find_violation_at_second_place())
    _, events, _ = play(tmp_path, made, ModelSystem(0.7))
    assert len(events) == 2
