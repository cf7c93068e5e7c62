"""A client program can name the primary and say whether a node is ready. Without that, a schedule that needs a primary is refused."""

import asyncio

import pytest

from splitbrain.harness.clusters.survey.client_site import site_at_addresses
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.targets.program.client import build_client_class
from splitbrain.targets.program.contract import check_contract
from tests.targets.programs import write_program

STATUS = """if request['do'] == 'open': node = request['node']
    answers = dict(describe=['Echo', 'primary', 'ready'], primary=%s, ready=%s)
    answer['ok'] = answers.get(request['do'])"""


def make_plan(program, schedule=""):
    return Plan("program", "docker", workload="set", compose="p", schedule=schedule, target_options={"client": program, "port": 7})


@pytest.mark.costly
@pytest.mark.parametrize(
    "line",
    [
        'at = "1s"\ntarget = "primary"',
        'at = "1s"\ntarget = "one of others of primary"',
        'at = "1s"\nshape = "primary"',
        'when = "primary-changed"',
    ],
)
def test_a_schedule_that_needs_a_primary_is_refused_with_the_reason(tmp_path, line):
    (tmp_path / "s.toml").write_text(f'[[line]]\nfault = "partition"\nfor = "2s"\n{line}')
    with pytest.raises(UsageError, match=r"line 1 of the schedule .* client does not list `primary`"):
        set_up(make_plan(write_program(tmp_path), str(tmp_path / "s.toml")))


def test_a_built_in_target_without_a_primary_is_refused_too():
    with pytest.raises(UsageError, match="the target quorum_store does not name one"):
        set_up(Plan("quorum_store", schedule="abandoned-primary"))


@pytest.mark.parametrize("schedule", ["default", "zombie-leader"])
def test_a_schedule_that_can_do_without_a_primary_is_accepted(tmp_path, schedule):
    assert set_up(make_plan(write_program(tmp_path), schedule)).plan.schedule == schedule


async def test_a_released_program_gets_no_new_request(tmp_path):
    target = make_target(make_plan(write_program(tmp_path, "assert request['do'] in ('describe', 'open')")))
    site = site_at_addresses(["127.0.0.1:7"], target.opt)
    assert await target.ready(target.access(site.nodes[0], site)) is None
    assert await target.primaries(site) == []


@pytest.mark.timing
async def test_a_program_names_the_primary_and_the_ready_nodes(tmp_path):
    target = make_target(make_plan(write_program(tmp_path, STATUS % ("vars().get('node') == 'n2'", "vars().get('node') == 'n1'"))))
    site = site_at_addresses(["127.0.0.1:7", "127.0.0.1:8"], target.opt)
    assert await target.primaries(site) == await target.primaries(site) == ["n2"]
    first, second = [await target.ready(target.access(node, site)) for node in site.nodes]
    assert first is None and "answers `ready` with false" in second
    kept = [client for clients in target._roles._idle.values() for client in clients]
    await asyncio.gather(*(client.close() for client in kept))
    assert len(kept) == 2


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("primary", "ready", "is_wrong"), [("False", "True", False), ("'false'", "False", True)])
async def test_client_check_covers_them(tmp_path, primary, ready, is_wrong):
    results = check_contract(build_client_class(write_program(tmp_path, STATUS % (primary, ready))), "127.0.0.1:7")
    problems = {result.step: result.problem async for result in results}
    assert bool(problems["`primary` returns true or false"]) == bool(problems["`ready` returns true"]) == is_wrong
