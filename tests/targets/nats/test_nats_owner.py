"""Runs beside an owner's streams on real NATS servers: wildcard subscribers, leaf nodes, permissions and an account's limits."""

import asyncio
import contextlib
import json

import nats
import pytest

from splitbrain.harness.core.errors import Indefinite, UsageError
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.targets.nats import preflight, streams
from splitbrain.targets.nats.connection import NatsConnection
from testkit.owner import beside_owner
from testkit.servers import find_free_port, make_folder, serve, write_file
from testkit.url_servers import NATS, wait_until
from tests.targets.owners import assert_valid_run, attach, survey

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing]
DENIED = {"hoarder": ["$JS.API.STREAM.DELETE.*"], "mute": ["*.messages.>", "*.tasks.>", "*.changes.>", "$KV.>"], "blind": ["$SYS.>"]}
LIMITS = {"few": {"max_streams": 1}, "diskless": {"max_file": 0}, "narrow": {"max_consumers": 2}}


@contextlib.contextmanager
def run_server(**settings):
    with make_folder() as folder:
        port = find_free_port()
        config = {**settings, "listen": f"127.0.0.1:{port}", "jetstream": {"store_dir": folder, **settings.get("jetstream", {})}}
        with serve([NATS, "-c", write_file(folder, "nats.conf", json.dumps(config, indent=1))], folder, "Server is ready"):
            yield f"127.0.0.1:{port}"


@pytest.fixture(scope="module")
def server():
    """The address of a server whose account `shop` has a user for each entry of DENIED, and which has an account for each of LIMITS."""
    users = [{"user": name, "password": "pw", "permissions": {"publish": {"deny": denied}}} for name, denied in DENIED.items()]
    accounts = {name: {"jetstream": limits, "users": [{"user": name, "password": "pw"}]} for name, limits in LIMITS.items()}
    accounts["shop"] = {"jetstream": "enabled", "users": [{"user": "app", "password": "pw"}, *users]}
    accounts["full"] = {"jetstream": "enabled", "limits": {"max_connections": 1}, "users": [{"user": "full", "password": "pw"}]}
    with run_server(accounts=accounts) as address:
        yield address


@pytest.fixture
def hub_and_leaf():
    port = find_free_port()
    remotes = {"remotes": [{"url": f"nats://127.0.0.1:{port}"}]}
    with (
        run_server(leafnodes={"listen": f"127.0.0.1:{port}"}, jetstream={"domain": "hub"}) as hub,
        run_server(server_name="edge", leafnodes=remotes, jetstream={"domain": "edge"}) as leaf,
    ):
        yield f"nats://{hub}", f"nats://{leaf}"


def ask(url, subject, request=None):
    async def connect_and_ask():
        async with await nats.connect(url) as connection:
            reply = await connection.request(subject, b"" if request is None else json.dumps(request).encode(), timeout=30)
        answer = json.loads(reply.data)
        assert "error" not in answer, answer
        return answer

    return asyncio.run(connect_and_ask())


async def inspect(url):
    target, site = attach("nats", url)
    return await target.survey(site)


def test_the_owners_stream_mirror_and_publisher_work_as_before(hub_and_leaf, tmp_path):
    hub, leaf = hub_and_leaf
    ask(hub, "$JS.API.STREAM.CREATE.ORDERS", {"name": "ORDERS", "subjects": ["orders.>"], "republish": {"src": ">", "dest": "copy.>"}})
    ask(leaf, "$JS.API.STREAM.CREATE.ORDERS", {"name": "ORDERS", "mirror": {"name": "ORDERS", "external": {"api": "$JS.hub.API"}}})

    def read(url):
        state = ask(url, "$JS.API.STREAM.INFO.ORDERS", {"subjects_filter": ">"})["state"]
        return [int(subject.removeprefix("orders.")) for subject in state.get("subjects") or ()]

    def snapshot():
        return [[each["config"] for each in ask(url, "$JS.API.STREAM.LIST")["streams"]] for url in hub_and_leaf]

    readers = {"the hub": lambda: read(hub), "the leaf node's mirror": lambda: read(leaf)}
    with beside_owner(lambda number: ask(hub, f"orders.{number}", number), readers, snapshot):
        assert_valid_run(tmp_path, "nats", hub)


def test_a_stream_behind_a_leaf_node_that_would_capture_messages_needs_consent(hub_and_leaf):
    hub, leaf = hub_and_leaf
    ask(leaf, "$JS.API.STREAM.CREATE.ALL", {"name": "ALL", "subjects": ["*.messages.>"], "no_ack": True})
    assert "the leaf node edge subscribes to *.messages.>" in wait_until(lambda: survey("nats", hub).risk)
    target, site = attach("nats", leaf)
    with pytest.raises(UsageError, match="the stream ALL overlaps"):  # also if the user has named the target
        asyncio.run(target.preflight(site))


@pytest.mark.parametrize(
    ("pattern", "is_risk"), [(">", True), ("$KV.>", True), ("*.*.*.*", True), ("orders.>", False), ("*.*.paid", False)]
)
async def test_a_wildcard_subscriber_needs_consent(server, pattern, is_risk):
    async with await nats.connect(f"nats://app:pw@{server}", name="billing") as connection:
        await connection.subscribe(pattern)
        await connection.flush()
        found = await inspect(f"nats://app:pw@{server}")
        assert (f"the client billing subscribes to {pattern}" in found.risk) == is_risk == bool(found.risk)
        assert "CONNZ" in " ".join((await inspect(f"nats://blind:pw@{server}")).hidden) and "CONNZ" not in " ".join(found.hidden)


def test_a_stream_of_advisories_is_named_and_shows_that_a_survey_changes_no_stream(server):
    url = f"nats://app:pw@{server}"
    ask(url, "$JS.API.STREAM.CREATE.AUDIT", {"name": "AUDIT", "subjects": ["$JS.EVENT.ADVISORY.STREAM.*.splitbrain-check"]})
    assert "the stream AUDIT stores" in survey("nats", url).reaches[0]
    assert ask(url, "$JS.API.STREAM.INFO.AUDIT")["state"]["messages"] == 0


def test_a_user_who_could_not_clean_up_or_publish_is_refused(server):
    with pytest.raises(UsageError, match="but not delete them"):
        survey("nats", f"nats://hoarder:pw@{server}")
    assert "may not publish" in survey("nats", f"nats://mute:pw@{server}").unsafe


async def test_the_accounts_limits_are_reported(server):
    few, diskless, narrow = [await inspect(f"nats://{name}:pw@{server}") for name in LIMITS]
    assert "0 of at most 1 streams" in few.unsafe and "in files" in diskless.unsafe and "only 2 consumers" in narrow.warnings[0]
    async with await nats.connect(f"nats://full:pw@{server}"):
        with pytest.raises(UsageError, match="accepts no more connections"):
            await inspect(f"nats://full:pw@{server}")


def test_an_account_without_the_runs_tier_is_refused():
    found = preflight._add_limits(Survey(), {"tiers": {"R3": {}}}, 1)
    assert "only streams of the tiers R3" in found.unsafe and found.way_out == "add -o replicas=3"


class DoublingConnection(NatsConnection):
    """Delivers each request twice, as a route does that leads to two leaders. `heard` is the index of the reply that arrives."""

    heard = 0

    async def ask(self, *request):
        replies = [await super().ask(*request), await super().ask(*request)]
        return replies[self.heard]


async def test_a_message_that_is_delivered_twice_is_stored_once():
    with run_server() as address:
        host, port = address.split(":")
        connection = await DoublingConnection((host, int(port)), {}, 30).open()
        try:
            await connection.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
            assert [await connection.publish("s", "same"), await connection.publish("s", "same")] == [1, 2]
            connection.heard = 1
            with pytest.raises(Indefinite):
                await connection.publish("s", "other")
            assert (await connection.api("STREAM.INFO.S"))["state"]["messages"] == 3
        finally:
            await connection.close()


@pytest.mark.parametrize(("limits", "window_s"), [({}, 1200), ({"duplicate_window": "1m"}, 60)], ids=["no limit", "limited"])
async def test_ids_outlast_a_partition_unless_the_server_limits_that(limits, window_s):
    with run_server(jetstream={"limits": limits}) as address:
        host, port = address.split(":")
        connection = await NatsConnection((host, int(port)), {}, 30).open()
        try:
            for kind, settings in streams.STREAM_KINDS.items():
                await streams.create_stream(connection, {"name": kind, **settings})
                assert (await connection.api(f"STREAM.INFO.{kind}"))["config"]["duplicate_window"] == window_s * 10**9
        finally:
            await connection.close()
