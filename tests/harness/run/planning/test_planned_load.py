"""A target knows its load before that begins."""

import pytest

from splitbrain.harness.clusters.survey.client_site import site_at_addresses
from splitbrain.harness.core.generators import limit
from splitbrain.harness.core.generators.simulate import perfect, simulate
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from tests.targets.programs import write_program

PROGRAM = """if request['do'] == 'open': opened = request
    answer['ok'] = %r if request['do'] == 'describe' else opened"""


def set_up_program(folder, workload, options, described=("TransactionalLog", "Set")):
    target_options = {"client": write_program(folder, PROGRAM % list(described)), "port": 7}
    return set_up(Plan("program", "docker", workload=workload, compose="p", target_options=target_options, workload_options=options))


def test_the_planned_topics_are_those_that_the_load_sends_to(tmp_path):
    setup = set_up_program(tmp_path, "log", {"topics": 5})
    ops = simulate(limit(300, setup.make_workload(["n1"], "run").load()), perfect, clients=1)
    assert {op.value[0][1] for op in ops if op.f == "send"} == {f"run-{key}" for key in setup.target.planned_load.keys}


@pytest.mark.parametrize(
    ("workload", "options", "keys"), [("log", {"max_writes_per_key": 9}, None), ("set", {}, None), ("set", {"readers": "false"}, ["set"])]
)
def test_keys_are_planned_only_if_the_load_adds_none(tmp_path, workload, options, keys):
    assert set_up_program(tmp_path, workload, options).target.planned_load.keys == keys


@pytest.mark.costly
@pytest.mark.parametrize(("wishes", "txn"), [(["workload_options"], True), ([], None)])
async def test_a_program_that_asks_gets_the_options_when_it_opens(tmp_path, wishes, txn):
    setup = set_up_program(tmp_path, "log", {"txn": "true"}, ["TransactionalLog", *wishes])
    client = setup.client(site_at_addresses(["127.0.0.1:7"], setup.target.opt).accesses(30)[0])  # the program connects to nothing
    await client.open()
    opened = await client.poll()
    await client.close()
    assert opened.get("workload_options", {}).get("txn") is txn
