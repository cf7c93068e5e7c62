"""Checks that the client of every SQL database must pass, on a primary with a replica."""

import asyncio

import pytest

from splitbrain.harness.core.errors import Definite


async def check_all_capabilities(lab, overtaken):
    """Exercise every capability, with n1 as the primary and n2 as a replica.

    `overtaken` is the expected error of a transaction that writes a value which another one changed after it was read.
    """
    client, other = await lab.client("n2"), await lab.client("n1")  # the first one's writes go to the primary
    assert await client.read("t-r") is None
    await client.write("t-r", {"a": [1, "x y"]})
    assert await client.read("t-r") == {"a": [1, "x y"]}
    assert await client.cas("t-c", None, 1) and await client.cas("t-c", 1, 2) and not await client.cas("t-c", 1, 3)
    mops = [["append", "t-l", 1], ["r", "t-l", None], ["append", "t-l", 2]]
    assert await client.txn(mops) == [["append", "t-l", 1], ["r", "t-l", [1]], ["append", "t-l", 2]]
    assert await client.rw_txn([["w", "t-w", 4], ["r", "t-w", None]]) == [["w", "t-w", 4], ["r", "t-w", 4]]
    for value in (1, 2, 2):
        await client.add("t-s", value)
        await client.enqueue("t-q", value)
        await client.increase("t-n", value)
    assert sorted(await client.elements("t-s")) == [1, 2] and await client.value("t-n") == 5
    assert await client.dequeue("t-q") == 1 and await client.drain("t-q") == [2, 2] and await client.dequeue("t-q") is None
    await client.transfer("t-a", "t-b", 5)
    assert await other.balances(["t-a", "t-b", "t-x"]) == {"t-a": -5, "t-b": 5}
    assert await client.insert_if_none("t-k", 0, 1) and not await other.insert_if_none("t-k", 1, 2)

    for value in (3, 11, 7):
        await client.insert("t-p", value)
        await client.push("t-t", value)
    assert [await other.take_largest("t-p"), await other.pop("t-t")] == [11, 7]
    assert [await client.increment("t-i"), await other.increment("t-i"), await client.current("t-i")] == [1, 2, 2]
    assert await client.next_id() != await other.next_id()
    assert (await client.acquire("t-m")).ext == {"token": 1} and await other.acquire("t-m") is False
    with pytest.raises(Definite, match="not released"):
        await other.release("t-m")
    assert await other.acquire("t-m") is False
    await client.release("t-m")
    assert (await other.acquire("t-m")).ext == {"token": 2}
    await client.ask_write("delete from locks")  # as if the server had lost its last writes
    with pytest.raises(Definite, match="not released"):
        await other.release("t-m")
    assert await client.acquire("t-m")

    async def conflicting_body(txn):
        read = await txn.get("t-o")
        await other.transaction(lambda txn: txn.put("t-o", 9))
        await txn.put("t-o", read)

    with pytest.raises(Definite, match=overtaken):
        await client.transaction(conflicting_body)
    assert await client.read("t-o") == 9  # the connection is still usable
    await wait_until_caught_up(lab)
    dumped = await client.dump("t-")
    assert dumped == await other.dump("t-") and dumped["t-l"] == [1, 2] == dumped["t-s"] and dumped["t-o"] == 9
    local_reader = lab.target.client(lab.access("n2")._replace(options={**lab.target.opt, "reads": "any"}))
    await local_reader.open()
    assert await local_reader.txn([["r", "t-l", None]]) == [
        ["r", "t-l", [1, 2]]
    ]  # at the replica, which has no serializable transactions in PostgreSQL
    await local_reader.write("t-r", 5)
    for each in (client, other, local_reader):
        await each.close()


async def wait_until_caught_up(lab):
    while await lab.target.in_sync(lab.access("n2")) is not None:
        await asyncio.sleep(0.02)
