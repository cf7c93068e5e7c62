"""Only the broker's own announcement shows its disk alarm."""

import asyncio
import contextlib
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.targets.rabbitmq import full_disk, topology


async def hang(*_):
    await asyncio.Event().wait()


@pytest.mark.parametrize(("outcome", "has_alarm"), [(hang, True), (Definite("NO_ROUTE"), False), (Indefinite("timed out"), False)])
async def test_a_failed_publication_is_no_alarm(monkeypatch, outcome, has_alarm):
    connection = SimpleNamespace(publish=AsyncMock(side_effect=outcome), is_blocked=AsyncMock(return_value=has_alarm))
    monkeypatch.setattr(topology, "connect", lambda _: contextlib.nullcontext(connection))
    assert bool(await full_disk.find_alarm(None)) is has_alarm
