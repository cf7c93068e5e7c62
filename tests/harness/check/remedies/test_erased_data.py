"""Which data `down` and `up` erase, by the original's file and image, and what the verdict advises."""

from pathlib import Path

import pytest
import yaml

from splitbrain.harness.check.remedies.volumes import add_volume_fixes, list_volume_fixes
from splitbrain.harness.clusters.docker.copies.disks.backings import add_borrowed, list_backings
from splitbrain.harness.core.decisions.erasure import read_erasure
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.projects import Backing, ProjectDown, ProjectStorage, ServiceStorage
from splitbrain.harness.core.events.subject import Subject
from splitbrain.harness.core.verdicts.verdict import AtEnd
from splitbrain.harness.store.results import Results
from testkit.harness.copies import write_compose
from tests.harness.run.overrides.made_up_parts import go_without_compose, is_locked, make_part, read_changed, write

NAMED, BIND, IMAGE = Backing.NAMED_VOLUME, Backing.BIND_MOUNT, Backing.IMAGE_VOLUME
DATA = "/var/lib/db/data"


def describe(mounts, **fields):
    data_mounts = [point for point, backing in mounts.items() if backing.is_lasting]
    return ServiceStorage(mounts, data_mounts, [DATA], **fields)


def take_down(**services):
    """Return the erasure and the events. The services whose names begin with "db" serve the clients."""
    roles = {f"n{number}": name for number, name in enumerate(services, 1)}
    serving = [node for node, name in roles.items() if name.startswith("db")]
    events = Events([Nodes(list(roles), roles, serving=serving), ProjectDown(ProjectStorage(services))])
    return read_erasure(Events(events)), events


def test_each_mount_is_backed_as_in_the_original():
    mounts = [
        {"type": "volume", "source": "named", "target": "/named/"},
        {"type": "volume", "source": "sb-bind0-data", "target": "/bound"},
        {"type": "volume", "source": "memory", "target": "/memory"},
        {"type": "volume", "target": "/anonymous"},
        {"type": "bind", "source": "/config", "target": "/config", "read_only": True},
    ]
    volumes = {"named": {}, "sb-bind0-data": {}, "memory": {"driver_opts": {"type": "tmpfs"}}}
    model = {"services": {"db": {"volumes": mounts, "tmpfs": "/run:size=1m"}}, "volumes": volumes}
    assert list_backings(model, "db", {"Volumes": {"/named": {}, "/named/data/": {}, "/config": {}}}) == {
        "/named": NAMED,
        "/named/data": IMAGE,
        "/bound": BIND,
        "/anonymous": Backing.ANONYMOUS_VOLUME,
        **dict.fromkeys(["/memory", "/run", "/dev/shm"], Backing.TMPFS),
    }


def test_a_borrowed_volume_replaces_that_of_the_image():
    model = {"services": {"db": {"volumes_from": ["files"]}, "files": {}}}
    assert add_borrowed(model, {"db": {DATA: IMAGE}, "files": {DATA: NAMED}}, "db") == {DATA: NAMED}


@pytest.mark.parametrize(
    ("mounts", "cause", "point"),
    [
        ({DATA: IMAGE}, f"it is in the image's anonymous volume at {DATA}", DATA),
        ({"/var/lib/db": NAMED, DATA: IMAGE}, "the volume at /var/lib/db is one folder too high", DATA),
        ({"/var/lib/db": IMAGE, "/var/lib/db/old": NAMED}, "and not in the volume at /var/lib/db/old", "/var/lib/db"),
        ({"/srv/data": BIND}, "it is in the container's own layer, and not in the bind mount at /srv/data", DATA),
    ],
)
def test_the_fix_says_where_the_data_is_and_where_the_volume_belongs(mounts, cause, point):
    erasure, events = take_down(db=describe(mounts))
    (fix,) = list_volume_fixes(erasure, events)
    assert erasure.is_total
    assert cause in fix.says
    assert (fix.change.settings, fix.change.obstacle) == ((point,), "")


@pytest.mark.parametrize("mounts", [{DATA: NAMED}, {"/var/lib/db": BIND}, {"/var/lib": IMAGE, "/var/lib/db": NAMED}])
def test_the_innermost_mount_keeps_the_data(mounts):
    erasure, events = take_down(db=describe(mounts))
    assert (erasure.has_hit_holders, list_volume_fixes(erasure, events)) == (False, [])


@pytest.mark.parametrize(
    "storage", [describe({DATA: IMAGE}, containers=2), describe({DATA: Backing.TMPFS}), describe({}, borrows_mounts=True)]
)
def test_no_override_is_written_where_a_volume_would_do_harm(storage):
    (fix,) = list_volume_fixes(*take_down(db=storage))
    assert fix.change.obstacle


@pytest.mark.parametrize(
    ("facts", "point", "is_written"),
    [
        ({}, DATA, True),
        ({"user": "app"}, DATA, False),
        ({"user": "app", "empty_points": ["/var/lib/db"]}, "/var/lib/db", True),
    ],
)
def test_no_advised_volume_hides_the_files_of_later_images(facts, point, is_written):
    (fix,) = list_volume_fixes(*take_down(db=describe({"/var/lib/db": Backing.LAYER}, **facts)))
    assert (fix.change.settings, not fix.change.obstacle) == ((point,), is_written)


@pytest.mark.parametrize(
    ("folders", "outcome"),
    [
        ({"db": f"{DATA}/rabbit@HOSTNAME"}, {"broken": ["lost-write"], "at_end": [AtEnd("messages", on_no_node=7)]}),
        ({}, {"broken": ["not-recovered"]}),
    ],
)
def test_a_new_host_name_explains_the_failure_although_the_volume_is_kept(folders, outcome):
    _, events = take_down(db=describe({DATA: NAMED}))
    events = Events([*events, Subject(named_by_host=["db"], host_named_folders=folders)])
    results = Results(schema=1, path="", valid=False, **outcome)
    add_volume_fixes(events, results)
    (fix,) = results.fixes
    assert "hostname:" in fix.action
    assert read_erasure(Events(events)).is_total is bool(folders)


def test_a_misplaced_volume_keeps_nothing():
    erasure, _ = take_down(db=describe({"/var/lib/db": NAMED, DATA: IMAGE}))
    assert erasure.is_total


def test_one_node_that_keeps_its_data_prevents_a_second_set_up():
    erasure, _ = take_down(db1=describe({DATA: NAMED}), db2=describe({DATA: IMAGE}))
    assert (erasure.has_hit_holders, erasure.is_total) == (True, False)


def test_the_override_gives_each_service_a_volume_of_its_own(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    go_without_compose(monkeypatch)
    write_compose(Path(), {"db1": {}, "db2": {}})
    (fix,) = list_volume_fixes(*take_down(db1=describe({DATA: IMAGE}), db2=describe({DATA: IMAGE})))
    write(make_part(fix.change, services=("db1", "db2")))
    text = Path("run/fix.yaml").read_text()
    override = yaml.safe_load(text)
    mounts = [mount.split(":") for name in override["services"] for mount in read_changed(name=name)["volumes"]]
    assert [target for _, target in mounts] == [DATA, DATA]
    assert [source for source, _ in mounts] == [key for key, volume in override["volumes"].items() if not volume]
    assert is_locked()
    assert "can still be rescued" in text


@pytest.mark.parametrize("file", ["compose.yaml", "included.yaml"])
def test_the_new_volume_is_never_one_that_the_project_has(tmp_path, monkeypatch, file):
    monkeypatch.chdir(tmp_path)
    go_without_compose(monkeypatch)
    documents = {"compose.yaml": {"include": ["included.yaml"], "services": {"db": {}}}, "included.yaml": {}}
    documents[file]["volumes"] = {"db-data-fix": {}}
    for name, document in documents.items():
        Path(name).write_text(yaml.safe_dump(document))
    (fix,) = list_volume_fixes(*take_down(db=ServiceStorage({"/data": IMAGE}, data_folders=["/data"])))
    assert write(make_part(fix.change)).unapplied == {}
    assert read_changed()["volumes"] == ["db-data-fix-2:/data"]


@pytest.mark.parametrize("mount", [f"{DATA}/", {"type": "volume", "target": f"{DATA}/"}])
def test_the_new_volume_replaces_an_anonymous_one_by_the_same_spelling(tmp_path, monkeypatch, mount):
    monkeypatch.chdir(tmp_path)
    go_without_compose(monkeypatch)
    write_compose(Path(), {"db": {"volumes": ["./conf:/conf", mount]}})
    (fix,) = list_volume_fixes(*take_down(db=describe({DATA: Backing.ANONYMOUS_VOLUME})))
    write(make_part(fix.change))
    (written,) = read_changed()["volumes"]
    assert written == f"db-var-lib-db-data-fix:{DATA}/"
