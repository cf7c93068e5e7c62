"""Values from a private place are masked whatever they are called, and settings from there stay readable."""

import base64
import html
import json
import random
import uuid
from urllib.parse import quote, quote_plus

import pytest

from splitbrain.harness.core.secrets import masking
from splitbrain.harness.core.secrets.masking import mask_data, mask_output, mask_value, register_secrets
from splitbrain.harness.core.secrets.private_values import list_tokens
from splitbrain.harness.core.secrets.secret_search import Settings, register_settings
from splitbrain.harness.core.secrets.substring_index import SubstringIndex
from splitbrain.harness.core.secrets.written_secrets import has_written_secret

SECRETS = [
    "PAYMENTS=madeup-Pay-7Hq2Lx9Vt4",
    "ALERT_URL=https://hooks.chat.test/services/madeup-Hook-3Rw8Zk5Nd1",
    "NOTIFY_URL=https://push.chat.test/made-up-topic",
    "RECOVERY=made up horse battery",
    "LOGIN=Madeup2024",
    "LOGIN=madeup#24!",
    "LOGIN=qwhzkrmvtplx",
    "LOGIN=madeuphorsebatterystaple",
    "LICENCE=7HQ2L-X9VT4-3RW8Z",
    "LICENCE=MADE-UPAB-1234-5678",
    "ACCOUNT=4000123412341234",
    "ACCOUNT=4000-1234-1234-1234",
    "SESSION_SALT=blue-elephant",
    "DOOR_PIN=739104",
    "GREETING=grüße-7Hq2-ünd",
]
SETTINGS = """PORT=5432;DEBUG=true;LOG=WARNING;LOG=Information;STAGE=production;FSYNC=everysec;EVICT=allkeys-lru;COMMIT=remote_apply
ISOLATION=READ-COMMITTED;READS=secondaryPreferred;SAVE=900 1 300 10;MEMORY=1073741824;MEMORY=2048MiB;WAIT=1h30m15s;PG=15.4-1.pgdg120+1
ZONE=Europe/Berlin;LANG=en_US.UTF-8;COLLATE=utf8mb4_unicode_ci;AUTH_PLUGIN=mysql_native_password;PGDATA=/var/lib/postgresql/data
SUBNET=172.28.0.0/16;PEERS=etcd1=http://etcd1:2380,etcd2=http://etcd2:2380;API=http://backend/api/orders;VOTERS=1@kafka1:9093
EXTRA=--appendonly yes --appendfsync always;JVM=-Xms512m -Xmx512m -XX:+UseG1GC -XX:MaxRAMPercentage=75;ROUTING_KEY=order.created
ORDERS_TOPIC=shop.orders.created;DB_HOST=shop.c9akciq32xyz.db.test;DB_USER=u7Hq2Lx9Vt4;TLS_KEY=/etc/tls/server.key;SORT_KEY=customer
ADMIN_EMAIL=admin@shop.test;STANDBYS=ANY 1 (orders-east, orders-west);TAG=3f9a2c1d7e;FOLDER=./x7Hq2Lx9Vt4;EMPTY=
SORT_KEY=created_at;PRIMARY_KEY=order_id;SHARD_KEY=user_id"""


def register(*assignments, public=""):
    variables = dict(text.split("=", 1) for text in assignments)
    service = Settings(["orders-east", "orders-west"], places=["shop:v-3f9a2c1d7e", "/srv/x7Hq2Lx9Vt4"])
    register_settings([service, Settings(variables=variables, public=set(list_tokens(public)))])


@pytest.mark.parametrize("assignment", SECRETS)
def test_a_private_value_is_masked_whatever_its_name(assignment):
    register(assignment)
    assert mask_output(f"using {assignment.partition('=')[2]} now") == "using *** now"


@pytest.mark.parametrize("assignment", SETTINGS.replace("\n", ";").split(";"))
def test_a_setting_or_a_name_stays_readable(assignment):
    register(assignment)
    value = assignment.partition("=")[2]
    event = {"says": f"using {value} now", "setting": value}
    assert mask_data(event) == event
    assert not has_written_secret(f"server {value}")


@pytest.mark.costly
def test_generated_keys_are_masked():
    generator = random.Random(1)
    forms = (bytes.hex, lambda key: base64.b64encode(key).decode(), lambda key: base64.urlsafe_b64encode(key).decode())
    keys = [form(generator.randbytes(size)) for form in forms for size in (12, 16, 32) for _ in range(50)]
    keys += [str(uuid.UUID(bytes=generator.randbytes(16))) for _ in range(50)]
    register(*(f"V{number}={key}" for number, key in enumerate(keys)))
    assert {mask_output(key) for key in keys} == {"***"}


@pytest.mark.parametrize(
    ("value", "logged", "stored"),
    [
        ("https://hooks.chat.test/services/T7Hq2Lx9Vt4", "POST /services/T7Hq2Lx9Vt4", "POST /services/***"),
        ("http://search:9200/?k=T7Hq2Lx9Vt4", "GET http://search:9200/?k=T7Hq2Lx9Vt4", "GET http://search:9200/?k=***"),
        ("--port 80 --licence T7Hq2Lx9Vt4", "--port 80 --licence T7Hq2Lx9Vt4", "--port 80 --licence ***"),
        (r'{"k": "BEGIN\nT7Hq2Lx9Vt4\nEND"}', "T7Hq2Lx9Vt4", "***"),
        ("first made up line\r\nT7Hq2Lx9Vt4", "first made up line", "***"),
    ],
)
def test_the_secret_part_of_a_value_is_masked(value, logged, stored):
    register(f"X={value}")
    assert mask_output(logged) == stored


def test_what_the_compose_file_spells_out_stays():
    register("ID=MkU3OEVBNTcwNTJE", "DSN=trace MkU3OEVBNTcwNTJE T7Hq2Lx9Vt4", public="MkU3OEVBNTcwNTJE")
    assert mask_output("MkU3OEVBNTcwNTJE T7Hq2Lx9Vt4") == "MkU3OEVBNTcwNTJE ***"


def escape_by_number(text):
    return "".join(letter if letter.isalnum() else f"&#{ord(letter)};" for letter in text)


@pytest.mark.parametrize("form", [quote, quote_plus, html.escape, escape_by_number, lambda text: json.dumps(text)[1:-1]])
def test_a_private_value_is_masked_however_it_is_escaped(form):
    value = 'made<up> & "é/it\'s" x'
    register(f"X={value}")
    assert mask_output(form(value)) == "***"


def test_values_of_a_history_stay_different():
    register("A=T7Hq2Lx9Vt4", "B=U8Hq2Lx9Vt5", "COUNT=1000000000000000")
    values = ["T7Hq2Lx9Vt4", "U8Hq2Lx9Vt5", "T7Hq2Lx9Vt4", "1000000000000000", 1000000000000000]
    assert mask_value(values) == ["***1***", "***2***", "***1***", *values[3:]]


def test_secrets_that_overlap_are_masked_whole():
    register_secrets(["Made1Up-Shared", "Shared-Other2"])
    assert mask_output("a Made1Up-Shared-Other2 b") == "a *** b"


def test_only_the_secrets_that_a_text_may_have_are_searched_for():
    keys = [random.Random(seed).randbytes(12).hex() for seed in range(500)]
    register_secrets(keys)
    masking._compile_pattern.cache_clear()
    assert mask_output(f"connecting with x{keys[7]}y") == "connecting with x***y"
    assert masking._compile_pattern.cache_info().currsize == 1


def test_the_index_finds_what_a_plain_search_does():
    generator = random.Random(1)
    words = {bytes(generator.choices(b"ab", k=generator.randint(1, 12))) for _ in range(200)}
    index = SubstringIndex(words)
    for _ in range(100):
        data = bytes(generator.choices(b"aaabbb-", k=60))
        assert index.find(data) == {word for word in words if word in data}
