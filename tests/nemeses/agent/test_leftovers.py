"""Tests that a dead run's leftovers are found in either shared record."""

import os
import subprocess
import sys

import pytest

from splitbrain.nemeses.agent import leftovers
from splitbrain.nemeses.agent.limits import rlimits
from splitbrain.nemeses.agent.links.bridge_table import BridgeTable
from splitbrain.nemeses.agent.links.receiver_table import list_tables
from splitbrain.nemeses.agent.processes.process import identify_process
from splitbrain.nemeses.agent.processes.values import process_key
from splitbrain.nemeses.agent.undo.claims import Claims
from splitbrain.nemeses.agent.undo.kinds import KINDS, ValueKind
from splitbrain.nemeses.agent.undo.shared_record import HOST

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

RUN = f"dead{os.getpid()}"


@pytest.fixture
def service():
    process = subprocess.Popen([sys.executable, "-Ic", "import time; time.sleep(60)"])
    yield process.pid
    process.kill()
    process.wait()


def descriptors(pid):
    return rlimits.read_rlimit(pid, "fds")[0]


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root: healing lists the machine's nftables tables")
@pytest.mark.parametrize("place", ["", HOST])
def test_dead_runs_claims_are_released_in_either_record(service, place):
    before, where = descriptors(service), process_key(identify_process(service))
    claims = Claims()
    claims.configure(RUN, 60.0, place)
    assert claims.acquire("fds", {where: 5})[where].value == 5 == descriptors(service)
    assert leftovers.heal(RUN, []) == ([f"fds of process {service}"], [])
    assert descriptors(service) == before and leftovers.heal(RUN, []) == ([], [])


class Stubborn(ValueKind):
    """A value that cannot be written for a while."""

    name = "stubborn"
    value, writable = 1, True

    def read(self, where):
        return self.value

    def write(self, where, value):
        if not self.writable:
            raise PermissionError(1, "not now")
        self.value = value

    def combine(self, was, wants):
        return min(wants)


def test_interrupted_then_failed_restore_is_finished_by_the_next_harness(tmp_path, monkeypatch):
    kind = Stubborn()
    monkeypatch.setitem(KINDS, kind.name, kind)
    ours, theirs = Claims(), Claims()
    ours.configure("ours", 60.0, str(tmp_path / "record"))
    theirs.configure("theirs", 60.0, str(tmp_path / "record"))
    assert ours.acquire(kind.name, {"x": 0})["x"].value == 0 == kind.value
    with ours.record.transaction() as content:
        content["things"]["stubborn x"]["by"].clear()  # killed before it could write the original
    kind.writable = False
    assert ours.release_all() == ([], ["stubborn of x: [Errno 1] not now"])
    kind.writable = True
    assert theirs.acquire(kind.name, {"x": -1})["x"].was == 1 and kind.value == -1
    assert theirs.release_all() == (["stubborn of x"], []) and kind.value == 1


def test_claims_of_an_unknown_kind_are_left_for_the_newer_version(tmp_path):
    ours, newer = Claims(), Claims()
    ours.configure("ours", 60.0, str(tmp_path / "record"))
    newer.configure("newer", -60.0, str(tmp_path / "record"))
    newer.announce("anything", 1)
    with ours.record.transaction() as content:
        content["things"]["novelty 5"] = {"was": 1, "ours": [2], "by": {"newer": 2}}
    ours.renew()
    assert newer.release_all() == ([], ["novelty 5: only the version of Splitbrain that changed it can restore it"])
    assert "novelty 5" in ours.record.read()["things"]


def test_tables_are_found_although_nft_prints_invalid_json_for_a_table_with_a_flag(tmp_path, monkeypatch):
    tables = "table inet firewalld\ntable inet splitbrain_a\ntable bridge splitbrain_b\n"
    (tmp_path / "nft").write_text(f"""#!/bin/sh\n[ "$1" = -j ] && echo '{{"nftables": [{{"table": {{"flags": ' || printf '{tables}'\n""")
    (tmp_path / "nft").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert list_tables() == ["splitbrain_a"]
    assert BridgeTable("b", 0).exists() and not BridgeTable("a", 0).exists()
