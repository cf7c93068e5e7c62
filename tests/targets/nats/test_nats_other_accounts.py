"""No default fault ends a NATS server on which another account may have a stream in memory."""

from unittest.mock import AsyncMock, Mock

import pytest

from splitbrain.harness.core.protocols.site import Node
from splitbrain.targets.nats import other_accounts
from splitbrain.targets.nats.detect import detect_nats
from splitbrain.targets.nats.preflight import MIB, Survey, _add_limits
from testkit.harness.described_containers import describe

TWO_ACCOUNTS = "accounts {A {jetstream: enabled}, B {jetstream: enabled}}"


def make_node(config, port=0):
    container = describe("nats-server -c /nats.conf", files={"/nats.conf": config}, port=port)
    return Node("n1", 0, instance=detect_nats(container))


@pytest.mark.parametrize(
    ("config", "is_withheld"),
    [
        ("jetstream {}", False),
        ("accounts {A {jetstream: enabled}, SYS {}}", False),
        (TWO_ACCOUNTS, True),
        ("operator: /op.jwt", True),
        ("jetstream {}\ninclude unread.conf", True),
    ],
)
async def test_without_a_monitoring_port_the_configuration_must_rule_other_accounts_out(config, is_withheld):
    assert bool(await other_accounts.explain_restart_loss(Mock(), make_node(config))) is is_withheld


@pytest.mark.parametrize("storage", ["memory", "file"])
async def test_the_monitoring_port_shows_the_streams_of_all_accounts(monkeypatch, storage):
    state = {"account_details": [{"name": "A"}, {"name": "B", "stream_detail": [{"name": "JOBS", "config": {"storage": storage}}]}]}
    monkeypatch.setattr(other_accounts, "get_json_object", AsyncMock(return_value=state))
    loss = await other_accounts.explain_restart_loss(Mock(), make_node(TWO_ACCOUNTS, port=8222))
    assert ("JOBS" in loss, bool(loss)) == (storage == "memory",) * 2


@pytest.mark.parametrize(("quota", "needs_consent"), [(64 * MIB, True), (1024 * MIB, False)])
def test_a_run_that_could_use_up_the_quota_needs_consent(quota, needs_consent):
    assert bool(_add_limits(Survey(), {"limits": {"max_storage": quota}}, 1).risk) is needs_consent
