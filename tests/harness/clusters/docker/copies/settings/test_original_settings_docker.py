"""Copies of real projects that have settings outside their files."""

import contextlib
import secrets
import subprocess

import pytest

from splitbrain.harness.clusters.docker.compose.compose_program import choose_program
from splitbrain.harness.run.preparation.copies import provide_copy
from splitbrain.harness.store.plan import Plan
from testkit.harness.copies import assert_nothing_remains, prepare_image, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason

pytestmark = [pytest.mark.docker, pytest.mark.slow]
DATA = "/var/lib/postgresql"
START_POSTGRES = f"""PATH=$$PATH:/usr/lib/postgresql/15/bin
[ -d {DATA}/db ] || {{ initdb -N -A trust {DATA}/db; echo 'host all all all trust' >>{DATA}/db/pg_hba.conf; }}
exec postgres -D {DATA}/db -h '*' -k /tmp"""
PSQL = "psql -h /tmp -Atqc"


@pytest.fixture
def folder(tmp_path):
    if why := docker_unavailable_reason():
        pytest.skip(why)
    folder = tmp_path / f"original{secrets.token_hex(3)}"
    folder.mkdir()
    with assert_nothing_remains():
        yield folder
        compose(folder / "compose.yaml", "down", "-v", "-t", "0")


def compose(file, *words, project=()):
    done = subprocess.run([*choose_program(), *project, "-f", str(file), *words], capture_output=True, text=True, check=True)
    return done.stdout.strip()


def run_in(file, script, project=()):
    return compose(file, "exec", "-T", "db", "sh", "-ec", script, project=project)


@contextlib.contextmanager
def start_copy(file, script="true"):
    """Yield the copy, and what a script prints in it."""
    with provide_copy(Plan("", "docker", compose_files=[str(file)], reuse_images=True, store=str(file.parent / "store"))) as plan:
        yield plan.copy, run_in(plan.copy.file, script, project=("-p", plan.copy.project))


def start_postgres(folder, script):
    service = {"image": prepare_image("postgres"), "user": "postgres", "command": ["sh", "-ec", START_POSTGRES], "stop_signal": "SIGINT"}
    file = write_compose(folder, {"db": service | {"volumes": [f"data:{DATA}"]}}, volumes={"data": {}})
    compose(file, "up", "-d")
    run_in(file, f"until pg_isready -qh /tmp; do sleep 0.2; done; {script}")
    return file


@pytest.mark.promise(name="original-only-read")
def test_a_running_postgres_gives_its_files_and_is_left_alone(folder):
    changes = ["alter system set fsync = off", "alter database postgres set synchronous_commit = off"]
    file = start_postgres(folder, "; ".join(f"{PSQL} '{change}'" for change in changes))
    describe_original = f"cat {DATA}/db/*.conf {DATA}/db/postmaster.pid; {PSQL} 'show fsync'"
    before = run_in(file, describe_original)
    with start_copy(file, f"{PSQL} 'show fsync'") as (copy, fsync):
        assert fsync == "off" and not copy.original_folders
        assert ["synchronous_commit" in each.says for each in copy.missing_settings] == [True]
    assert run_in(file, describe_original) == before


def test_a_copy_that_fails_with_a_stopped_originals_settings_runs_without_them_and_says_so(folder):
    file = start_postgres(folder, f"echo \"shared_preload_libraries = 'absent'\" >>{DATA}/db/postgresql.conf")
    compose(file, "down")
    with start_copy(file, f"{PSQL} 'select 1'") as (copy, answer):
        assert answer == "1"
        assert ["shared_preload_libraries" in each.says for each in copy.missing_settings] == [True]


def test_redis_starts_with_the_file_in_its_volume_and_lacks_only_what_was_not_rewritten(folder):
    service = {"image": prepare_image(), "command": ["redis-server", "/data/redis.conf"], "volumes": ["data:/data"]}
    file = write_compose(folder, {"db": service}, volumes={"data": {}})
    compose(file, "run", "--rm", "db", "sh", "-c", r"printf 'dir /data\nprotected-mode no\nappendfsync no\n' >/data/redis.conf")
    compose(file, "up", "-d")
    run_in(file, "until redis-cli config set slowlog-max-len 9 maxmemory-policy allkeys-lru; do sleep 0.2; done")
    with start_copy(file, "redis-cli config get appendfsync") as (copy, answer):
        assert answer.split() == ["appendfsync", "no"]
        assert ["maxmemory-policy" in each.says for each in copy.missing_settings] == [True]
