"""The relay between services, on loopback: what each fault does to a real connection, and which messages belong to a trial."""

import asyncio
import contextlib
import socket
import struct

import pytest

from splitbrain.nemeses.intercept.connection import Connection
from splitbrain.nemeses.intercept.dns import parse_answer, parse_failure
from splitbrain.nemeses.intercept.outside import Outside
from splitbrain.nemeses.intercept.ports import list_listening_ports, open_diagnostics
from splitbrain.nemeses.intercept.protocols import create_parser
from splitbrain.nemeses.intercept.protocols.exchange import Exchange
from splitbrain.nemeses.intercept.traffic import Traffic, Trap

ROUTE = ("worker", "payments")
HEAD, BODY = b"PUT /charges/7 HTTP/1.1\r\nHost: p\r\nContent-Length: 2\r\n\r\n", b"{}"
ANSWER = b"HTTP/1.1 201 Created\r\nContent-Length: 4\r\n\r\n[12]"


@contextlib.asynccontextmanager
async def relayed(fault, following=b""):
    """Yield a client's streams, the trap, and the requests that reached a server which acts on the head of a request."""
    traffic, received = Traffic(), []
    trap = Trap(fault, *ROUTE, "PUT /charges/*", "request", 1, True)
    traffic.begin(["7"], [], [trap] if fault else [])

    async def serve(reader, writer):
        with contextlib.suppress(asyncio.IncompleteReadError, OSError), contextlib.closing(writer):
            while True:
                received.append(await reader.readuntil(b"\r\n\r\n"))
                await reader.readexactly(len(BODY))
                writer.write(ANSWER[:-2])
                await asyncio.sleep(0.01)
                writer.write(ANSWER[-2:])

    def connect():
        return asyncio.open_connection(*server.sockets[0].getsockname())

    async def relay(reader, writer):
        await Connection(traffic, ROUTE, "worker_1", (reader, writer), await connect(), connect).run()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server, await asyncio.start_server(relay, "127.0.0.1", 0) as front:
        reader, writer = await asyncio.open_connection(*front.sockets[0].getsockname())
        writer.write(HEAD)
        await asyncio.sleep(0)
        writer.write(BODY + following)
        with contextlib.closing(writer):
            yield reader, trap, received, traffic


@pytest.mark.parametrize(("fault", "deliveries"), [("", 1), ("duplicate", 2)])
async def test_the_client_gets_the_answer_unchanged(fault, deliveries):
    async with relayed(fault) as (reader, trap, received, traffic):
        assert await reader.readexactly(len(ANSWER)) == ANSWER
        assert received == [HEAD] * deliveries and trap.state.get("answer") == ("201 Created" if fault else None)
        [message] = traffic.take_log()
        assert (message["name"], message["answer"], message["values"]) == ("PUT /charges/*", "201 Created", ["7"])


@pytest.mark.parametrize(("fault", "deliveries"), [("lost-request", 0), ("lost-answer", 1), ("crash-before", 0), ("crash-after", 1)])
async def test_a_lost_message_resets_the_connection_and_no_byte_of_the_answer_arrives(fault, deliveries):
    async with relayed(fault) as (reader, trap, received, traffic):
        await trap.fired.wait()
        reading = asyncio.ensure_future(reader.read(100))
        if fault.startswith("crash"):  # the sender must not learn anything before it is killed
            await asyncio.wait([reading], timeout=0.05)
            assert not reading.done() and traffic.frozen == {"worker_1"}
            trap.released.set()
        with pytest.raises(ConnectionResetError):
            await reading
        assert len(received) == deliveries and trap.state["verified"] and trap.state["answer"] == "201 Created" * deliveries


async def test_a_request_that_is_lost_with_another_is_logged_as_refused():
    async with relayed("lost-request", HEAD.replace(b"charges", b"mails") + BODY) as (_, trap, received, traffic):
        await trap.fired.wait()
        assert received == [] and [each["answer"] for each in traffic.take_log()] == ["", "error not delivered"]


async def test_a_held_message_goes_on_when_it_is_released():
    async with relayed("race") as (reader, trap, received, _):
        await trap.fired.wait()
        await asyncio.sleep(0.05)
        assert received == []
        trap.released.set()
        assert await reader.readexactly(len(ANSWER)) == ANSWER


def send(traffic, name, text="", answer_text="", **traits):
    exchange = Exchange(name, text, **traits)
    trap = traffic.note_request(ROUTE, "worker_1", exchange)
    exchange.answer_text, exchange.empty = answer_text, not answer_text
    return traffic.note_answer(ROUTE, "worker_1", exchange) or trap


def test_background_traffic_is_told_from_a_trials_by_values():
    traffic = Traffic()
    for _ in range(3):
        send(traffic, "INSERT objects", "heartbeat 1")
        send(traffic, "SELECT jobs")
        send(traffic, "SELECT settings", answer_text="on")
    traffic.begin(["1", "17", "aBcDeFgH"], [], [])
    for name, text, answer in [
        ("INSERT objects", "heartbeat 1", ""),  # it carried 1 when idle
        ("INSERT objects", "heartbeat 170", ""),
        ("INSERT objects", "order 17", ""),
        ("SELECT jobs", "", ""),
        ("SELECT jobs", "", "job 5"),
        ("SELECT settings", "", "on"),
        ("GET /b/aBcDeFgH", "/b/aBcDeFgH", ""),
    ]:
        send(traffic, name, text, answer)
    send(traffic, "BRPOP jobs", waits=True)
    send(traffic, "BRPOP jobs", answer_text="job", waits=True)
    assert [(each["name"], each["on"]) for each in traffic.take_log()] == [
        ("INSERT objects", "request"),
        ("SELECT jobs", "answer"),
        ("GET /b/*", "request"),
        ("BRPOP jobs", "answer"),
    ]


def test_a_rare_background_request_counts_if_it_follows_the_trials_own():
    traffic = Traffic()
    send(traffic, "SELECT finish_job()", "3")
    traffic.begin(["17"], [], [])
    for name in ("SELECT finish_job()", "POST /charges", "SELECT finish_job()"):
        send(traffic, name, "4")
    assert [each["name"] for each in traffic.take_log()] == ["POST /charges", "SELECT finish_job()"]


def test_a_trap_takes_the_nth_message_of_its_own_trial_once():
    traffic, trap = Traffic(), Trap("lost-answer", *ROUTE, "COMMIT", "request", 2, True)
    traffic.begin(["17"], ["earlier"], [trap])
    assert [send(traffic, "COMMIT", text) for text in ("earlier", "17", "18", "17", "17")] == [None, None, None, trap, None]


def test_a_trap_at_a_message_without_values_waits_until_the_worker_has_the_trials_job():
    traffic, trap = Traffic(), Trap("lost-answer", *ROUTE, "ACK", "request", 1, False, after_value=True)
    traffic.begin(["17"], [], [trap])
    assert [send(traffic, *each) for each in (["ACK"], ["POST", "17"], ["ACK"])] == [None, None, trap]


def build_dns_answer(name, address):
    question = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0\0\1\0\1"
    alias, record = (
        b"\xc0\x0c" + struct.pack("!HHIH", 5, 1, 9, 2) + b"\xc0\x0c",
        b"\xc0\x0c" + struct.pack("!HHIH", 1, 1, 9, 4) + bytes(address),
    )
    return (
        b"\x45" + bytes(19) + struct.pack("!HHHH", 53, 9999, 0, 0) + struct.pack("!6H", 1, 0x8180, 1, 2, 0, 0) + question + alias + record
    )


def build_dns_failure(name):
    return build_dns_answer(name, [0, 0, 0, 0]).replace(struct.pack("!3H", 0x8180, 1, 2), struct.pack("!3H", 0x8183, 1, 0))


def test_only_outside_names_that_did_not_resolve_are_listed():
    outside, resolved = Outside([]), build_dns_answer("mock.shop.test", [192, 0, 2, 1])
    outside.note_lookup(*parse_answer(resolved))
    for name in ("SMTP.provider.test", "smtp.provider.test.corp.test", "db", "db.corp.test", "mock.shop.test"):
        outside.note_failure("s", parse_failure(build_dns_failure(name)))
    assert outside.list_unresolved() == [("s", "smtp.provider.test", 0)]
    assert not parse_failure(resolved) and not any(parse_failure(build_dns_failure("a.test")[:length]) for length in range(50))


def test_hosts_are_allowed_and_listed_by_name():
    outside, packet = Outside(["*.pay.test", "10.0.0.0/8"]), build_dns_answer("API.pay.test", [192, 0, 2, 1])
    assert outside.note_lookup(*parse_answer(packet)) == {"192.0.2.1"}
    assert outside.note_lookup(*parse_answer(build_dns_answer("pay.test.evil.test", [192, 0, 2, 2]))) == set()
    outside.attempts = {("s", "192.0.2.1", 443), ("s", "192.0.2.2", 443), ("s", "192.0.2.3", 25)}
    assert outside.list_blocked() == [("s", "192.0.2.3", 25), ("s", "pay.test.evil.test", 443)]
    assert all(parse_answer(packet[:length]) == ("", []) for length in range(len(packet)))


def test_ports_on_loopback_are_not_intercepted():
    with open_diagnostics() as diagnostics, socket.create_server(("127.0.0.1", 0)) as local, socket.create_server(("", 0)) as served:
        ports = list_listening_ports(diagnostics)
        assert served.getsockname()[1] in ports and local.getsockname()[1] not in ports


def test_a_pop_that_returns_nothing_is_no_message_even_if_it_was_never_seen_idle():
    traffic, parser = Traffic(), create_parser()
    traffic.begin([], [], [])
    for answer in (b"$-1\r\n", b"$3\r\njob\r\n"):
        [exchange] = parser.feed_request(b"*2\r\n$4\r\nLPOP\r\n$4\r\njobs\r\n")
        traffic.note_request(ROUTE, "worker_1", exchange)
        traffic.note_answer(ROUTE, "worker_1", *parser.feed_answer(answer))
    assert [(each["name"], each["on"], each["answer"]) for each in traffic.take_log()] == [("LPOP jobs", "answer", "a value")]
