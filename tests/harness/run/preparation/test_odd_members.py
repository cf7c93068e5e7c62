"""Which members count as set up differently from the others."""

import pytest

from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.run.preparation.odd_members import find_odd_members

NAMES = ("one", "two", "three")


def make_member(name, words=(), env=None, has_volume=True):
    number = NAMES.index(name)
    peers = ",".join(other for other in NAMES if other != name)
    return Container(
        name=name,
        service=name,
        image=f"shop_{name}",
        command=("server", "--id", str(number), f"--peers={peers}", *words),
        env={"NAME": name, "PRIORITY": "1", **(env or {})},
        volumes=(f"/data/{name}",) if has_volume else (),
        mount_sources={f"/data/{name}": f"volume{number}"},
    )


def test_names_and_ids_make_no_difference():
    assert find_odd_members([make_member(name) for name in NAMES], []) == ()


@pytest.mark.parametrize(
    "difference", [{"words": ["--new-cluster"]}, {"env": {"BOOTSTRAP": "yes"}}, {"env": {"PRIORITY": "0"}}, {"has_volume": False}], ids=str
)
@pytest.mark.parametrize(("primaries", "odd"), [([], ("one",)), (["two"], ("one",)), (["one"], ()), (["one", "two"], ("one",))], ids=str)
def test_a_difference_counts_unless_the_member_is_the_only_primary(difference, primaries, odd):
    assert find_odd_members([make_member("one", **difference), make_member("two"), make_member("three")], primaries) == odd


def test_of_replicas_that_differ_from_each_other_each_is_odd():
    members = [make_member("one"), make_member("two", ["--follow"]), make_member("three", ["--follow", "--no-sync"])]
    assert find_odd_members(members, ["one"]) == ("three", "two")


def test_an_only_replica_has_its_own_row():
    assert find_odd_members([make_member("one"), make_member("two", ["--follow"])], ["one"]) == ()
