"""Which logins are found in a container, and in which order. `test_offered_logins_servers.py` has real servers choose among them."""

import json

import pytest

from splitbrain.harness.clusters.attached.facts import describe_settings
from splitbrain.harness.clusters.survey.connections import names_host
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.secrets.secret_search import find_secrets
from testkit.harness.described_containers import RABBITMQ, describe

REDIS, SENTINEL = "redis-server *:6379", "redis-sentinel *:26379 [sentinel]"
SECRET = {"/run/secrets/store": "juniper-2\n"}
APP = {"MYSQL_USER": "app", "MYSQL_PASSWORD": "a", "MYSQL_DATABASE": "shop"}


def detect(container):
    (system,) = detect_systems({"n1": container})
    return system.instances["n1"]


def list_logins(container):
    """Return each login as its values, joined by colons."""
    names = ("user", "sentinel_user", "password", "sentinel_password", "token", "database", "vhost")
    return [":".join(filter(None, map(login.options.get, names))) for login in detect(container).logins]


@pytest.mark.parametrize(
    ("text", "password"),
    [
        ("appendonly yes\nrequirepass pebble-7\n", "pebble-7"),
        ("requirepass old\r\nREQUIREPASS new\r\n  # requirepass foobared\r\n", "new"),
        ("requirepass a#b", "a#b"),
        (r'requirepass "two \"words\" \xc3\xa4"', 'two "words" ä'),
        (r"requirepass 'it\'s \n'", r"it's \n"),
        ("requirepass old\ninclude /etc/more.conf\n", "included"),
        ("include /etc/more.conf\nrequirepass later\n", "later"),
        ("include relative.conf\ninclude /missing.conf\ninclude\nrequirepass\n", "relative"),
        ("requirepass old\nuser default on >by-acl ~* +@all\n", "by-acl"),
        ("aclfile /etc/users.acl\n", "in-acl-file"),
        ("# a sample file is long\n" * 5000 + "requirepass at-the-end\n", "at-the-end"),
    ],
    ids=lambda value: value[:20],
)
def test_redis_password_is_read_as_redis_reads_its_file(text, password):
    files = {
        "/etc/redis.conf": text,
        "/etc/more.conf": "requirepass included\ninclude /etc/redis.conf\n",
        "/data/relative.conf": "requirepass relative",
        "/etc/users.acl": "user default on >in-acl-file ~* +@all\n",
    }
    assert detect(describe(REDIS, ["docker-entrypoint.sh", "redis-server", "/etc/redis.conf"], files)).options["password"] == password


@pytest.mark.parametrize(
    ("command", "password"),
    [
        (["docker-entrypoint.sh", "/etc/redis.conf"], "in-file"),
        (["redis-server", "/etc/redis.conf", "--requirepass", "flag"], "flag"),
        (["redis-server", "--include", "/etc/redis.conf"], "in-file"),
        (["redis-server", "--requirepass quartz-9", "--appendonly yes"], "quartz-9"),
        (["redis-server", '--requirepass "two words"'], "two words"),
        (["redis-server", "--requirepass", "--dashes"], "--dashes"),
        (["redis-server", "--requirepass", "$(cat /run/secrets/store)"], "$(cat /run/secrets/store)"),  # no shell
        (["sh", "-c", 'exec redis-server --requirepass "$(cat /run/secrets/store)"'], "juniper-2"),
        (["sh", "-c", "redis-server --requirepass $(cat $PW_PATH) --save ''"], "juniper-2"),
        (["bash", "-c", 'redis-server --requirepass "$(< "/run/secrets/store")"'], "juniper-2"),
        (["sh", "-c", "redis-server --requirepass `cat /run/secrets/store`"], "juniper-2"),
        (["sh", "-c", "redis-server --requirepass \"$(cat /run/secrets/store | tr -d '\\n')\""], "juniper-2"),
        (["sh", "-c", 'export PW="$(cat /run/secrets/store)"; exec redis-server --requirepass "$PW"'], "juniper-2"),
        (["sh", "-c", 'redis-server --requirepass "$(cat odd)"'], 'it\'s $HOME; "x"'),
        (["sh", "-c", "# don't\nredis-server --requirepass 'pa$word'; echo done"], "pa$word"),
        (["sh", "-c", 'redis-server --requirepass "pa\\$word"'], "pa$word"),
        (["sh", "-c", "redis-server --requirepass plain; echo done"], "plain"),
        (["sh", "-c", "redis-server --requirepass ab#cd # --requirepass old"], "ab#cd"),
    ],
)
def test_redis_password_is_read_from_its_command(command, password):
    files = {**SECRET, "/etc/redis.conf": "requirepass in-file", "/data/odd": 'it\'s $HOME; "x"\n'}
    assert detect(describe(REDIS, command, files, PW_PATH="/run/secrets/store")).options["password"] == password


def test_an_unreadable_file_gives_no_password():
    assert list_logins(describe(REDIS, ["sh", "-c", 'redis-server --requirepass "$(cat /missing)"'])) == []


def test_redis_offers_acl_users_and_loose_secrets_after_its_default_user():
    acl = "user reader on >r ~* +@read\nuser gone off >g +@all\nuser hashed on #abc +@all\nuser app on >a ~* +@all\n"
    command = ["redis-server", "/redis.conf"]
    assert list_logins(describe(REDIS, command, {"/redis.conf": acl})) == ["", "app:a", "reader:r"]
    assert list_logins(describe(REDIS, command, {"/redis.conf": acl + "user default off"})) == ["app:a", "reader:r"]
    secrets = {"/run/secrets/licence": "l", "/run/secrets/key": "two\nlines", "/run/secrets/redis_password": "p"}
    assert list_logins(describe(REDIS, ["/start.sh"], secrets)) == ["", "p"]


def test_a_server_and_its_sentinel_each_have_their_own_file():
    files = {"/r.conf": "requirepass server", "/s.conf": "sentinel monitor m db 6379 2\nsentinel auth-pass m server\nrequirepass watch"}
    container = describe(REDIS, ["sh", "-c", "redis-sentinel /s.conf & exec redis-server /r.conf"], files)
    both = Container(name="db", command=container.command, processes=(*container.processes, tuple(SENTINEL.split())), files=container.files)
    assert detect(both).options == {"password": "server", "sentinel_password": "watch"}


def test_a_link_in_a_comment_names_no_peer():
    container = describe(REDIS, ["redis-server", "/r.conf"], {"/r.conf": "# https://redis.io/topics/acl\nrequirepass p\n"})
    assert list_logins(container) == ["p"] and not names_host(container, Container(name="redis"))


@pytest.mark.parametrize(
    ("text", "logins"),
    [
        ('authorization {\n  user: app\n  password: "p \\"w\\"" # why\n}', ['app:p "w"', ""]),
        ("authorization: { token = s3cr3t }\ncluster { authorization { user: route, password: r } }", ["s3cr3t", ""]),
        ("PW: inner\nAUTHORIZATION {users = [{user: a, pass: $PW}, {user: b, password: $FROM_ENV}]}", ["a:inner", "b:outer", ""]),
        ("authorization {users [{user: low, password: l, permissions: {publish: x}}\n{user: a, password: b}]}", ["a:b", "low:l", ""]),
        ("include ./more/auth.conf // accounts", ["included:i", ""]),
        ("accounts { $SYS { users: [{user: sys, password: s}] } }", []),
        ("accounts {A {users [{user: a, password: 1}]}, B {jetstream: enabled, users [{user: b, password: 2}]}}", ["b:2", "a:1", ""]),
        ("no_auth_user: a\nauthorization {users [{user: a, password: b}]}", ["", "a:b"]),
        ('authorization {user: app, password: "$2a$11$abcdefghijklmnopqrstuv"}', []),
        (json.dumps({"authorization": {"user": "app", "password": "json"}}, indent=1), ["app:json", ""]),
        *((broken, []) for broken in ("authorization {", "}", "a: [" * 3000, "include nats.conf", "authorization: [1]\naccounts: x")),
    ],
    ids=lambda value: str(value)[:20],
)
def test_nats_logins_are_read_from_its_file(text, logins):
    files = {"/etc/nats.conf": text, "/etc/more/auth.conf": "authorization {user: included; password: i}"}
    assert list_logins(describe("nats-server -c /etc/nats.conf", files=files, FROM_ENV="outer")) == logins


def test_rabbitmq_logins_are_read_from_its_files():
    main = "/etc/rabbitmq/rabbitmq.conf"
    files = {main: "# default_user = x\ndefault_user = app # ours\ndefault_pass = 'a#b'\ndefault_vhost = shop\n"}
    assert list_logins(describe(RABBITMQ, files=files)) == ["app:a#b:shop", ""]
    assert list_logins(describe(RABBITMQ, files=files, RABBITMQ_DEFAULT_PASS="new")) == ["app:new:shop", "app:a#b:shop"]
    added = {**files, "/etc/rabbitmq/conf.d/20-login.conf": "default_pass = $(PW)"}
    assert list_logins(describe(RABBITMQ, files=added, PW="filled"))[0] == "app:filled:shop"
    users = [{"name": "hashed", "password_hash": "x"}, {"name": "app", "password": "d"}]
    definitions = json.dumps({"users": users, "permissions": [{"user": each["name"], "vhost": "shop"} for each in users]})
    for text, logins in ((definitions, ["app:d:shop", ""]), ("[1]", []), ("{", [])):
        files = {"/my.conf": "load_definitions = /d.json", "/d.json": text}
        assert list_logins(describe(RABBITMQ, files=files, RABBITMQ_CONFIG_FILE="/my")) == logins


@pytest.mark.parametrize(("process", "variable"), [("postgres", "POSTGRES_PASSWORD"), ("mysqld", "MYSQL_ROOT_PASSWORD")])
def test_a_file_replaces_a_variable_that_is_empty(process, variable):
    files = {"/pw": "juniper-2\n"}
    assert detect(describe(process, files=files, **{variable: "", f"{variable}_FILE": "/pw"})).options["password"] == "juniper-2"
    assert detect(describe(process, files=files, **{variable: "set", f"{variable}_FILE": "/pw"})).options["password"] == "set"


@pytest.mark.parametrize(
    ("image", "env", "logins"),
    [
        ("mysql/mysql-server", {**APP, "MYSQL_ROOT_PASSWORD": "r"}, ["root:r", "app:a:shop"]),
        ("mysql", {**APP, "MYSQL_ROOT_PASSWORD": "r", "MYSQL_ROOT_HOST": "10.1.2.3"}, ["root:r", "app:a:shop"]),
        ("mysql", {**APP, "MYSQL_ROOT_PASSWORD": "r", "MYSQL_ROOT_HOST": "localhost"}, ["app:a:shop", "root:r"]),
        ("mysql/mysql-server", {"MYSQL_ROOT_PASSWORD": "/pw"}, ["root:in-file", "root:/pw"]),
        ("mysql", {"MYSQL_ROOT_PASSWORD": "/pw"}, ["root:/pw", "root:in-file"]),
        ("bitnami/mariadb", {"MARIADB_ROOT_USER": "boss", "MARIADB_ROOT_PASSWORD": "r"}, ["boss:r", "root:r"]),
        ("mariadb", {"MARIADB_USER": "app", "MYSQL_PASSWORD": "a"}, ["app:a"]),
        ("mariadb", APP, ["app:a:shop"]),  # root's empty password would be a guess
    ],
)
def test_mysql_offers_root_and_the_application_user(image, env, logins):
    assert list_logins(describe("mysqld", files={"/pw": "in-file\n"}, image=image, **env)) == logins


@pytest.mark.parametrize(
    ("process", "env", "logins"),
    [
        ("postgres", {"POSTGRES_PASSWORD": "p", "PGUSER": "repl", "PGPASSWORD": "r"}, ["repl:p", "p", "repl:r"]),
        ("postgres", {"POSTGRESQL_USERNAME": "app", "POSTGRESQL_PASSWORD": "a", "POSTGRESQL_POSTGRES_PASSWORD": "p"}, ["app:a", "p"]),
        ("postgres", {}, []),
        ("mongod", {"MONGO_INITDB_ROOT_USERNAME": "root", "MONGO_INITDB_ROOT_PASSWORD": "r"}, ["root:r", ""]),
        ("mongod", {}, []),
        ("etcd", {"ETCD_ROOT_PASSWORD": "r"}, ["root:r", ""]),
        ("consul agent", {"CONSUL_HTTP_TOKEN": "weak", "CONSUL_LOCAL_CONFIG": '{"initial_management": "strong"}'}, ["strong", "weak"]),
        (
            "java org.opensearch.bootstrap.OpenSearch",
            {"OPENSEARCH_INITIAL_ADMIN_PASSWORD": "one", "OPENSEARCH_PASSWORD": "two"},
            ["admin:one", "admin:two"],
        ),
    ],
)
def test_other_systems_offer_each_login_in_their_variables(process, env, logins):
    assert list_logins(describe(process, **env)) == logins


@pytest.mark.parametrize(
    ("process", "env", "login"),
    [
        ("postgres", {"POSTGRES_USERNAME": "app", "POSTGRES_PASSWORD": "a", "POSTGRES_DATABASE": "shop"}, ("app", "a", "shop")),
        ("postgres", {"POSTGRES_USER": "x", "POSTGRESQL_USERNAME": "app", "POSTGRESQL_PASSWORD": "a"}, ("app", "a", "")),
        ("postgres", {"POSTGRESQL_PASSWORD": "old", "POSTGRESQL_PASSWORD_FILE": "/pw"}, ("", "in-file", "")),
        (RABBITMQ, {}, ("user", "bitnami", "")),
        (RABBITMQ, {"RABBITMQ_DEFAULT_PASS": "x", "RABBITMQ_PASSWORD": "a"}, ("user", "a", "")),
        ("mongod", {"MONGODB_PRIMARY_ROOT_PASSWORD": "r"}, ("root", "r", "")),
        (
            "mongod",
            {"MONGODB_EXTRA_USERNAMES": "app;other", "MONGODB_EXTRA_PASSWORDS": "a;1,b", "MONGODB_EXTRA_DATABASES": "shop,stock"},
            ("app", "a;1", "shop"),
        ),
    ],
)
def test_the_first_login_is_the_one_that_bitnamis_scripts_create(process, env, login):
    options = detect(describe(process, files={"/pw": "in-file\n"}, BITNAMI_APP_NAME="any", **env)).options
    assert tuple(options.get(name, "") for name in ("user", "password", "database")) == login


def test_other_images_ignore_bitnamis_names_and_defaults():
    assert list_logins(describe("postgres", POSTGRES_USERNAME="app", POSTGRES_PASSWORD="a")) == ["a"]
    assert list_logins(describe(RABBITMQ)) == []


def test_an_account_gets_two_passwords_however_it_is_named_and_a_container_six_logins():
    env = {"POSTGRES_PASSWORD": "1", "PGUSER": "postgres", "PGPASSWORD": "2", "POSTGRESQL_ADMIN_PASSWORD": "3"}
    assert len(list_logins(describe("postgres", files=SECRET, **env))) == 2
    acl = "".join(f"user u{number} on >p{number} +@all\n" for number in range(50))
    assert len(list_logins(describe(REDIS, ["redis-server", "/r.conf"], {"/r.conf": acl}))) == 6


def test_a_secret_is_not_tried_again_with_its_line_ending():
    container = describe("postgres", files={"/run/secrets/pw": "juniper-2\r\n"}, POSTGRES_PASSWORD_FILE="/run/secrets/pw")
    assert list_logins(container) == ["juniper-2"]


def test_a_secret_that_holds_a_name_is_no_password():
    assert list_logins(describe("mysqld", files={"/run/secrets/db_name": "orders"}, **APP)) == ["app:a:shop"]


def test_a_mounted_secret_is_masked_although_it_is_no_login():
    assert "juniper-2" in find_secrets(describe_settings(describe("gunicorn", files=SECRET)))
