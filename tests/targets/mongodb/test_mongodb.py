"""The MongoDB target without a server: its error table, promises, URLs and detection."""

import itertools
import socket

import pytest

from splitbrain.harness.core.decisions.target_loading import create_target_for_urls
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.promise import OBJECTS, TRANSACTIONS, select_promise
from splitbrain.harness.store.resolve import supports_workload
from splitbrain.targets.mongodb import Mongodb
from splitbrain.targets.mongodb.connection import ABORTED_CODES, check_reply
from tests.targets.promised_models import expected_model
from tests.targets.tls_servers import NODE, get_refusal, make_site, make_target

UNCONFIRMED = {"writeConcernError": {"code": 10107, "errmsg": "not primary"}}


@pytest.mark.parametrize(
    ("reply", "outcome"),
    [
        *(({"ok": 0, "code": code}, Definite) for code in (10107, 13435, 13436, 13)),
        *(({"ok": 0, "code": code}, Indefinite) for code in (91, 189, 11600, 11602, 50, 251)),
        ({"ok": 0}, Indefinite),
        ({"ok": 1, "writeErrors": [{"code": 11000}]}, Definite),
        ({"ok": 1, "writeErrors": [{"code": 189}]}, Indefinite),
        ({"ok": 1, "n": 1, **UNCONFIRMED}, Indefinite),
        ({"ok": 1, "writeErrors": [{"code": 11000}], **UNCONFIRMED}, Indefinite),
    ],
)
def test_a_write_fails_only_if_the_server_refused_it(reply, outcome):
    with pytest.raises(outcome):
        check_reply(reply)


@pytest.mark.parametrize(
    ("reply", "outcome"), [({"code": 251}, Definite), ({"code": 251, **UNCONFIRMED}, Indefinite), ({"code": 10107}, Indefinite)]
)
def test_a_commit_fails_only_if_the_transaction_was_aborted(reply, outcome):
    with pytest.raises(outcome):
        check_reply({"ok": 0, **reply}, ABORTED_CODES)


async def test_a_closed_port_is_definite():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        target = make_target("mongodb")
        client = target.client(target.access(NODE, make_site(closed.getsockname()[1]), 60))
        with pytest.raises(Definite, match=r"not sent.*Errno 111"):
            await client.write("k", 1)
        await client.close()


async def test_a_user_without_a_password_is_refused_before_connecting():
    assert "no password" in (await get_refusal("mongodb", make_site(0), user="app")).seen


@pytest.mark.parametrize(
    ("workload", "options", "model"),
    [
        ("register", {}, "linearizable"),
        ("register", {"w": "1"}, "linearizable"),
        ("register", {"read_concern": "majority"}, "eventual-consistency"),
        ("causal", {"read_concern": "majority", "reads": "any"}, "eventual-consistency"),
        ("causal", {"read_concern": "majority", "reads": "any", "causal": True}, "causal"),
        ("causal", {"read_concern": "local", "causal": True}, "eventual-consistency"),
        ("causal", {"read_concern": "majority", "causal": True, "w": "1"}, "eventual-consistency"),
        ("list-append", {}, "snapshot-isolation"),
        ("list-append", {"read_concern": "majority"}, "read-committed"),
        ("list-append", {"read_concern": "local"}, "read-uncommitted"),
    ],
)
def test_the_expected_model_follows_the_concerns(workload, options, model):
    assert expected_model("mongodb", workload, **options) == model


def test_every_promise_applies_to_some_options():
    rows = itertools.product(("majority", "1"), ("linearizable", "majority", "local"), (False, True), ("replica-set", "standalone"))
    settings = [{"w": w, "read_concern": level, "causal": causal, "topology": kind, "journal": False} for w, level, causal, kind in rows]
    used = [select_promise(Mongodb.promises, each, subject) for each in settings for subject in (OBJECTS, TRANSACTIONS, "register")]
    assert all(promise in used for promise in Mongodb.promises)


@pytest.mark.parametrize("options", [{"reads": "any"}, {"causal": True}, {"database": "a.b"}])
def test_options_that_mongodb_would_refuse_are_refused_first(options):
    with pytest.raises(UsageError):
        make_target("mongodb", **options)


@pytest.mark.parametrize(("path", "options"), [("local", {}), ("Config", {}), ("", {"database": "admin"})])
def test_a_run_does_not_write_to_a_system_database(path, options):
    with pytest.raises(UsageError, match="reserves the database"):
        create_target_for_urls(Mongodb, options, [f"mongodb://a/{path}"])


def test_a_standalone_server_has_no_transactions():
    clients = [make_target("mongodb", topology=topology).client_class() for topology in ("replica-set", "standalone")]
    assert [supports_workload(client, "list-append") for client in clients] == [True, False]


def test_an_applications_url_sets_login_concerns_and_tls():
    url = "mongodb://app:p%40ss@a,b:27018/shop?replicaSet=rs&retryWrites=true&W=1&readPreference=nearest&tls=true"
    target = create_target_for_urls(Mongodb, {}, [url])
    assert [server.label for server in target.run_facts.servers] == ["a:27017", "b:27018"]
    wanted = {"password": "p@ss", "database": "shop", "auth_database": "shop", "w": "1", "reads": "any", "read_concern": "local"}
    assert target.opt.items() >= {**wanted, "verify": "full"}.items()
    assert target.list_writes("abc123-") == ["the collection splitbrain_abc123 in the database shop"]
    assert create_target_for_urls(Mongodb, {}, ["mongodb://root:x@a/admin"]).list_writes("abc123-")[0].endswith("splitbrain_abc123")


@pytest.mark.parametrize(
    "url",
    [
        "mongodb+srv://a",
        "mongodb://a/?w=0",
        "mongodb://a/?tls=yes",
        "mongodb://a/?authMechanism=MONGODB-AWS",
        "mongodb://a/?tlsCRLFile=x",
        "mongodb://a/?readConcernLevel=linearizable&readPreference=secondary",
        "mongodb://a/x.y",
    ],
)
def test_a_url_that_cannot_be_honoured_is_refused(url):
    with pytest.raises(UsageError):
        create_target_for_urls(Mongodb, {}, [url])


@pytest.mark.parametrize(
    ("command", "env", "options"),
    [
        ("mongod --bind_ip_all", {}, {"topology": "standalone"}),
        ("mongod --replSet=rs0 --tlsMode requireTLS", {}, {"tls": True}),
        (
            "mongod --replSet rs0 --auth",
            {"MONGO_INITDB_ROOT_USERNAME": "boss", "MONGO_INITDB_ROOT_PASSWORD": "p"},
            {"user": "boss", "password": "p"},
        ),
        ("/opt/bitnami/mongodb/bin/mongod --config=/m.conf", {"MONGODB_ROOT_PASSWORD": "p"}, {"user": "root", "password": "p"}),
        ("mongod --config=/m.conf", {"MONGODB_INITIAL_PRIMARY_ROOT_PASSWORD": "p"}, {"user": "root", "password": "p"}),
        (
            "mongod -f /m.conf",
            {"MONGODB_USERNAME": "app", "MONGODB_PASSWORD": "p", "MONGODB_DATABASE": "shop"},
            {"user": "app", "password": "p", "database": "shop", "auth_database": "shop"},
        ),
    ],
)
def test_detection_finds_the_login_and_the_topology(command, env, options):
    assert Mongodb.recognise(Container(name="db", processes=(tuple(command.split()),), env=env)).options == options


def test_detection_finds_ports_and_arbiters_but_no_shell():
    arbiter = Container(name="db", processes=(("mongod", "--port", "27018"),), env={"MONGODB_REPLICA_SET_MODE": "arbiter"})
    instance = Mongodb.recognise(arbiter)
    assert (instance.serves, instance.ports) == (False, {"client": 27018})
    assert Mongodb.recognise(Container(name="job", processes=(("mongosh", "mongod"),))) is None
