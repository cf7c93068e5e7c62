"""Real SQL servers that admit only an application's user, who has one database or schema and must show a client certificate."""

import subprocess

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.targets.mariadb import Mariadb
from splitbrain.targets.mariadb import topology as mariadb_places
from splitbrain.targets.postgres import Postgres
from splitbrain.targets.postgres import topology as postgres_places
from testkit.lab import Lab, LoopbackSite

pytestmark = pytest.mark.cluster


@pytest.fixture
def files(tmp_path):
    """A folder with a CA, certificates that it signed for the server and the user `potter`, and a self-signed one (`stranger`)."""
    for name, signer in (("ca", ""), ("server", "ca"), ("potter", "ca"), ("stranger", "")):
        words = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -out {name}.pem -keyout {name}.key"
        words += f" -CA {signer}.pem -CAkey {signer}.key" if signer else ""
        subprocess.run(words.split(), cwd=tmp_path, check=True, capture_output=True)
    return tmp_path


def start(cls, files, *arguments):
    class Secured(cls):
        def service(self, node, site):
            usual = super().service(node, site)
            return usual._replace(argv=[*usual.argv, *arguments])

    lab = Lab(Secured, LoopbackSite(files, 1))
    lab.start()
    return lab


def certificate(files, name="potter", ca="ca"):
    return {"cert": str(files / f"{name}.pem"), "key": str(files / f"{name}.key"), "ca": str(files / f"{ca}.pem")}


async def get_refusal(lab, **options):
    with pytest.raises(UsageError) as refused:
        await type(lab.target)({**lab.target.opt, "user": "potter", **options}).preflight(lab.site)
    return str(refused.value)


async def check_client_and_cleanup(lab, **options):
    """Use the client and clean up, beside application tables that have the same names as the run's."""
    target = type(lab.target)({**lab.target.opt, "user": "potter", **options})
    access = lab.access("n1", 20)._replace(options=target.opt)
    client = target.client(access)
    assert await client.txn([["append", "l", 1], ["r", "l", None]]) == [["append", "l", 1], ["r", "l", [1]]]
    await client.add("s", "from members")
    await client.enqueue("q", 4)
    assert await client.dequeue("q") == 4 and await client.next_id() == 1 and await client.acquire("m")
    assert await client.insert_if_none("p", 1, 1) and await client.cas("r", None, 1) and await client.cas("r", 1, 2)
    assert await client.dump() == {"l": [1], "r": 2, "s": ["from members"]}
    await client.close()
    assert (await target.survey(lab.site)).holds.startswith("2 tables")
    assert await target.tidy(lab.site, "test-") >= 4


@pytest.mark.slow
async def test_mariadb_works_with_restricted_user_and_certificate(files):
    lab = start(Mariadb, files, f"--ssl-ca={files}/ca.pem", f"--ssl-cert={files}/server.pem", f"--ssl-key={files}/server.key")
    try:
        await lab.ready(limit_s=90)
        async with mariadb_places.connect(lab.access("n1", 20)) as root:
            for statement in (
                "create database `pot-shop`",
                "create table `pot-shop`.things as select 7 as id",
                "create table `pot-shop`.members (id int)",
                "create user potter require x509",
                "grant all on `pot-shop`.* to potter",
            ):
                await root.ask(statement)
            message = await get_refusal(lab)
            assert "requires a client certificate" in message and "-o cert=FILE -o key=FILE" in message
            assert "failed verification with ca=" in await get_refusal(lab, **certificate(files, ca="stranger"))
            assert "client certificate" in await get_refusal(lab, **certificate(files, "stranger"))
            assert "add -o database=pot-shop" in await get_refusal(lab, **certificate(files))
            assert "has no database 'pots'" in await get_refusal(lab, database="pots", **certificate(files))
            await check_client_and_cleanup(lab, database="pot-shop", **certificate(files))
            assert sorted(await root.ask("show tables from `pot-shop`")) == [("members",), ("things",)]
            assert await root.ask("select * from `pot-shop`.things") == [(7,)]
    finally:
        lab.kill()


@pytest.mark.slow
async def test_postgres_works_with_restricted_user_and_certificate(files):
    (files / "hba.conf").write_text("host all postgres all trust\nhostssl all potter all cert\n")
    paths = {"ssl_ca_file": "ca.pem", "ssl_cert_file": "server.pem", "ssl_key_file": "server.key", "hba_file": "hba.conf"}
    lab = start(Postgres, files, "--ssl=on", *(f"--{name}={files / file}" for name, file in paths.items()))
    try:
        await lab.ready(limit_s=90)
        async with postgres_places.connect(lab.access("n1", 20)) as root:
            await root.ask('create role potter login; create schema "Pots" authorization potter')
            await root.ask("""alter role potter set search_path = "Pots"; create table "Pots".things as select 7 as id""")
            await root.ask('create table "Pots".members (id int)')
            message = await get_refusal(lab, database="postgres")
            assert "n1 requires a client certificate" in message and "-o cert=FILE -o key=FILE" in message
            assert "failed verification with ca=" in await get_refusal(lab, **certificate(files, ca="stranger"))
            assert "rejects the client certificate" in await get_refusal(lab, **certificate(files, "stranger"))
            assert "rejects the client certificate" in await get_refusal(lab, **certificate(files, "server"))
            (files / "potter.key").chmod(0o644)
            assert "chmod 600" in await get_refusal(lab, **certificate(files))
            (files / "potter.key").chmod(0o600)
            await check_client_and_cleanup(lab, database="postgres", **certificate(files))
            assert await root.ask("select relname from pg_class where relname like 'splitbrain%'") == []
            assert await root.ask('select * from "Pots".things') == [(7,)]
    finally:
        lab.kill()
