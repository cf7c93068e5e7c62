"""A copy's Patroni is sent the original's dynamic configuration, and the run waits until that is in effect."""

import json

import pytest
from msgspec.structs import replace

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.targets.postgres import patroni_settings
from tests.targets.loopback_nodes import scripted_server
from tests.targets.tls_servers import NODE, make_site, make_target

CONFIG = {"synchronous_mode": True}
LEADER = {"role": "leader"}


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(patroni_settings, "RELOAD_S", 0)
    monkeypatch.setattr(patroni_settings, "POLL_INTERVAL_S", 0)


async def send(*answers):
    """Return the requests that change something."""
    with scripted_server(*[(status, json.dumps(body)) for status, body in answers]) as (port, requests):
        site = make_site(port)
        site.nodes = [replace(NODE, instance=Instance("PostgreSQL", ports={"patroni": port}))]
        access = make_target("postgres").access(site.nodes[0], site)
        await patroni_settings.send_configuration(access, {patroni_settings.SAVED_FILE: json.dumps(CONFIG)}, list(CONFIG))
    assert len(requests) == len(answers)
    return [each.path for each in requests if each.method != "GET"]


def describe_cluster(standby):
    return (200, CONFIG), (200, {"members": [LEADER, standby]})


async def test_the_wait_ends_with_a_synchronous_standby_and_no_pending_restart():
    pending = (*describe_cluster({"role": "sync_standby", "pending_restart": True}), (200, {"pending_restart": True}), (200, {}))
    lagging = (*describe_cluster({"role": "replica"}), (200, {}))
    assert await send((200, {}), *pending, *lagging, *describe_cluster({"role": "sync_standby"})) == ["/config", "/restart"]


async def test_an_api_that_needs_a_login_is_a_failure():
    with pytest.raises(Definite, match="401"):
        await send((401, {}))
