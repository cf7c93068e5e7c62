"""How the SQL clients route statements and handle errors, without a server."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.targets.sql.client import SqlClient

N1, N2 = Node("n1", 0), Node("n2", 1)


class RecordingConnection:
    """A mock connection that records statements. `fails` maps a statement's first word to the error that it raises."""

    def __init__(self, node, fails):
        self.node, self.fails, self.asked, self.broken = node, fails, [], False

    async def ask(self, statement, *values):
        self.asked.append(statement.split()[0])
        if self.asked[-1] in self.fails:
            raise self.fails[self.asked[-1]]
        return []

    async def close(self):
        self.broken = True


class Client(SqlClient):
    """A client of n2, which is a replica of n1."""

    PUT = APPEND = ADD_TO = "insert {0}"
    READ_ONLY = ("1290",)

    def __init__(self, reads="primary", primary=N1, **fails):
        super().__init__(Access(N2, SimpleNamespace(run_id="test"), {"reads": reads, "appends": "in-place"}, 1.0))
        self.primary, self.fails, self.wires = primary, fails, []

    async def connect(self, access):
        self.wires.append(RecordingConnection(access.node.name, self.fails))
        return self.wires[-1]

    async def is_replica(self, wire):
        return self.primary is None or wire.node != self.primary.name

    async def find_primaries(self):
        return [self.primary] if self.primary else []

    async def use_run_tables(self, wire, makes):
        wire.asked.append(f"enter {makes}")

    async def begin(self, whom):
        await self.ask(whom, "begin")

    async def unused(self, *_):
        raise NotImplementedError

    update_rows = insert_new = take_first = take_lock = unused

    def sent(self):
        return [(wire.node, *wire.asked) for wire in self.wires if wire.asked]


async def test_statements_go_to_primary_except_reads_with_reads_any():
    client = Client()
    await client.write("k", 1)
    await client.read("k")
    assert client.sent() == [("n1", "enter True", "insert", "select")]
    client = Client(reads="any")
    await client.write("k", 1)
    await client.txn([["r", "k", None]])
    await client.txn([["r", "k", None], ["append", "k", 1]])
    assert client.sent() == [
        ("n1", "enter True", "insert", "begin", "select", "insert", "commit"),
        ("n2", "enter False", "begin", "select", "commit"),
    ]


async def test_without_a_primary_nothing_is_sent():
    with pytest.raises(Definite, match="not sent: no node is the primary"):
        await Client(primary=None).write("k", 1)


async def test_client_finds_new_primary_after_read_only_error():
    client = Client(insert=Definite("1290 --read-only"))
    with pytest.raises(Definite):
        await client.write("k", 1)
    client.primary, client.fails = N2, {}
    await client.write("k", 1)
    assert client.sent() == [("n1", "enter True", "insert"), ("n2", "enter True", "insert")]


@pytest.mark.parametrize(
    ("fails", "proves", "last"),
    [
        ({"insert": Indefinite("lost")}, Definite, "insert"),  # the server rolls back what was never committed
        ({"insert": Definite("1213")}, Definite, "rollback"),
        ({"commit": Definite("1213")}, Definite, "commit"),
        ({"commit": Indefinite("lost")}, Indefinite, "commit"),
    ],
)
async def test_only_a_failed_commit_can_be_indefinite(fails, proves, last):
    client = Client(**fails)
    with pytest.raises(proves) as raised:
        await client.txn([["append", "k", 1]])
    assert type(raised.value) is proves and client.wires[-1].asked[-1] == last


async def test_lost_commit_of_read_only_transaction_is_definite():
    with pytest.raises(Definite):
        await Client(commit=Indefinite("lost")).txn([["r", "k", None]])
