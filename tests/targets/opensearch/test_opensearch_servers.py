"""The OpenSearch target on a real node on loopback: its client, its preflight check, and a run by URL."""

import asyncio
import contextlib

import pytest

from splitbrain.harness.core.errors import Definite
from splitbrain.targets.opensearch import topology
from tests.harness.runs import splitbrain
from tests.targets.judged_surveys import default_faults
from tests.targets.loopback_nodes import needs_micromamba, start_nodes
from tests.targets.tls_servers import make_target

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing, needs_micromamba]


@pytest.fixture(scope="module")
def access(tmp_path_factory):
    """The access to a node that has the index `letters`, whose translog is asynchronous."""
    target = make_target("opensearch")
    with start_nodes(target, 1, tmp_path_factory.mktemp("opensearch")) as site:
        access = target.access(site.nodes[0], site, 30)
        asyncio.run(ask(access, "PUT", "/letters", {"settings": {"translog.durability": "async"}}))
        yield access


async def ask(access, *request, **parameters):
    async with topology.connect(access) as connection:
        return await connection.ask(*request, **parameters)


async def test_the_preflight_spares_an_index_that_a_kill_would_damage(access):
    survey = await make_target("opensearch").survey(access.site)
    assert (survey.holds, default_faults(survey), survey.trouble) == ("1 index", ("partition", "pause"), "")
    assert list(await ask(access, "GET", "/_alias", expand_wildcards="all")) == ["letters"]


async def test_concurrent_increments_are_applied_once_each(access):
    target, site = make_target("opensearch"), access.site
    for _ in range(2):
        await target.set_up(site)
    clients = [target.client(access) for _ in range(4)]

    async def increment(client):
        await client.open()
        results = []
        while len(results) < 10:
            with contextlib.suppress(Definite):  # it lost too often
                results.append(await client.increment("c"))
        return results

    results = await asyncio.gather(*map(increment, clients))
    client = clients[0]
    assert sorted(value for each in results for value in each) == list(range(1, 41)) and await client.value("c") == 40
    assert await client.read("k") is None and await client.cas("k", None, 1) and not await client.cas("k", None, 2)
    for element in (1, 2, 2):
        await client.add("s", element)
    assert sorted(await client.elements("s")) == [1, 2] and await client.elements("empty") == []
    await asyncio.gather(*(each.close() for each in clients))
    assert await target.primaries(site) == ["n1"] and await target.in_sync(access) is None
    assert await target.find_runs(site) == ["abc123"] and await target.tidy(site, "abc123-") == 1 and not await target.find_runs(site)


def test_a_run_by_url_is_valid_and_leaves_nothing(access, tmp_path):
    url = f"opensearch://{access.site.address(access.node)}"
    done = splitbrain(
        "run", url, "--yes", "--rate", 200, "--workload", "register", "--healthy", 3, "--time-limit", 15, "--no-html", cwd=tmp_path
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert list(asyncio.run(ask(access, "GET", "/_alias", expand_wildcards="all"))) == ["letters"]
