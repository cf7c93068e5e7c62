"""`run -- COMMAND` and `heal` on a real project, whose tests migrate, recreate containers, or kill the run."""

import shlex
import sys

import pytest

from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.wallet import start_wallet
from testkit.programs import needs_programs

pytestmark = [
    pytest.mark.docker,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
    needs_programs("curl"),
]
SPLITBRAIN = [sys.executable, "-P", "-m", "splitbrain"]
MIGRATE = """sql 'TRUNCATE customers; ALTER TABLE wallets ADD note text; CREATE TABLE plans (id int); INSERT INTO plans VALUES (1);
INSERT INTO schema_migrations VALUES (2)'"""


@pytest.fixture(scope="module", params=["postgres", "mariadb"])
def wallet(request, tmp_path_factory):
    with start_wallet(request.param, tmp_path_factory.mktemp("wallet")) as started:
        yield started


def record(wallet, script):
    options = ["--compose", wallet.name, "--yes", "--yes-outside", "--allow-faults=kill", "--no-html", "--time-limit", "2"]
    done = wallet.run(*SPLITBRAIN, "run", *options, "--", "sh", "-c", script)
    print(done.stderr, done.stdout)
    return done


def assert_as_before(wallet, before):
    """The data is back, the copy is gone, and the application's very next request works with that data."""
    assert (wallet.dump(), wallet.list_copies()) == (before, [])
    balance = int(wallet.call("sql", "SELECT balance FROM wallets"))
    wallet.call("topup")
    assert int(wallet.call("sql", "SELECT balance FROM wallets")) == balance + 5


def test_a_migration_is_undone_and_the_application_forgets_the_trials(wallet):
    before = wallet.dump()
    done = record(wallet, f"{MIGRATE}; topup")
    assert "killed and started again, and lose their memory: web\n" in done.stderr and "left behind" not in done.stdout
    assert_as_before(wallet, before)


def test_an_application_that_resets_its_database_when_it_starts(wallet):
    before = wallet.dump()
    record(wallet, f"docker exec {wallet.web} touch /tmp/reset")
    wallet.call("docker", "exec", wallet.web, "rm", "/tmp/reset")
    assert_as_before(wallet, before)


def test_the_data_comes_back_into_new_containers_and_volumes(wallet):
    before = wallet.dump()
    done = record(wallet, "topup; compose down -v -t 0; compose up -d; ready")
    assert "was unavailable" not in done.stdout + done.stderr
    assert_as_before(wallet, before)


def test_heal_after_a_kill_and_new_containers(wallet):
    before = wallet.dump()
    done = record(wallet, f"{MIGRATE}; topup; until grep -q 'had put back' store/latest/trials.json; do sleep 0.1; done; kill -9 $PPID")
    headline = done.stdout.strip().splitlines()[0]
    assert done.returncode == 2 and "your data was not put back" in headline and wallet.dump() != before
    wallet.call("sh", "-c", "compose up -d -t 0 --force-recreate; ready; topup")
    print(wallet.call(*SPLITBRAIN, *shlex.split(headline.split("`")[1])[1:], "--yes"))
    assert_as_before(wallet, before)
