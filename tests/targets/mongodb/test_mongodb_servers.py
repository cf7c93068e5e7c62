"""The MongoDB target on real servers on loopback. The server's fail points make the errors that a client must classify."""

import asyncio
import contextlib
import subprocess

import pymongo
import pytest

from splitbrain.harness.clusters.install.recipes import local_programs
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.mongodb import topology
from testkit.lab import Lab, LoopbackSite
from tests.targets.judged_surveys import default_faults
from tests.targets.loopback_nodes import needs_micromamba
from tests.targets.tls_servers import get_refusal, make_target, real_server, write_and_read

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing, needs_micromamba]

LIMIT_S = 120


def find_programs():
    return local_programs(make_target("mongodb").recipe(), False, print)


async def wait_for(condition):
    async with asyncio.timeout(LIMIT_S):
        while not await condition():
            await asyncio.sleep(0.1)


@contextlib.asynccontextmanager
async def start_lab(folder, count, **options):
    class WithFailPoints(type(make_target("mongodb"))):
        def service(self, node, site):
            service = super().service(node, site)
            return service._replace(argv=[*service.argv, "--setParameter", "enableTestCommands=1"])

    lab = Lab(WithFailPoints, LoopbackSite(folder, count, find_programs()), **options)
    lab.site.run_id = "abc123"

    async def is_formed():
        with contextlib.suppress(Definite, Indefinite):
            await lab.target.form_cluster(lab.site)
            return True

    lab.start()
    try:
        await wait_for(is_formed)
        await lab.ready(limit_s=LIMIT_S)
        await lab.target.set_up(lab.site)
        yield lab
    finally:
        lab.kill()


@contextlib.asynccontextmanager
async def open_client(lab, node="n1", session=None, timeout_s=20, **options):
    client = lab.target.client(Access(lab.access(node).node, lab.site, {**lab.target.opt, **options}, timeout_s, session))
    try:
        await client.open()
        yield client
    finally:
        await client.close()


async def set_fail_point(lab, node, name, mode, **data):
    async with topology.connect(lab.access(node, 20)) as connection:
        await connection.ask("admin", {"configureFailPoint": name, "mode": mode, "data": data})


async def check_objects(client):
    assert await client.read("k") is None and await client.cas("k", None, 1) and not await client.cas("k", None, 2)
    assert not await client.cas("k", 2, 3) and await client.cas("k", 1, 0) and await client.read("k") == 0
    assert not await client.cas("unwritten", 1, 2)
    for element in (1, 2, 2):
        await client.add("s", element)
    assert await client.remove("s", 1) and not await client.remove("s", 1) and await client.elements("s") == [2]
    await client.increase("c", 4)
    assert await client.increment("c") == 5 == await client.value("c")
    assert await client.dump() == {"k": 0, "s": [2], "c": 5}


async def test_one_member_sends_each_command_once_and_cleans_up_after_an_abandoned_transaction(tmp_path):
    async with start_lab(tmp_path, 1) as lab, open_client(lab) as client, open_client(lab) as other:
        await check_objects(client)
        assert await client.txn([["r", "l", None], ["append", "l", 1], ["r", "l", None]]) == [
            ["r", "l", []],
            ["append", "l", 1],
            ["r", "l", [1]],
        ]
        # Each fail point fires once, so a retry would succeed.
        for command, failure, outcome, operation in (
            ("update", {"closeConnection": True}, Indefinite, lambda: client.write("k", 7)),
            ("update", {"errorCode": 11602}, Indefinite, lambda: client.write("k", 7)),
            ("update", {"errorCode": 10107}, Definite, lambda: client.write("k", 7)),
            ("find", {"closeConnection": True}, Definite, lambda: client.txn([["append", "l", 2], ["r", "l", None]])),
            ("commitTransaction", {"errorCode": 11602}, Indefinite, lambda: client.txn([["append", "m", 3]])),
        ):
            await set_fail_point(lab, "n1", "failCommand", {"times": 1}, failCommands=[command], **failure)
            with pytest.raises(outcome):
                await operation()
        assert await client.read("k") == 0
        assert (await other.txn([["append", "l", 4], ["r", "l", None]]))[1][2] == [1, 4], "the lost transaction was aborted"

        async def write_after_another(txn):
            await txn.get("k")
            await other.write("k", 8)
            await txn.put("k", 9)

        with pytest.raises(Definite, match="WriteConflict"):
            await client.transaction(write_after_another)
        await set_fail_point(lab, "n1", "failCommand", {"times": 1}, failCommands=["commitTransaction"], closeConnection=True)
        with pytest.raises(Indefinite):
            await client.txn([["append", "l", 5]])
        assert await lab.target.find_runs(lab.site) == ["abc123"]
        assert await lab.target.tidy(lab.site, "abc123-") == 4 and await lab.target.find_runs(lab.site) == []


async def test_a_causal_session_waits_for_a_lagging_secondary(tmp_path):
    async with start_lab(tmp_path, 3) as lab:
        survey = await lab.target.survey(lab.site)
        assert sorted(survey.roles.values()) == ["primary", "secondary", "secondary"] and not survey.trouble and survey.failover_s == 5
        primary, lagging, _ = sorted(survey.roles, key=survey.roles.get)

        async def is_in_sync():
            return await lab.target.in_sync(lab.access(lagging, 20)) is None

        await wait_for(is_in_sync)
        await set_fail_point(lab, lagging, "rsSyncApplyStop", "alwaysOn")
        session, local = {}, {"reads": "any", "read_concern": "majority"}
        async with open_client(lab, primary, session, causal=True, **local) as client:
            await client.write("other", 1)  # the secondary may still apply the batch that it was waiting for
            await client.write("k", 1)
        async with open_client(lab, lagging, **local) as client:
            assert await client.read("k") is None and not await is_in_sync()
        async with open_client(lab, lagging, session, timeout_s=2, causal=True, **local) as client:
            with pytest.raises(Indefinite):
                await client.read("k")
        await set_fail_point(lab, lagging, "rsSyncApplyStop", "off")
        async with open_client(lab, lagging, session, causal=True, **local) as client:
            assert await client.read("k") == 1
        async with open_client(lab, lagging) as client:
            assert await client.cas("k", 1, 2), "a client follows the primary"
        await check_hidden_member_is_healthy(lab, primary, lagging)


async def check_hidden_member_is_healthy(lab, primary, hidden):
    async with topology.connect(lab.access(primary, 20)) as connection:
        config = (await connection.ask("admin", {"replSetGetConfig": 1}))["config"]
        config["members"][lab.access(hidden).node.index] |= {"hidden": True, "priority": 0}
        await connection.ask("admin", {"replSetReconfig": {**config, "version": config["version"] + 1}})

    async def is_hidden():
        return (await topology.describe_server(lab.access(hidden, 20))).size == 2

    await wait_for(is_hidden)
    survey = await lab.target.survey(lab.site)
    assert (survey.roles[hidden], survey.trouble) == ("secondary", "")


async def test_a_standalone_server_is_killed_by_default_only_without_other_clients(tmp_path):
    async with start_lab(tmp_path, 1, topology="standalone") as lab, open_client(lab) as client:
        await check_objects(client)
        with pymongo.MongoClient(lab.site.listen(lab.site.nodes[0])) as application:
            application.shop.orders.insert_one({})
            survey = await lab.target.survey(lab.site)
        assert (survey.holds, survey.workload, default_faults(survey)) == ("the database shop", "register", ("partition", "pause"))

        async def allows_kill():
            return "kill" in default_faults(await lab.target.survey(lab.site))

        await wait_for(allows_kill)


async def test_a_client_certificate_may_have_its_key_in_another_file(tmp_path):
    request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=db -keyout key.pem -out cert.pem"
    await asyncio.to_thread(subprocess.run, ["openssl", *request.split()], cwd=tmp_path, check=True, capture_output=True)
    files = {name: str(tmp_path / f"{name}.pem") for name in ("cert", "key")}
    (tmp_path / "both.pem").write_text((tmp_path / "cert.pem").read_text() + (tmp_path / "key.pem").read_text())
    tls = ["--tlsMode=requireTLS", f"--tlsCertificateKeyFile={tmp_path}/both.pem", f"--tlsCAFile={files['cert']}"]
    command = [find_programs()["mongod"], f"--dbpath={tmp_path}", "--nounixsocket", "--wiredTigerCacheSizeGB=0.25", *tls]
    async with real_server(lambda port: [*command, f"--port={port}"]) as site:
        await write_and_read("mongodb", site, ca=files["cert"], **files)
        refusal = await get_refusal("mongodb", site)
        assert isinstance(refusal, UsageError) and ("TLS" in refusal.seen or "certificate" in refusal.seen)
