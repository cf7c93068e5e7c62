"""Real servers on loopback choose among the logins that their containers would offer."""

import subprocess

import pytest

from splitbrain.harness.clusters.survey.detection import adopt_instance_options, detect_instances
from splitbrain.harness.clusters.survey.logins import settle_logins
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.targets.redis import Redis
from testkit.harness.described_containers import RABBITMQ, LoopbackProject, describe, survey
from testkit.programs import require_program
from testkit.servers import PASSWORD, find_free_port, make_folder, run_mariadb, run_postgres, run_rabbitmq, run_redis, serve, write_file

pytestmark = pytest.mark.cluster


async def assert_usable(container):
    (report,) = await survey(container)
    assert report.answered and not report.wrong, report.wrong


async def test_redis_gets_the_user_who_may_work_if_its_file_has_changed_since_the_start():
    users = [["--user", "low", "on", ">low-pw", "+ping"], ["--user", "app", "on", ">app-pw", "~*", "+@all", "-flushall"]]
    with run_redis(*users[0], *users[1]) as port:
        text = "requirepass changed\nuser low on >low-pw +ping\nuser app on >app-pw ~* +@read +@write\n"
        await assert_usable(describe(f"redis-server *:{port}", ["redis-server", "/r.conf"], {"/r.conf": text}, port=port))


async def test_a_sentinel_chooses_its_own_password():
    with run_redis() as port, make_folder() as folder:
        own_port = find_free_port()
        config = write_file(
            folder, "s.conf", f"port {own_port}\nbind 127.0.0.1\nrequirepass watch\nsentinel monitor m 127.0.0.1 {port} 1\n"
        )
        with serve([require_program("redis-server"), config, "--sentinel"], folder, "+monitor"):
            server = describe(f"redis-server *:{port}", REDIS_PASSWORD=PASSWORD)
            sentinel = describe(f"redis-sentinel *:{own_port}", REDIS_SENTINEL_PASSWORD="unused", REDIS_PASSWORD="watch")
            project, target = LoopbackProject(server, sentinel), Redis(read_target_options(Redis, {}))
            instances = detect_instances(target, project.seen)
            adopt_instance_options(target, instances)
            await settle_logins(target, await project.site(instances, target.ports, target.opt))
    assert (target.opt["password"], target.opt["sentinel_password"]) == (PASSWORD, "watch")


async def test_postgres_gets_its_superuser_although_a_client_variable_names_another():
    with run_postgres() as port:
        await assert_usable(describe("postgres", port=port, POSTGRES_PASSWORD=PASSWORD, PGUSER="replicator"))


async def test_mariadb_gets_the_application_user_and_no_account_is_locked():
    with run_mariadb("--max-password-errors=3") as port:

        def execute(user, password, statements):
            client = [require_program("mariadb"), "--no-defaults", "-h127.0.0.1", f"-P{port}", f"-u{user}", f"-p{password}"]
            subprocess.run([*client, "-e", statements], check=True)

        execute("app", PASSWORD, "create user boss identified by 'changed'; create user locked identified by 'x' account lock")
        app = {"MARIADB_USER": "app", "MYSQL_PASSWORD": PASSWORD, "MARIADB_DATABASE": "shop"}
        old = {"MARIADB_ROOT_USER": "boss", "MARIADB_ROOT_PASSWORD": "old", "MYSQL_ROOT_PASSWORD": "older"}
        container = describe("mariadbd", port=port, **app, **old)
        for _ in range(3):
            await assert_usable(container)
        execute("boss", "changed", "select 1")
        await assert_usable(describe("mariadbd", port=port, **app, MARIADB_ROOT_USER="locked", MARIADB_ROOT_PASSWORD="x"))


async def test_nats_gets_the_user_whose_account_has_streams():
    with make_folder() as folder:
        port = find_free_port()
        accounts = r"""PW: "a \"b\" #c"
            accounts {
              $SYS { users = [{user: sys, password: sys-pw}] }
              SHOP { jetstream: enabled, users: [
                {user: reader, password: reader-pw, permissions: {publish: {deny: "$JS.API.STREAM.CREATE.>"}}}  // tried first
                {user: app, password: $PW, permissions: {publish: ">"}}
              ] }
            }"""
        main = f'listen: 127.0.0.1:{port}\njetstream {{ store_dir: "{folder}" }}\ninclude ./accounts.conf\n'
        files = {write_file(folder, "nats.conf", main): main, write_file(folder, "accounts.conf", accounts): accounts}
        with serve([require_program("nats-server"), "-c", f"{folder}/nats.conf"], folder, "Server is ready"):
            await assert_usable(describe(f"nats-server -c {folder}/nats.conf", files=files, port=port))


@pytest.mark.slow
async def test_rabbitmq_gets_the_login_in_its_file_if_a_variable_is_unused():
    text = "default_user = app\ndefault_pass = in-file # ours\ndefault_vhost = shop\n"
    with run_rabbitmq(text) as port:
        files = {"/etc/rabbitmq/rabbitmq.conf": text}
        await assert_usable(describe(RABBITMQ, files=files, port=port, RABBITMQ_NODE_PORT=str(port), RABBITMQ_PASSWORD="unused"))
