"""Data that a target cannot remove from a running system is announced, listed as left behind, and remembered for `heal`."""

import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.attached.lasting_data import describe_lasting_data, list_lasting_data
from splitbrain.harness.core.events.cluster import LeftBehind
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.run.clients.lasting_data import announce_lasting_data
from splitbrain.harness.run.planning.setup import make_target
from splitbrain.harness.run.preparation.survey import SystemReport
from splitbrain.harness.store.plan import Plan
from tests.harness.run.applications.application_drill import during_failover, run_drill

RUN = "ab12cd"
CLIENT = f"""#!{sys.executable}
import json, sys
for line in sys.stdin:
    print(json.dumps({{"id": json.loads(line)["id"], "ok": CAPABILITIES}}), flush=True)
"""


class Shelf(Target):
    name = "shelf"


class TidyShelf(Shelf):
    async def tidy(self, site, prefix):
        return 0


@pytest.fixture(autouse=True)
def state_folder(monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))


def announce(target, **settings):
    events = []
    cluster = with_defaults(SimpleNamespace(nodes=[Node("n1", 0, label="shop_db_1")], run_id=RUN), ClusterDefaults)
    announce_lasting_data(Plan(target.name, **settings), Running(target, cluster, None), SimpleNamespace(emit=events.append))
    return events


@pytest.mark.parametrize("settings", [{"compose": "shop"}, {"containers": ["shop_db_1"]}, {"namespace": "shop", "context": "test"}])
def test_the_warning_the_verdict_and_the_record_name_the_prefix_and_the_place(settings):
    warning, left = announce(Shelf({}), **settings)
    (recorded,) = list_lasting_data()
    assert isinstance(warning, Warned) and isinstance(left, LeftBehind) and recorded.run_id == RUN
    assert all(f"{RUN}-" in each.says and "shop_db_1" in each.says for each in (warning, left, recorded))


@pytest.mark.parametrize(
    ("cls", "settings"),
    [(TidyShelf, {"compose": "shop"}), (Shelf, {"compose": "shop", "keep_data": True}), (Shelf, {"compose_files": ["/c.yaml"]})],
    ids=["removed", "kept on purpose", "in a copy"],
)
def test_other_data_is_not_mentioned(cls, settings):
    assert announce(cls({}), **settings) == list_lasting_data() == []


@pytest.mark.parametrize("capabilities", [["Set"], ["Set", "setup"]])
def test_a_client_program_leaves_its_names_and_what_it_has_set_up(tmp_path, capabilities):
    client = Path(tmp_path, "client")
    client.write_text(CLIENT.replace("CAPABILITIES", repr(capabilities)))
    client.chmod(0o755)
    says = describe_lasting_data(make_target(Plan("program", target_options={"client": str(client), "port": 1})), f"{RUN}-")
    assert f"{RUN}-" in says and ("`setup`" in says) == ("setup" in capabilities)


@pytest.mark.costly
def test_the_results_list_what_an_application_has_left(tmp_path):
    results, _ = run_drill(tmp_path, during_failover, compose="shop")
    (left,) = results.left_behind
    assert f"{RUN}-" in left and [each.run_id for each in list_lasting_data()] == [RUN]


@pytest.mark.parametrize(("cls", "stays"), [(Shelf, True), (TidyShelf, False)])
def test_look_and_the_question_say_whether_the_data_stays(cls, stays):
    system = SystemReport("shelf", "Shelf", [])
    system.set_writes(cls({}), Survey())
    for (line,) in (system.describe_writes(), system.list_all_writes()):
        assert "RUN_ID-" in line and ("for you to remove" in line) == stays
