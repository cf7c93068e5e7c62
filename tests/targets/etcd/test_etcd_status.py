"""What is read from an etcd member for its invariants, with scripted answers in place of the member."""

from types import SimpleNamespace

import pytest

import splitbrain as sb
from splitbrain.targets.etcd.status import HASH_PATH, StatusReader, list_invariants
from splitbrain.targets.http_json import JsonConnection

ACCESS = sb.Access(sb.Node("n1", 0), SimpleNamespace(endpoint=lambda node, port: ("127.0.0.1", port)), {"reads": "linearizable"}, 1.0)


@pytest.fixture
def member(monkeypatch):
    """A member at revision 70. Its `process` stands in for the streams of each connection, and `paths` lists the requests."""
    member = SimpleNamespace(process=object(), paths=[], compaction=-1, key_count="3")

    async def post(connection, path, body):
        connection.streams = member.process
        member.paths.append(path)
        answers = {
            "/v3/maintenance/status": {"header": {"revision": "70"}, "raftTerm": "2", "raftIndex": "10"},
            "/v3/kv/range": {"count": member.key_count},
            HASH_PATH: {"hash": 123, "compact_revision": member.compaction},
        }
        return 200, answers[path]

    monkeypatch.setattr(JsonConnection, "post", post)
    return member


async def test_a_member_that_the_run_started_is_hashed_at_a_round_revision(member):
    status = await StatusReader(ACCESS, is_attached=False).read()
    del status["boot"]
    assert status == {"applied_term": 2, "commit": 10, "applied": 0, "revision_and_compaction": [64, -1], "hash": 123}


async def test_an_attached_member_is_asked_only_for_its_status(member):
    await StatusReader(ACCESS, is_attached=True).read()
    assert member.paths == ["/v3/maintenance/status"]
    assert {invariant.rule.kind for invariant in list_invariants(is_attached=True)} == {"never-decreases"}


async def test_a_new_connection_counts_as_a_restart(member):
    reader = StatusReader(ACCESS, is_attached=True)
    first, second = await reader.read(), await reader.read()
    member.process = object()
    assert first["boot"] == second["boot"] != (await reader.read())["boot"]


@pytest.mark.parametrize(("key_count", "is_hashed"), [("3", True), ("0", False)])
async def test_the_hash_of_a_compacted_store_without_keys_is_not_compared(member, key_count, is_hashed):
    member.compaction, member.key_count = 50, key_count
    assert ("hash" in await StatusReader(ACCESS, is_attached=False).read()) is is_hashed
