"""Runs in virtual time on a fake application with a cache, whose database may lose its last writes."""

import asyncio

import pytest

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.run.applications.application import Application
from tests.harness.run.applications.application_drill import Client, during_failover, run_drill


def api_fails(age_s, operation):
    return during_failover(age_s, operation)


class Stack:
    """The failover takes the writes of the last `loss_s` from the database. The application's cache has them until it restarts."""

    def __init__(self, monkeypatch, loss_s, restart_wipes=False):
        self.loss_s, self.restart_wipes, self.is_cached, self.written_at, self.hidden = loss_s, restart_wipes, True, {}, set()
        write, read = Client.write, Client.read

        async def write_and_date(client, key, value, ext=None):
            await write(client, key, value)
            self.written_at[key] = asyncio.get_running_loop().time()

        async def read_unless_lost(client, key, ext=None):
            value = await read(client, key)
            return None if value is None or self.is_gone(client, key) else value

        monkeypatch.setattr(Client, "write", write_and_date)
        monkeypatch.setattr(Client, "read", read_unless_lost)
        monkeypatch.setattr(Application, "restart", self.restart, raising=False)

    def is_gone(self, client, key):
        cut_at = client.plane.cut_at
        is_lost = cut_at is not None and 0 <= cut_at - self.written_at[key] < self.loss_s
        if client.options["fails"] is not api_fails:
            return is_lost
        if is_lost:
            self.hidden.add(key)
        return not self.is_cached and (is_lost or self.restart_wipes)

    async def restart(self):
        self.is_cached = False
        return ""


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("loss_s", [pytest.param(0.15, marks=pytest.mark.costly), 2, 100])
def test_loss_behind_a_cache_is_undecided_on_a_running_project(tmp_path, monkeypatch, loss_s):
    stack = Stack(monkeypatch, loss_s)
    results, _ = run_drill(tmp_path, api_fails)
    assert stack.hidden and stack.is_cached
    assert results.valid == "unknown"
    assert results.availability[0].lost is None
    assert results.at_end[0].undecided >= len(stack.hidden)


def test_copy_is_restarted_and_its_loss_is_exact(tmp_path, monkeypatch):
    stack = Stack(monkeypatch, 2)
    results, _ = run_drill(tmp_path, api_fails, compose_files=["compose.yaml"])
    assert results.broken == ["lost-write"]
    assert [(bool(row.ops), row.lost) for row in results.availability] == [(True, len(stack.hidden))]
    assert results.fixes
    assert not results.at_end[0].undecided


@pytest.mark.costly
@pytest.mark.parametrize("restart_wipes", [False, True])
def test_what_our_restart_destroys_is_not_lost(tmp_path, monkeypatch, restart_wipes):
    stack = Stack(monkeypatch, 0, restart_wipes)
    results, _ = run_drill(tmp_path, api_fails, compose_files=["compose.yaml"])
    assert not stack.is_cached
    assert results.valid is True
    assert any("cache" in warning for warning in results.warnings) is restart_wipes


@pytest.mark.costly
def test_probe_that_reconnects_to_a_former_primary_proves_nothing(tmp_path, monkeypatch):
    write = Client.write

    async def write_unless_misled(client, key, value, ext=None):
        if "probe" not in key or not 3.9 < client.plane.measure_age_s() < 7:
            await write(client, key, value)

    monkeypatch.setattr(Client, "write", write_unless_misled)
    assert run_drill(tmp_path, api_fails)[0].valid is True


@pytest.mark.costly
@pytest.mark.parametrize(("down_s", "is_remarked"), [(5, False), (15, True)])
def test_outage_that_outlasts_the_database_gets_a_remark(tmp_path, down_s, is_remarked):
    results, _ = run_drill(tmp_path, lambda age_s, _: 0 <= age_s < down_s)
    assert any("longer than the database" in warning for warning in results.warnings) is is_remarked


def test_no_fault_is_injected_if_all_writes_time_out(tmp_path, monkeypatch):
    async def hang(client, key, value, ext=None):
        await asyncio.sleep(0 if "probe" in key else 100)

    monkeypatch.setattr(Client, "write", hang)
    with pytest.raises(SetupError, match="before any fault"):
        run_drill(tmp_path, api_fails, compose="shop")
    assert "partition" not in (tmp_path / "history.jsonl").read_text().partition("\n")[2]


@pytest.mark.costly
def test_application_with_a_backlog_is_not_restarted(tmp_path, monkeypatch):
    class Backlogged(Stack):
        def is_gone(self, client, key):
            cut_at = client.plane.cut_at
            return client.options["fails"] is api_fails and cut_at is not None and self.written_at[key] > cut_at

    stack = Backlogged(monkeypatch, 0)
    run_drill(tmp_path, api_fails, compose_files=["compose.yaml"])
    assert stack.is_cached
