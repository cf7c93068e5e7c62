"""`heal RUN` and `heal --compose PROJECT` select only their own runs. Docker and the restore are replaced; nothing real is healed."""

import json
import re
import shlex
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from splitbrain.harness.apps.recording.state import healing, journal
from splitbrain.harness.cli.commands import heal_command, heal_scope
from splitbrain.harness.cli.main import main
from splitbrain.harness.clusters.attached import records
from splitbrain.harness.clusters.attached.lasting_data import record_lasting_data
from splitbrain.harness.clusters.docker.cleanup import leftovers
from splitbrain.harness.clusters.docker.cleanup.project_runs import ProjectRuns
from splitbrain.harness.clusters.kubernetes import maintenance
from splitbrain.harness.clusters.kubernetes.faults.agent_pod import RUN_LABEL
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.store.kinds import SWEEP_PREFIX
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.runs import create_run_folder

CONTAINERS = {"shop_db_1": "shop", "custom": "shop", "shop_eu_db_1": "shop_eu", "lone": ""}


@pytest.fixture
def touched(monkeypatch, tmp_path):
    """The runs whose Docker objects were removed, and those whose data was put back."""
    seen = SimpleNamespace(docker=[], data=[])

    def heal_docker(everyone, say, only):
        seen.docker += sorted(only)
        return 1, 0

    def heal_data(is_confirmed, say, run_ids):
        seen.data += sorted(run_ids)
        return len(run_ids), 0

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setattr(heal_command, "list_registered", lambda group: ["docker"])
    monkeypatch.setattr(leftovers, "heal_until_clean", heal_docker)
    monkeypatch.setattr(leftovers, "list_live_runs", lambda: ["run ffffff at unix:// (attached to lone)"])
    monkeypatch.setattr(healing, "heal_data", heal_data)
    monkeypatch.setattr(heal_scope, "read_project_runs", lambda: ProjectRuns(CONTAINERS))
    monkeypatch.setattr(heal_scope, "find_halting_runs", lambda containers: set())
    return seen


def leave_copy(run_id, *containers, **more):
    """Write a manifest in the first format, which had no projects, unless `more` adds them."""
    parts = [{"kind": "postgres", "container": containers[0]}]
    manifest = {"containers": dict.fromkeys(containers, "id"), "mounts": [], "parts": parts, "started": 0.0, **more}
    (journal.create_folder(journal.FOLDER, run_id) / journal.MANIFEST).write_text(json.dumps(manifest))


@pytest.mark.parametrize(("project", "own"), [("shop", ["aaaaaa", "bbbbbb"]), ("Shop_EU", ["cccccc"]), ("down", ["dddddd"]), ("typo", [])])
def test_a_project_is_told_by_labels_and_not_by_names(touched, project, own):
    leave_copy("aaaaaa", "shop_db_1")
    leave_copy("bbbbbb", "custom")
    leave_copy("cccccc", "shop_eu_db_1")
    leave_copy("dddddd", "shop_gone_1", projects=["down"])
    assert main(["heal", "--compose", project, "--all", "--yes"]) == 0
    assert touched.docker == touched.data == own


@pytest.mark.parametrize(("project", "containers"), [("shop", ["shop_db_1", "lone"]), ("down", ["down_db_1"])])
def test_a_run_that_may_reach_further_is_only_named(touched, capsys, project, containers):
    leave_copy("aaaaaa", *containers)
    assert main(["heal", "--compose", project, "--yes"]) == 1
    assert touched.docker == touched.data == [] and "`splitbrain heal aaaaaa`" in capsys.readouterr().out


@pytest.mark.parametrize("name", ["aaaaaa", "latest", "store/latest/", "{folder}", "{folder.name}"])
def test_a_run_is_named_by_its_id_or_folder(touched, name):
    leave_copy("aaaaaa", "shop_db_1")
    leave_copy("bbbbbb", "custom")
    folder = create_run_folder(Path("store"), Plan("redis"), "aaaaaa")
    assert main(["heal", name.format(folder=folder)]) == 0
    assert touched.docker == touched.data == ["aaaaaa"]


def test_a_sweep_stands_for_its_runs(touched):
    sweep = Path(f"{SWEEP_PREFIX}redis")
    for run_id in ("aaaaaa", "bbbbbb"):
        create_run_folder(sweep, Plan("redis"), run_id)
    assert main(["heal", str(sweep)]) == 0 and touched.docker == ["aaaaaa", "bbbbbb"]


def test_a_run_elsewhere_is_not_called_healed(touched, capsys):
    create_run_folder(Path("store"), Plan("redis", "ssh", ssh_hosts=["127.0.0.1"]), "aaaaaa")
    records.create_record("bbbbbb", ["redis://127.0.0.1:1"], ["127.0.0.1:1/0"]).close()
    assert main(["heal", "aaaaaa"]) == 1 and "splitbrain heal --ssh-hosts 127.0.0.1" in capsys.readouterr().out
    assert main(["heal", "bbbbbb"]) == 1 and "splitbrain heal redis://127.0.0.1:1" in capsys.readouterr().out


def test_a_missing_driver_is_named_first_and_faults_are_still_healed(touched, capsys, monkeypatch):
    leave_copy("aaaaaa", "shop_db_1")
    monkeypatch.setitem(sys.modules, "psycopg", None)
    assert main(["heal", "aaaaaa", "--yes"]) == 1
    assert "psycopg, which is not installed" in capsys.readouterr().out.splitlines()[0]
    assert (touched.docker, touched.data) == (["aaaaaa"], [])


def test_other_runs_in_a_namespace_keep_their_pods_lock_and_record(touched, monkeypatch):
    deleted = []
    pods = [{"metadata": {"name": run_id, "labels": {RUN_LABEL: run_id}}, "spec": {}} for run_id in ("aaaaaa", "bbbbbb")]
    kubectl = SimpleNamespace(
        namespace="shop", read_json=lambda *_, **__: {"items": pods}, run=lambda *words, **_: deleted.append(words[2])
    )
    lock = SimpleNamespace(read=lambda: {"data": {"run": "bbbbbb"}}, delete=lambda: deleted.append("lock"))
    monkeypatch.setattr(maintenance, "connect", lambda attach: kubectl)
    monkeypatch.setattr(maintenance, "NamespaceLock", lambda *_: lock)
    attach = msgspec.to_builtins(Attach(context="dev", namespace="shop"))
    for run_id in ("aaaaaa", "bbbbbb"):
        records.create_record(run_id, [], [], maintenance.RECORDS_FOLDER, attach=attach, wrote={}).close()
    assert maintenance.heal_recorded_runs(True, print, "aaaaaa") == (1, 0) and deleted == ["aaaaaa"]
    assert [record.run_id for record in records.list_records(maintenance.RECORDS_FOLDER)] == ["bbbbbb"]


@pytest.mark.parametrize(
    ("attach", "place", "arguments", "is_named"),
    [
        (Attach("shop"), "shop_db_1", ["aaaaaa"], True),
        (Attach("shop"), "shop_db_1", ["bbbbbb"], False),
        (Attach("Shop"), "shop_db_1", ["--compose", "project:shop"], True),
        (Attach("shop"), "shop_db_1", ["--compose", "project:shop_eu"], False),
        (Attach("down"), "down_db_1", ["--compose", "project:down"], True),  # its volume may have the data
        (Attach(containers=("custom",)), "custom", ["--compose", "project:shop"], True),
        (Attach(namespace="shop"), "custom", ["--compose", "project:shop"], False),
    ],
)
def test_data_that_only_the_user_can_remove_is_named_until_it_is_forgotten(touched, capsys, attach, place, arguments, is_named):
    record_lasting_data("aaaaaa", "program", "keys that begin with aaaaaa-", [place], attach)
    assert main(["heal", *arguments]) == is_named
    printed = capsys.readouterr().out
    assert ("keys that begin with aaaaaa-" in printed, "nothing is left" in printed) == (is_named, not is_named)
    if is_named:
        subprocess.run(shlex.split(re.search(r": (rm .*)", printed)[1]), check=True)
        assert main(["heal", *arguments]) == 0
