"""Scripts as people write them for their own projects: which are refused for a copy, and which passwords are kept out of its runs."""

from pathlib import Path

import pytest

from splitbrain.harness.clusters.docker.copies.isolation.images import name_default_images, retag_builds
from splitbrain.harness.clusters.docker.copies.isolation.user_commands import Original, refuse_commands_on_original
from splitbrain.harness.clusters.docker.copies.project.passwords import register_file_secrets
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.secrets.masking import mask_command
from splitbrain.harness.run.preparation.copies import list_local_commands
from splitbrain.harness.store.plan import Plan

FILES = {
    ".env": "COMPOSE_PROJECT_NAME=shop",
    "compose.yaml": "test: mongosh localhost:27017",
    "init.js": 'rs.initiate({members: [{host: "localhost:27017"}]})',
    "scripts/inner.sh": "docker exec mongo1 true",
    "scripts/outer.sh": '"$(dirname "$0")"/inner.sh',
}


@pytest.fixture
def check(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("scripts").mkdir()
    for name, text in FILES.items():
        Path(name).write_text(text)
    original = Original("shop", ["mongo1"], [f"{tmp_path}/compose.yaml"], ["27017"], [f"{tmp_path}/master/data", str(tmp_path)])

    def check_script(text):
        Path("form.sh").write_text(f"{text}\n")
        refuse_commands_on_original(["./form.sh"], original)

    return check_script


@pytest.mark.parametrize(
    "script",
    [
        "sudo docker compose down -v",
        "sudo docker-compose restart db",
        ". ./.env; docker compose down -v",
        "rm -rf ./master/data/*",
        "sudo rm -rf master",
        'rm -rf "$PWD"/*/data',
        "cd scripts && ./inner.sh",
        "scripts/outer.sh",
        "docker compose -f production.yml down -v",
        "PGPORT=27017 psql",
        "mysql -h127.0.0.1 -P27017",
        'echo "$(mongosh localhost:27017)"',
        "echo flush | mongosh --port 27017",
        "sh <<EOF\ndocker restart mongo1\nEOF",
        "log=$(rm -rf master)",
        "docker compose exec -T mongo1 sh <<EOF|cat\ntrue\nEOF\ndocker restart mongo1\ncat <<EOF\n$HOME\nEOF",
        "docker compose exec -T mongo1 sh <<EOF>log\ntrue\nEOF\nrm -rf master\ncat <<EOF\n$HOME\nEOF",
        "docker compose exec -T mongo1 sh <<'EOF'\ntrue \\\nEOF\ndocker restart mongo1\ncat <<EOF\nnote\nEOF",
        "echo a\\\\\nmongosh --port 27017",
        "docker compose exec -T mongo1 sh <<EOF\necho $(docker exec mongo1 hostname)\nEOF",
        "docker compose exec -T mongo1 sh <<EOF\nEOF; true\ndocker restart mongo1",
        "docker compose restart db # don't wait\nmongosh --port 27017 # it's up",
        "import os\nmask = 1 << 3\nos.system('true; docker restart mongo1')",
        "const { execSync } = require('child_process'); // don't\nexecSync(`mongosh --port 27017`);",
    ],
)
def test_a_script_that_would_reach_the_original_is_refused(check, script):
    with pytest.raises(UsageError):
        check(script)


@pytest.mark.parametrize(
    "script",
    [
        'echo "Ready at localhost:27017"',
        "cat init.js | docker compose exec -T mongo1 mongosh",
        f"docker compose exec -T mongo1 mongosh <<'EOF'\n{FILES['init.js']}\nEOF",
        "docker compose exec -T mongo1 rm -rf master/data",
        "os.system('docker compose exec -T mongo1 sh <<EOF\nmongosh --port 27017\nEOF\n')",
        "sh <<EOF\ndocker compose exec -T mongo1 sh -c 'true; mongosh --port 27017'\nEOF",
        'docker compose -f "$COMPOSE_FILE" -f upgrade.yml up -d',
        "sudo -E docker compose restart db",
        'rm -f master/notes.txt "$TEMPORARY"/*',
        "test -f compose.yaml || ./form.sh",
    ],
)
def test_a_script_that_stays_in_the_copy_is_allowed(check, script):
    check(script)


def test_the_commands_of_episodes_and_of_their_replacement_are_checked(tmp_path):
    for name in "ab":
        (tmp_path / f"{name}.toml").write_text(f'[[line]]\nfault = "command"\nwhere = "beside"\nrun = "{name}"')
    (tmp_path / "s.toml").write_text('otherwise = "a.toml"\nepisode = [{schedule = "b.toml"}, {schedule = "mix"}, 1]')
    assert list_local_commands(str(tmp_path / "s.toml")) == ["a", "b"]


@pytest.mark.parametrize(
    ("service", "command"),
    [
        ({"environment": {"MYSQL_ROOT_PASSWORD": "sesame"}}, "mysql -psesame"),
        ({"command": ["redis-server", "--requirepass", "sesame"]}, "redis-cli -a sesame ping"),
        ({}, "PGPASSWORD=sesame psql"),
        ({}, """mysql -e "create user copier identified by 'sesame'" """),
    ],
)
def test_the_passwords_of_a_set_up_command_are_masked(service, command):
    register_file_secrets({"services": {"db": service}}, CopySource(("/shop/compose.yaml",), set_up=command))
    plan = Plan("", set_up=command)
    assert "sesame" not in str(plan.compose_options)


def test_a_command_that_only_refers_to_passwords_can_be_replayed():
    command = 'PGPASSWORD=$(cat /run/secrets/db) psql; mysql --password="$WORD"'
    register_file_secrets(
        {"services": {"db": {"environment": {"POSTGRES_PASSWORD_FILE": "/run/secrets/db"}}}},
        CopySource(("/shop/compose.yaml",), set_up=command),
    )
    assert mask_command(command) == command


def test_a_service_that_uses_the_default_tag_of_a_build_gets_the_new_image():
    services = {"db": {"build": {"context": "/x"}}, "replica": {"image": "shop-db"}}
    name_default_images(services, "shop")
    assert list(retag_builds(services)) == [services["replica"]["image"]]
