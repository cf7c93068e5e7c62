"""The usual spellings of times and selectors mean what they say, and an ambiguous one gets a note."""

from random import Random
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.decisions.aliases import list_node_aliases
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.run.preflight.fault_notices import announce_decisions
from splitbrain.nemeses.schedule.node_selectors import NoNodesSelected, resolve_selector
from splitbrain.nemeses.schedule.random_values import ValueRange, parse_random_time
from tests.nemeses.schedule_drivers import NODES, driver

KILL = '[[line]]\nat = 1\nfault = "kill"\n'
DELAY = '[[line]]\nat = 1\nfault = "delay"\n'


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("1m30s", 90),
        ("1h", 3600),
        ("+5s", 5),
        ("-1m 500ms", -60.5),
        ("1..1m30s", ValueRange(1, 90)),
        ("-100..+100ms", ValueRange(-0.1, 0.1)),
    ],
)
def test_a_time_may_have_a_sign_and_several_units(text, seconds):
    assert parse_random_time(text, 2.0, "offset", signed=True) == seconds


@pytest.mark.parametrize("text", ["1m30", "1m-30s", "+-5s", "3s|", "3s|-1s", "9" * 400 + "h"], ids=lambda text: text[:8])
def test_an_unclear_time_is_refused(text):
    with pytest.raises(UsageError):
        parse_random_time(text, 2.0, "for")


def test_times_may_be_alternatives(tmp_path):
    (line,) = driver(tmp_path, '[[line]]\nevery = "2s|4s"\nfault = "delay"\ndelay = "1s|1T"\nfor = "3s|6s..6s"').lines
    drawn = [line.injection(turn) for turn in range(30)]
    assert {each.lasts for each in drawn} == {3, 6} and {each.params["delay"] for each in drawn} == {1, 2}
    assert line.at[1] in (2, 4)
    with pytest.raises(UsageError):  # each alternative must be within the parameter's bounds
        driver(tmp_path, DELAY + 'delay = "1s|1h"')


def test_pairs_need_no_shape(tmp_path):
    text = '[[line]]\nat = 1\nfault = "partition"\npairs = [["n1", "n2"]]\n'
    assert driver(tmp_path, text).lines == driver(tmp_path, text + 'shape = "custom"').lines


@pytest.mark.parametrize(("written", "seconds", "is_questioned"), [("10", 10, True), ('"10ms"', 0.01, False), ("0.01", 0.01, False)])
def test_a_jitter_without_a_unit_means_seconds_and_may_be_questioned(tmp_path, capsys, written, seconds, is_questioned):
    parsed = driver(tmp_path, f'{DELAY}delay = "100ms"\njitter = {written}')
    announce_decisions(parsed, SimpleNamespace())
    assert parsed.lines[0].params["jitter"] == seconds
    assert ('"10ms"' in "".join(capsys.readouterr())) == is_questioned


@pytest.mark.parametrize(("word", "keyword"), [("leader", "primary"), ("replica", "one-replica")])
def test_a_service_or_a_line_keeps_the_name_of_a_synonym(tmp_path, word, keyword):
    text = f'{KILL}target = "others of {word}"\n'
    plain = driver(tmp_path, text)
    assert plain.lines[0].target == f"others of {keyword}" and plain.primary_need
    assert driver(tmp_path, f'{text}{KILL}name = "{word}"').lines[0].target == f"others of {word}"
    assert driver(tmp_path, text, known=list_node_aliases([Node("n2", 1, word, "shop_db_1")])).lines[0].target == "others of n2"
    assert not driver(tmp_path, text, nodes=[]).primary_need  # the services are not known yet


async def test_a_replica_is_neither_the_primary_nor_a_sentinel():
    async def list_primaries():
        return ["n2"]

    def make_view(with_data):
        nodes = [SimpleNamespace(name=name, instance=SimpleNamespace(serves=name in with_data)) for name in NODES]
        return View(NODES, {}, list_primaries, Random(1), 1.0, cluster=SimpleNamespace(nodes=nodes, apart={}))

    view = make_view(["n1", "n2", "n3"])
    assert {tuple(await resolve_selector("one-replica", view)) for _ in range(30)} == {("n1",), ("n3",)}
    with pytest.raises(NoNodesSelected):
        await resolve_selector("one-replica", make_view(["n2"]))


@pytest.mark.parametrize(("keys", "remarks"), [('fault = "kill"', 1), ('fault = "kill"\nfor = 1', 0), ('fault = "restart"', 0)])
def test_a_line_that_cannot_repeat_is_reported(tmp_path, keys, remarks):
    injected = Op(index=0, time=0, type="ok", process="nemesis", f="kill", value={"line": 0})
    assert len(driver(tmp_path, f"[[line]]\nevery = 5\n{keys}").idle([injected])) == remarks
