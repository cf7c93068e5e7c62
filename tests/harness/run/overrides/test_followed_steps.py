"""A shell follows the steps against an imitation of Docker and Compose, in which each container is a folder."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.targets.redis.fixes import NO_APPEND_ONLY_FILE
from testkit.harness.copies import write_compose
from tests.harness.run.overrides.made_up_parts import OFFICIAL, go_without_compose, install, make_part, write

# A container's files are in NAME/files, and NAME/running has those that its server found when it started. Only `up` hands on NAME/volume.
# `compose run` has left a further container of each service.
DOCKER = """
set -e
case $1 in
    ps) case $* in *volume=*) ls -d */is-new 2>/dev/null ;; *) ls -d one two ;; esac; exit ;;
    inspect) exit ;;
    volume) if [ "$2" = create ]; then touch unlocked; fi; test -e unlocked; exit ;;
esac
if [ "$1" = cp ]; then
    case $2 in
        -) exec tar -x -C "${3%%:*}/files${3#*:}" ;;
        *) test ! -e "${2%%:*}/running"; path=${2%%:*}/files${2#*:}; exec tar -c -C "$(dirname "$path")" "$(basename "$path")" ;;
    esac
fi
shift
while [ "$1" = -f ]; do shift 2; done
command=$1; shift
[ "$command" != config ] || { echo services:; exit; }
[ "$command" != exec ] || { echo "$*" | head -n 1 >> executed; exit; }
options=" "
while [ "${1#-}" != "$1" ]; do options="$options$1 "; shift; done
has() { case $options in *" $1 "*) ;; *) false ;; esac; }
for name in ${*:-one two}; do
    case $command in
        ps) if has -a || [ -e $name/running ]; then echo $name; echo $name-run-1; fi ;;
        stop) rm -f $name/running ;;
        rm) has -v || mv $name/volume dangling-$name; rm -r $name ;;
        up) test -e unlocked
            [ -e $name/is-new ] || { rm -rf $name/files $name/running; mkdir -p $name/files/data; touch $name/is-new; }
            has --no-start || [ -e $name/running ] || grep -rh . $name/files > $name/running || true ;;
    esac
done
"""
FOLDERS = {"one": "/data", "two": "/data/inner"}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    go_without_compose(monkeypatch)
    install(monkeypatch, "docker", DOCKER)
    write_compose(Path(), {name: {} for name in FOLDERS})
    for name, folder in FOLDERS.items():
        Path(f"{name}/files{folder}").mkdir(parents=True)
        Path(f"{name}/files{folder}/table").write_text(f"rows of {name}\n")
        Path(name, "running").touch()
        Path(name, "volume").touch()


def follow(override):
    subprocess.run(["sh", "-c", override.steps_command], check=True, timeout=20)


@pytest.mark.costly
@pytest.mark.parametrize("folders", [FOLDERS, {"one": "/data", "two": "/data"}], ids=["nested", "equal"])
@pytest.mark.parametrize("has_new_volume", [False, True])
def test_each_server_starts_with_its_own_data_and_no_volume_is_lost(folders, has_new_volume):
    subject = {"event": "subject", "with_data": list(folders), "data_folders": {name: [folder] for name, folder in folders.items()}}
    copy = {"event": "copy", "id": "abc123", "added_volumes": {name: {folder: [folder]} for name, folder in folders.items()}}
    part = make_part(services=folders, events=[subject, copy])
    if has_new_volume:
        part.fixes.append(Fix("", "Mount one", nodes=["n1"], change=Change("volume", ("/data",))))
    follow(write(part))
    for name, folder in FOLDERS.items():
        assert Path(name, "running").read_text() == Path(f"{name}/files{folder}/table").read_text() == f"rows of {name}\n"
    assert Path("dangling-one" if has_new_volume else "one/volume").exists()
    assert Path("two/volume").exists()


@pytest.fixture
def moving():
    """An override whose steps move the data of both services into new volumes."""
    subject = {"event": "subject", "with_data": list(FOLDERS), "data_folders": {name: ["/data"] for name in FOLDERS}}
    return write(make_part(Change("volume", ("/data",)), services=FOLDERS, events=[subject]))


def assert_ends_before_the_stop(override):
    with pytest.raises(subprocess.CalledProcessError):
        follow(override)
    assert Path("one/running").exists()


def test_a_second_run_of_the_steps_leaves_the_project_serving(moving):
    follow(moving)
    assert_ends_before_the_stop(moving)


def test_nothing_is_stopped_if_a_container_to_be_saved_is_missing(moving):
    shutil.rmtree("two")
    assert_ends_before_the_stop(moving)


@pytest.mark.costly
def test_after_going_back_the_steps_do_not_overwrite_what_the_new_volume_has(moving):
    follow(moving)
    for name in FOLDERS:
        Path(f"{name}-data.tar").unlink()
        Path(name, "volume").touch()
    follow(moving)  # harmless while the containers have that volume
    for name in FOLDERS:
        Path(f"{name}-data.tar").unlink()
        Path(name, "is-new").unlink()
    assert_ends_before_the_stop(moving)


def test_every_redis_container_is_checked_and_told_to_write_its_file_with_the_callers_password():
    subject = {"event": "subject", "with_data": list(FOLDERS), "data_folders": {name: ["/data"] for name in FOLDERS}}
    follow(write(make_part(NO_APPEND_ONLY_FILE.change, OFFICIAL | {"mounts": {"/data": False}}, ["one", "two", "two"], events=[subject])))
    calls = [line.partition(" sh -c ")[0] for line in Path("executed").read_text().splitlines()]
    assert all("-e REDISCLI_AUTH" in call for call in calls)
    assert [re.sub(r"-T|-e \w+", "", call).split() for call in calls] == [["one"], ["two"], ["--index=2", "two"]] * 2
