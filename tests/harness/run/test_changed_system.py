"""After an override, the clients follow a new password, and a removed one is reported. The server and its container are imitated."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from splitbrain.harness.core.errors import AccessError
from splitbrain.harness.core.events.projects import AppliedChange
from splitbrain.harness.core.protocols.applying import LOGIN_REMOVED
from splitbrain.harness.run.recovery import changed_system
from splitbrain.harness.run.recovery.changed_system import ChangedSystem, Offer


def make_offer(password):
    options = {"password": password}
    return Offer(SimpleNamespace(opt=options), {"n1": SimpleNamespace(ports={}, options=options, logins=())})


@pytest.mark.parametrize(
    ("offered", "demanded", "used", "events"),
    [
        (("old", "old"), ("old", "old"), "old", []),
        (("old", "new"), ("old", "new"), "new", []),
        (("old", "new"), ("old", "old"), "old", ["untested"]),  # it keeps the password with its data
        (("old", ""), ("old", ""), "", [LOGIN_REMOVED]),
        (("old", "old"), ("", ""), "old", []),  # it has never checked the password
    ],
)
def test_the_clients_use_the_password_that_the_server_demands(monkeypatch, offered, demanded, used, events):
    async def check_login(options, _):
        if server.password not in ("", options["password"]):
            raise AccessError("wrong password")

    server, log = SimpleNamespace(password=demanded[0]), MagicMock()
    system = MagicMock(roles={"n1": "db"}, target=SimpleNamespace(opt={"password": offered[0]}, check_login=check_login))
    system.access.return_value._replace = lambda options, timeout_s: options
    monkeypatch.setattr(changed_system, "list_serving_nodes", lambda *_: ["n1"])
    monkeypatch.setattr(changed_system, "make_target_site", MagicMock())
    monkeypatch.setattr(changed_system, "await_logins", AsyncMock())
    monkeypatch.setattr(changed_system, "start_ready_timeout", lambda _: SimpleNamespace(limit_s=1.0))
    monkeypatch.setattr(ChangedSystem, "_read_offer", AsyncMock(side_effect=map(make_offer, offered)))
    follower = ChangedSystem(MagicMock(), system, log, AsyncMock(), MagicMock())

    asyncio.run(follower.prepare())
    server.password = demanded[1]
    asyncio.run(follower.follow(AppliedChange("change.yaml", ["db"])))
    assert (system.target.opt["password"], [call.args[0].tag for call in log.emit.call_args_list]) == (used, events)
