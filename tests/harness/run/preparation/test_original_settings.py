"""A copy gets the settings that its original keeps with the data, but nothing that ties it to the original. What it lacks is a doubt."""

import json
from types import SimpleNamespace

import pytest

from splitbrain.harness.check.rules.catalog import RULES
from splitbrain.harness.check.rules.missing_settings import doubt_missing_settings
from splitbrain.harness.clusters.docker.attached.origin import emit_origin
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.copies.settings import settings_files
from splitbrain.harness.clusters.docker.copies.settings.settings_search import MAX_FILE_BYTES, search_mount
from splitbrain.harness.clusters.docker.engine.labels import ONEOFF, PROJECT, SERVICE
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.projects import MissingSettings
from splitbrain.harness.core.protocols.copies import Copy, CopySource, SettingsFolder
from splitbrain.harness.core.protocols.original_settings import LiveSetting
from splitbrain.harness.core.verdicts.fix_steps import STEPS_KEY
from splitbrain.harness.core.verdicts.rulings import decide
from splitbrain.harness.run.preparation.chosen_settings import ChosenSettings
from splitbrain.harness.run.preparation.live_settings import list_missing
from splitbrain.harness.run.preparation.stored_settings import explain_unreadable, find_differences, list_kinds
from splitbrain.targets.postgres.patroni_settings import build_patch

NOTHING_CHOSEN = ChosenSettings()
FRESH = {"postgresql.conf": "max_wal_size = 1GB\n", "postgresql.auto.conf": "# Do not edit\n", "pg_hba.conf": "host all all all md5\n"}
SENTINEL = "port 26379\nsentinel monitor main {host} 6379 {quorum}\nsentinel myid {host}\nsentinel known-replica main {host} 6380\n"


def compare(original, own, chosen=NOTHING_CHOSEN):
    return list(find_differences(list_kinds(), SettingsFolder("db", "/d", original), SettingsFolder("id", "/d", own), chosen))


def adopt(original, own, chosen=NOTHING_CHOSEN):
    """Return the copy's files afterwards. It must then lack nothing."""
    files = dict(own)
    for difference in compare(original, own, chosen):
        assert difference.is_writable()
        files |= {path.removeprefix("/d/"): text for path, text in difference.write(difference.names).items()}
    assert not compare(original, files, chosen)
    return files


def test_comments_spelling_and_the_servers_own_peers_are_no_difference():
    original = {
        "postgresql.conf": "#fsync = off\nMax_Wal_Size '1GB'  # raised\nssl = on\n",
        "postgresql.auto.conf": "primary_conninfo = 'host=172.18.0.2'\n",
        "pg_hba.conf": "# all\nhost\tall  all all md5\n",
    }
    assert not compare(original, FRESH)


def test_postgres_gets_each_file_and_its_includes_but_follows_its_own_primary():
    original = {
        "postgresql.conf": "fsync = on\ninclude_dir 'conf.d'\n",
        "conf.d/fast.conf": "fsync = off\n",
        "postgresql.auto.conf": "synchronous_commit = 'off'\nprimary_conninfo = 'host=original'\n",
        "pg_hba.conf": "host replication all all reject\n",
    }
    assert adopt(original, FRESH | {"postgresql.auto.conf": "primary_conninfo = 'host=copy'\n"}) | {"pg_hba.conf": ""} == {
        "postgresql.conf": "fsync = 'off'\n",
        "postgresql.auto.conf": "primary_conninfo = 'host=copy'\nsynchronous_commit = 'off'\n",
        "pg_hba.conf": "",
    }


def test_postgres_includes_what_the_original_includes_from_outside_its_folder():
    main = "max_wal_size = 1GB\nfsync = on\ninclude_dir '/etc/tuning'\ninclude '../fast.conf'\n"
    lines = adopt(FRESH | {"postgresql.conf": main}, FRESH)["postgresql.conf"].splitlines()
    assert lines[1:] == ["fsync = 'on'", "include_dir = '/etc/tuning'", "include = '../fast.conf'"]


@pytest.mark.parametrize(("method", "first"), [("md5", "host all all 10.0.0.0/8 md5"), ("trust", "host all all all trust")])
def test_the_originals_login_rules_come_first_unless_the_copy_has_no_password(method, first):
    own = f"host all all all {method}"
    text = adopt({"pg_hba.conf": "host all all 10.0.0.0/8 md5"}, {"pg_hba.conf": own})["pg_hba.conf"]
    rules = [line for line in text.splitlines() if not line.startswith("#")]
    assert (rules[0], rules[-1]) == (first, own)


def test_patronis_generated_file_is_left_to_its_dynamic_configuration():
    def describe_member(name, config):
        return {"postgresql.conf": f"cluster_name = {name}", "postgresql.base.conf": "", "patroni.dynamic.json": json.dumps(config)}

    original = describe_member("a", {"ttl": 30, "postgresql": {"parameters": {"auto_explain.log_analyze": "on"}}, "standby_cluster": {}})
    (difference,) = compare(original, describe_member("b", {"ttl": 30, "synchronous_mode": True}))
    patch = {"synchronous_mode": None, "postgresql": {"parameters": {"auto_explain.log_analyze": "on"}}}
    assert build_patch(original, difference.names) == patch


def test_mysql_gets_persisted_variables_but_keeps_its_identity():
    def persist(**values):
        return {"Version": 2, "mysql_dynamic_variables": {name: {"Value": value, "Metadata": {}} for name, value in values.items()}}

    original = {"auto.cnf": "", "mysqld-auto.cnf": json.dumps(persist(sync_binlog="0", server_id="7", super_read_only="ON"))}
    assert json.loads(adopt(original, {"auto.cnf": ""})["mysqld-auto.cnf"]) == persist(sync_binlog="0")
    with pytest.raises(ValueError, match="Expecting"):
        compare(original | {"mysqld-auto.cnf": "{"}, {"auto.cnf": ""})


def test_redis_gets_a_rewritten_file_but_keeps_its_login_and_role():
    original = {"redis.conf": 'appendonly no\nsave 60 1\nsave 5 9\nrequirepass "new"\nreplicaof 172.18.0.2 6379\n'}
    own = {"redis.conf": "appendonly yes\nrequirepass old\n"}
    assert adopt(original, own) == {"redis.conf": "requirepass old\nappendonly no\nsave 60 1\nsave 5 9\n"}


def test_a_line_of_another_programs_file_never_becomes_a_name():
    assert not compare({"redis-exporter.conf": "key=hunter2\n"}, {"redis-exporter.conf": ""})


@pytest.mark.parametrize(("text", "is_seed"), [("replicaof main 6379\n", True), ("replicaof 172.18.0.2 6379\n", False), (SENTINEL, False)])
def test_a_copy_starts_with_no_file_that_has_the_originals_addresses(text, is_seed):
    assert any(kind.can_start_with(text) for kind in list_kinds()) is is_seed


def test_a_sentinel_gets_its_settings_but_watches_the_copy():
    timing = "sentinel down-after-milliseconds main 900\n"
    original, own = SENTINEL.format(host="original", quorum=3) + timing, SENTINEL.format(host="copy", quorum=2)
    assert adopt({"sentinel.conf": original}, {"sentinel.conf": own}) == {"sentinel.conf": SENTINEL.format(host="copy", quorum=3) + timing}
    (other_primary,) = compare({"sentinel.conf": original.replace("main", "other")}, {"sentinel.conf": own})
    assert not other_primary.is_writable()


@pytest.mark.parametrize(
    ("set_up", "file", "names"),
    [
        ("", "# fsync", ["fsync", "jit"]),
        ("psql -c 'alter system set fsync = on'", "", []),
        ("./form-cluster", "", ["fsync"]),
        ("", f"{STEPS_KEY}: [set jit]", ["fsync"]),
    ],
)
def test_what_the_set_up_or_a_fix_sets_stays(tmp_path, set_up, file, names):
    (tmp_path / "compose.yaml").write_text(file)
    chosen = ChosenSettings.read(CopySource((str(tmp_path / "compose.yaml"),), set_up=set_up))
    differences = compare({"postgresql.auto.conf": "fsync = off"}, {"postgresql.auto.conf": "jit = off"}, chosen)
    assert [name for each in differences for name in each.names] == names


def test_the_search_reads_only_the_settings_of_a_data_folder(tmp_path):
    data = tmp_path / "mount/18/docker"
    (data / "base").mkdir(parents=True)
    for path in (data / "main.conf", data / "base/table", tmp_path / "outside"):
        path.write_bytes(b"caf\xe9")
    (data / "link.conf").symlink_to(tmp_path / "outside")
    (found,) = search_mount(str(tmp_path / "mount"), ["main.conf"], ["*.conf"])
    assert (found.folder, found.files, found.problem) == ("18/docker", {"main.conf": "caf\udce9"}, "")
    (data / "huge.conf").write_bytes(bytes(MAX_FILE_BYTES + 1))
    assert "huge.conf" in search_mount(str(tmp_path / "mount"), ["main.conf"], ["*.conf"])[0].problem


@pytest.mark.parametrize(("own", "matters"), [([], False), (["/other"], False), (["/d"], True), (["/d/18/docker"], True)])
def test_an_unreadable_volume_matters_only_if_such_a_server_keeps_settings_in_it(own, matters):
    folders = [SettingsFolder("id", path, FRESH) for path in own]
    assert explain_unreadable(SettingsFolder("db", "/d", problem="denied"), folders) == "denied" * matters


ANONYMOUS = "a" * 64
NAMED = [{"type": "volume", "source": "data", "target": "/d"}]


@pytest.mark.parametrize(
    ("declared", "project", "mounted", "driver", "expected"),
    [
        (NAMED, "", "", "local", "shop_data"),
        (NAMED, "shop", "older", "local", "shop_data"),
        (NAMED, "other", "other_data", "local", "other_data"),
        ([], "shop", ANONYMOUS, "local", ANONYMOUS),
        ([], "shop", "older", "local", None),
        (NAMED, "", "", "cloud", "unreadable"),
    ],
)
def test_the_volume_that_up_would_use_is_read(monkeypatch, declared, project, mounted, driver, expected):
    model = {"name": "shop", "services": {"db": {"volumes": declared}}, "volumes": {"data": {"name": "shop_data"}}}
    mounts = [{"Type": "volume", "Name": mounted, "Destination": "/d"}]
    container = {"Labels": {PROJECT: project, SERVICE: "db", ONEOFF: "False"}, "State": "exited", "Mounts": mounts}
    volumes = [{"Name": name, "Driver": driver} for name in ("shop_data", "other_data", "older", ANONYMOUS)]
    api = SimpleNamespace(volumes=lambda: {"Volumes": volumes}, containers=lambda **_: [container])
    monkeypatch.setattr(settings_files, "read_folders", lambda _, __, places, ___: [SettingsFolder("db", each.source) for each in places])
    blueprint = Blueprint("1", model, original_projects=("shop", "other"), data_services=["db"])
    folders = settings_files.read_original_folders(SimpleNamespace(api=api), model, blueprint, list_kinds())
    assert ["unreadable" if each.problem else each.path for each in folders] == list(filter(None, [expected]))


@pytest.mark.parametrize(
    ("own", "is_stored", "changed", "set_up", "is_missing"),
    [
        ("off", False, (), "", False),
        ("on", False, (), "", True),
        ("on", False, ("db",), "", False),
        (None, True, ("db",), "", True),
        ("on", True, (), "set fsync = on", False),
    ],
)
def test_a_live_setting_is_missing_unless_the_user_has_changed_it(own, is_stored, changed, set_up, is_missing):
    wanted = {"db": {"fsync of shop": LiveSetting("off", "set it in {service}", is_stored)}}
    present = {"db": {"fsync of shop": LiveSetting(own, "")} if own else {}}
    missing = list_missing(wanted, present, frozenset(changed), ChosenSettings(set_up))
    assert [each.hint for each in missing] == ["set it in db"] * is_missing


@pytest.mark.parametrize(("missing", "valid"), [((), True), ((MissingSettings("db", "it has fsync off", "add it"),), "unknown")])
def test_a_run_on_a_copy_that_lacks_settings_is_unknown(missing, valid):
    events = []
    attach = SimpleNamespace(copy=Copy("1", "sb-1", "compose.json", missing_settings=missing))
    emit_origin(None, SimpleNamespace(attach=attach, emit=events.append), "db")
    decision = decide(doubt_missing_settings(SimpleNamespace(events=Events(events))))
    assert doubt_missing_settings in RULES and decision.valid == valid
    assert [doubt.reason.hint for doubt in decision.doubts] == [each.hint for each in missing]
