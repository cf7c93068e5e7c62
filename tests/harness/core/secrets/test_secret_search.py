"""Which of a project's settings are masked, and that masking them changes nothing that a verdict rests on."""

import html
import json
import shlex
from urllib.parse import quote

import pytest

from splitbrain.harness.clusters.docker.copies.project.passwords import register_file_secrets
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.secrets.masking import has_secret, mask, mask_command, mask_data, mask_output, mask_value, register_secrets
from splitbrain.harness.core.secrets.secret_search import Settings, find_secrets, register_settings
from splitbrain.harness.store.files import mask_files

SOURCE = CopySource(("/shop/compose.yaml",))
WORD = "Made1Up"
NAMES = """DB_PASSWORD PGPASSWORD MYSQL_PWD RABBITMQ_DEFAULT_PASS REDISCLI_AUTH SECRET_KEY_BASE Jwt__SigningKey apiKey AWS_SECRET_ACCESS_KEY
RABBITMQ_ERLANG_COOKIE spring.datasource.password PGPASSWORD_SUPERUSER VAULT_TOKEN DB_PW SECRETKEY VAULT_DEV_ROOT_TOKEN_ID
CONSUL_GOSSIP_KEY AIRFLOW__CORE__FERNET_KEY RELEASE_COOKIE"""
STATEMENTS = [
    "postgres://app:{}@db/shop",
    "jdbc:mysql://db/x?password={}&ssl=1",
    "Host=db;Username=app;Password={};Pooling=true",
    "Server=db; Pwd={}",
    "host=db password={} user=app",
    "cache:6379,password={},ssl=false",
    "server --password={}",
    "java -Ddb.password={} -jar a.jar",
    "redis-server --requirepass '{}' --port 1",
    "redis-cli -h db -a {} ping",
    "mysqladmin ping -uroot -p{}",
    "port 1\nsentinel auth-pass main {}\n",
    "user app on >{} ~* +@all",
    "superuser:\n  username: app\n  password: {} # change it\n",
    '{{"user":"app","password":"{}"}}',
    "curl -ku 'admin:{}' localhost",
    "etcdctl --user=root:{} get a",
    'curl -H "Authorization: Bearer {}" localhost',
    "rabbitmqctl add_user app {}",
    "mc alias set local http://minio:9000 app {}",
    "sqlcmd -S db -U sa -P {}",
    "cqlsh -u app -p {}",
    "mysql -u root \\\n  -p{}",
    "<password>{}</password>",
    "db:5432:*:app:{}",
    "users = [{{user: app, password: {}}}]",
    "users:\n  - password: {}",
    "sentinel sentinel-pass {}",
    "primaryauth {}",
    "wsrep_sst_auth=root:{}",
    "user default on sanitize-payload >{} ~*",
    "export PGPASSWORD=${{GIVEN:-{}}}",
    "SET PASSWORD FOR app = PASSWORD('{}')",
    "CREATE ROLE app PASSWORD '{}';",
]


@pytest.mark.parametrize("name", NAMES.split())
def test_a_variable_is_known_by_its_name(name):
    assert find_secrets(Settings(variables={name: WORD})) == {WORD}
    assert find_secrets(Settings(variables={f"{name}_FILE": "/x"}, files={"/x": f"{WORD}\n"})) == {WORD}


@pytest.mark.parametrize("statement", STATEMENTS)
def test_a_password_is_found_wherever_it_is_stated(statement):
    text = statement.format(WORD)
    for settings in (Settings(variables={"X": text}), Settings(commands=[["sh", "-c", text]]), Settings(files={"/a.conf": text})):
        assert WORD in find_secrets(settings)
    assert has_secret(text)


@pytest.mark.parametrize("statement", STATEMENTS)
def test_a_reference_to_a_password_is_no_secret(statement):
    text = statement.format("${WORD}")
    assert not has_secret(text)
    assert mask_output(text) == mask_command(text) == text


@pytest.mark.parametrize(
    "setting",
    [
        "ALLOW_EMPTY_PASSWORD=true",
        "MYSQL_RANDOM_ROOT_PASSWORD=yes",
        "TOKEN_TTL=3600",
        "ACCESS_TOKEN_EXPIRE_MINUTES=1440",
        "PASSWORD_MIN_LENGTH=1000",
        "DB_PASSWORD_FILE=/keys/db",
        "ETCD_INITIAL_CLUSTER_TOKEN=etcd-cluster",
        "ETCD_AUTH_TOKEN=simple",
        "KAFKA_SSL_CLIENT_AUTH=requested",
        "TOKEN_BUCKET_RATE=1000",
        "MAX_OUTPUT_TOKENS=4096",
        "SECRET_MANAGER_REGION=us-east-1",
        "PASSWORD_HASHER=bcrypt",
        "ARGS=docker run --user 1000:1000 shop",
        "PWD=/shop",
        "CACHE_BYPASS=always",
        "TOKENIZER=standard",
        "ARGS=--auth --replSet rs00 --default-authentication-plugin=mysql_native_password --password-encryption scram",
    ],
)
def test_harmless_settings_stay(setting):
    name, _, value = setting.partition("=")
    assert not find_secrets(Settings(variables={name: value}, commands=[value.split()]))
    assert mask_output(setting) == setting


def test_a_password_may_begin_with_a_dollar():
    assert find_secrets(Settings(variables={"PASSWORD": "$ecret"}, commands=[["sh", "-c", "db --password $word"]])) == {"$ecret"}


@pytest.mark.parametrize(("name", "value"), [("PASSWORD", f'"{WORD}"'), ("ZOO_SERVER_PASSWORDS", f"Other2One,{WORD}")])
def test_a_password_is_found_in_quotes_and_in_a_list(name, value):
    assert WORD in find_secrets(Settings(variables={name: value}))


@pytest.mark.parametrize("path", ["/etc/clickhouse-server/users.xml", "/root/.pgpass", "/docker-entrypoint-initdb.d/users.js"])
def test_files_that_define_users_are_read(path):
    assert Settings().is_worth_reading(path)


@pytest.mark.parametrize("line", ["Authorization: Basic {}", '{{"authorization":"Bearer {}"}}', "{{ authorization: 'Basic {}' }}"])
def test_a_logged_authorization_header_is_masked(line):
    assert mask_output(line.format("YXBwOk1hZGUxVXA=")) == line.format("***")
    assert mask_output(line.format("authentication failed")) == line.format("authentication failed")


def escape_as_go(text):
    return json.dumps(text).replace("&", r"\u0026")


@pytest.mark.parametrize("form", [str, quote, json.dumps, escape_as_go, html.escape, shlex.quote, lambda x: json.dumps(json.dumps(x))])
def test_an_argument_is_masked_however_it_is_escaped(form):
    secret = "a\"Made&'Up /x"
    register_settings([Settings(commands=[["server", "--password", secret]])])
    assert mask_output(form(secret)).strip("\\\"'") == "***"


@pytest.mark.parametrize("line", ["sesame", "\x1b[31msesame\x1b[0m", "mysql -psesame", "auth:sesame", r'"a\nsesame"', "app%3Asesame%40db"])
def test_an_ordinary_word_is_masked_in_output(line):
    register_secrets(["sesame"])
    assert "sesame" not in mask_output(line)


@pytest.mark.parametrize("line", ["a;Password={};b", "a;Pwd={}", "a password={} b", '{{"password":"{}"}}', "{{ password: '{}' }}"])
def test_a_password_that_nobody_registered_is_masked_by_its_label(line):
    assert mask(line.format(WORD)) == line.format("***")
    assert json.loads(mask_output(json.dumps([line.format(WORD), "password=", "x"]))) == [line.format("***"), "password=", "x"]


@pytest.mark.parametrize("password", ["postgres", "password", "database", "fault", "shop", "orders-db1", "Keeper7"])
def test_names_and_the_words_of_servers_stay(password):
    register_secrets([password])  # as a target does that has detected it
    services = {"orders-db1": {"environment": {"POSTGRES_PASSWORD": password}}, "shop": {"environment": {"DB_USER": "Keeper7"}}}
    register_file_secrets({"services": services}, SOURCE)
    event = {"sb-1_orders-db1_1": "shop: postgres: password authentication failed for Keeper7; the database system; Segmentation fault"}
    assert mask_data(event) == event
    assert mask(f"with password={password}") == "with password=***"


def test_a_number_as_a_password_changes_neither_values_nor_json(tmp_path):
    register_secrets(["1234"])
    assert mask_value([1234, "1234", "1233 1234"]) == [1234, "1234", "1233 1234"]
    (tmp_path / "a.json").write_text(json.dumps({"index": 1234, "says": "1234 was refused"}))
    mask_files(tmp_path)
    assert json.loads((tmp_path / "a.json").read_text()) == {"index": 1234, "says": "*** was refused"}


def test_the_secrets_of_a_compose_file_are_read(tmp_path):
    (tmp_path / "a").write_text("Made1Up\n")
    secrets = {"a": {"file": str(tmp_path / "a")}, "db_user": {"content": "Keeper7"}, "gone": {"file": str(tmp_path / "gone")}}
    service = {"secrets": [{"source": name} for name in secrets], "build": {"args": {"NPM_TOKEN": "Made$$2Up"}}}
    register_file_secrets({"services": {"db": service}, "secrets": secrets}, SOURCE)
    assert mask("Made1Up Made$2Up Keeper7") == "*** *** Keeper7"


def test_a_secret_that_begins_with_another_is_masked_whole():
    register_secrets([WORD, f"{WORD}AndMore"])
    assert mask_output(f"{WORD}AndMore") == "***"


def test_the_words_of_a_comment_are_no_secrets():
    assert not find_secrets(Settings(files={"/redis.conf": "# The requirepass option is off.\nport 1\n"}))


def test_each_line_of_a_private_key_is_masked():
    register_settings([Settings(files={"/run/secrets/tls": f"BEGIN PRIVATE KEY\n{WORD * 4}\nEND PRIVATE KEY\n"})])
    assert mask_output(WORD * 4) == "***"
