"""The recorder with the relay's entrance, on loopback: which requests count, what each changed, and that clients are served as usual."""

import asyncio
import contextlib
import http.client

import h2.connection
import h2.events
import pytest

from splitbrain.harness.apps.recording import recorder, watching
from splitbrain.harness.apps.recording.sending import describe_answer, send_again
from splitbrain.harness.apps.scenarios.stores.discovery import Opened
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.secrets.masking import clear_secrets, mask
from splitbrain.harness.store.trials import TrialLog
from splitbrain.nemeses.intercept.entrance import turns
from splitbrain.nemeses.intercept.entrance.visits import Visit
from splitbrain.nemeses.intercept.protocols.exchange import Exchange
from tests.harness.apps.recording.recorded_site import Site

CLIENT_HELLO = b"\x16\x03\x01\x00\x06\x01\x00\x00\x02\x03\x03"


@pytest.fixture
async def site(monkeypatch):
    for name in ("IDLE_S", "FIRST_QUIET_S"):
        monkeypatch.setattr(watching, name, 0.0)
    monkeypatch.setattr(recorder, "CALL_S", 0.02)
    site = Site()

    async def record(use):
        async def run_command(command):
            return await use() or 0

        monkeypatch.setattr(recorder, "run_command", run_command)
        tracker = ChangeTracker(TrialLog("", []))
        tracker.watch(site.opened)
        return await asyncio.wait_for(recorder.record(site, site, tracker, ["true"], print), 60)

    site.record = record
    await site.start()
    yield site
    site.close()
    clear_secrets()


async def send(address, *requests, body=None, **headers):
    """Send requests on one connection, and return their statuses."""

    def exchange():
        with contextlib.closing(http.client.HTTPConnection(*address, timeout=30)) as connection:
            for request in requests:
                connection.request(*request.split(), body, {name.replace("_", "-"): value for name, value in headers.items()})
                with connection.getresponse() as response:
                    response.read()
                    yield response.status

    return await asyncio.to_thread(lambda: list(exchange()))


async def converse(address, *steps):
    """Send each even step, and read up to each odd one. Return the open connection's streams."""
    reader, writer = await asyncio.open_connection(*address)
    for sent, expected in zip(steps[::2], steps[1::2], strict=True):
        writer.write(sent)
        await reader.readuntil(expected)
    return reader, writer


def list_rows(request):
    return sorted((row.table, row.after["name"]) for row in request.ledger.rows.values())


async def test_a_request_counts_if_it_writes_or_is_refused_on_a_route_that_writes(site):
    async def use():
        requests = ["GET /", "POST /add/users/1", "POST /add/users/1", "GET /add/likes/2", "POST /add/sessions/3", "POST /search", "HEAD /"]
        assert await send(site.doors[80], *requests) == [200, 201, 409, 201, 201, 200, 200]
        return 3

    recording = await site.record(use)
    assert [(each.number, each.route, each.is_refused, each.shape, list_rows(each)) for each in recording.requests] == [
        (2, "POST /add/users/*", False, "201 {id}", [("users", "1")]),
        (3, "POST /add/users/*", True, "409 {error=exists}", []),
        (4, "GET /add/likes/*", False, "201 {id}", [("likes", "2")]),
        (5, "POST /add/sessions/*", False, "201 {id}", [("sessions", "3")]),
    ]
    assert [len(site.checkpoints[each.before]) for each in recording.requests] == [0, 1, 1, 2]
    assert [str(each.point) for each in recording.requests[0].messages] == ["web -> db: INSERT users"]
    assert recording.others == {"read": 2, "without an effect": 1} and recording.exit_code == 3
    assert [each.route for each in recording.reads] == ["GET /", "POST /search", "HEAD /"]
    assert [each.number for each in recording.list_all()] == list(range(1, 8))
    assert recording.requests[0].list_written_tables() == {("db", "users")}
    assert "exit code 3" in recording.notes[0] and recording.notes[1].endswith("POST /search")


async def test_each_of_many_concurrent_requests_has_its_own_checkpoint_and_changes(site):
    async def use():
        assert await asyncio.gather(*(send(site.doors[80], f"POST /add/users/{n}", "GET /") for n in range(12))) == [[201, 200]] * 12

    requests = (await site.record(use)).requests
    assert [list_rows(each) for each in requests] == [[("users", each.target.rpartition("/")[2])] for each in requests]
    assert [len(site.checkpoints[each.before]) for each in requests] == list(range(12))


async def test_late_work_is_the_requests_and_a_tests_own_write_is_not(site, monkeypatch):
    monkeypatch.setattr(watching, "FIRST_QUIET_S", 0.3)

    async def use():
        await send(site.doors[80], "POST /add/users/0")
        site.rows["fixtures", 0] = {"name": "direct"}
        await send(site.doors[80], "POST /late/mails/1", "POST /late/mails/2", "POST /add/users/3")

    requests = (await site.record(use)).requests
    assert [list_rows(each) for each in requests] == [[("users", "0")], [("mails", "1")], [("mails", "2")], [("users", "3")]]
    assert [(each.late, bool(each.late_s)) for each in requests] == [(set(), False), *[({"mails"}, True)] * 2, (set(), False)]
    assert [len(site.checkpoints[each.before]) for each in requests] == [0, 2, 3, 4]


async def test_repeats_are_left_out_once_their_late_work_has_taken_too_long(site, monkeypatch):
    monkeypatch.setattr(watching, "FIRST_QUIET_S", 0.2)
    monkeypatch.setattr(watching, "REPEATING_S", 0)

    async def use():
        await send(site.doors[80], *(f"POST /late/mails/{n}" for n in range(6)), "POST /add/users/9")

    recording = await site.record(use)
    assert [list_rows(each) for each in recording.requests] == [*([("mails", str(n))] for n in range(3)), [("users", "9")]]
    assert recording.others == {"repeated": 3} and "leaves out 3 requests" in recording.notes[0]


async def test_streams_and_long_polls_do_not_block_other_requests(site, monkeypatch):
    monkeypatch.setattr(recorder, "READ_PATIENCE_S", 0.01)

    async def use():
        _, socket = await converse(site.doors[80], b"GET /ws HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\n\r\n", b"101", b"ping", b"PING")
        _, events = await converse(site.doors[80], b"GET /events HTTP/1.1\r\nHost: a\r\n\r\n", b"event-stream")
        poll = asyncio.create_task(send(site.doors[80], "GET /poll"))
        while not site.seen:
            await asyncio.sleep(0.005)
        assert await send(site.doors[80], "POST /add/users/1") == [201] and await poll == [200]
        socket.close()
        events.close()

    recording = await site.record(use)
    assert [list_rows(each) for each in recording.requests] == [[("users", "1")]] and recording.others == {"WebSocket": 1, "stream": 2}
    assert recording.notes == ["the messages of 1 WebSocket were passed on, but not recorded"]


async def test_static_files_need_no_turn_but_a_pixel_that_writes_does(site):
    async def use():
        await send(site.doors[80], *(f"GET /static/{n}.gif" for n in range(5)), "GET /add/opens/1.gif", "GET /add/opens/2.gif")

    recording = await site.record(use)
    assert [each.number for each in recording.requests] == [2, 3] and recording.others == {"static": 5}


@pytest.mark.parametrize(
    "steps",
    [
        (b"POST /add/users/1 HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n", b"100", b"ab", b"201"),
        (b"POST /add/users/1 HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n", b"201"),
        (b"POST /add/users/1 HTTP/1.0\r\nContent-Length: 2\r\n\r\nab", b"201"),
        (b"POST /add/users/1 HTTP/1.1\r\nHost: a\r\nUpgrade: h2c\r\nHTTP2-Settings: AA\r\nContent-Length: 2\r\n\r\nab", b"201"),
        (b"POST /add/users/1 HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nab\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n", b"200"),
    ],
)
async def test_a_request_is_sent_again_as_it_came(site, steps):
    async def use():
        (await converse(site.doors[80], *steps))[1].close()

    [request] = (await site.record(use)).requests
    site.rows.clear()
    answer = await asyncio.to_thread(send_again, request, site)
    assert (answer.value, describe_answer(answer), request.problem) == ({"id": 7}, request.shape, "")
    assert site.seen[0] == site.seen[-1] == ("POST", "/add/users/1", b"ab")


async def test_the_streams_of_one_http2_connection_take_turns(site):
    async def use():
        reader, writer = await asyncio.open_connection(*site.doors[81])
        client, ended = h2.connection.H2Connection(), []
        client.receive_data(await reader.read(1000))  # this server speaks first
        client.clear_outbound_data_buffer()
        client.initiate_connection()
        for n in (1, 3, 5):
            client.send_headers(n, [(":method", "POST"), (":scheme", "http"), (":authority", "a"), (":path", f"/add/users/{n}")])
        unsent = {n: b"%d" % n * 100_000 for n in (5, 3, 1)}  # those that wait would use up the connection's window
        while len(ended) < 3:
            for n in unsent:
                while size := min(len(unsent[n]), client.local_flow_control_window(n), 16000) if unsent[n] else 0:
                    client.send_data(n, unsent[n][:size], end_stream=size == len(unsent[n]))
                    unsent[n] = unsent[n][size:]
            writer.write(client.data_to_send())
            ended += [each.stream_id for each in client.receive_data(await reader.read(1000)) if isinstance(each, h2.events.StreamEnded)]
        writer.close()

    requests = (await site.record(use)).requests
    assert [(each.data, list_rows(each)) for each in requests] == [(b"%d" % n * 100_000, [("users", str(n))]) for n in (1, 3, 5)]
    site.rows.clear()
    assert describe_answer(await asyncio.to_thread(send_again, requests[2], site)) == requests[2].shape == "201 {id}"
    assert site.seen[-1] == ("POST", "/add/users/5", requests[2].data)


async def test_requests_in_tls_are_recorded_behind_the_proxy_and_a_call_back_is_not_held(site, monkeypatch):
    monkeypatch.setattr(recorder, "WRITE_PATIENCE_S", 1000)
    proxy = await site.add_door(Visit("", "nginx", 443), await site.listen(echo))
    behind = await site.add_door(Visit("nginx", "web", 80), site.inner[80])

    async def call_back():
        site.relay._traffic.note_request(("web", "nginx"), "web", exchange := Exchange("POST /add/hooks/*"))
        assert await send(behind, "POST /add/hooks/1") == [201]
        site.relay._traffic.note_answer(("web", "nginx"), "web", exchange)
        return b"{}"

    async def use():
        (await converse(proxy, CLIENT_HELLO, CLIENT_HELLO))[1].close()
        assert await send(behind, "POST /call") == [200]

    site.call_back = call_back
    recording = await site.record(use)
    assert [(each.service, each.route, list_rows(each)) for each in recording.requests] == [("web", "POST /call", [("hooks", "1")])]
    assert recording.notes == []


async def echo(reader, writer):
    with contextlib.closing(writer):
        while data := await reader.read(100):
            writer.write(data)


async def test_any_method_is_recorded_and_another_protocol_is_reported(site):
    async def use():
        assert await send(site.doors[80], "MKCALENDAR /add/calendars/1", "PROPFIND /", "PUT /add/events/2") == [201, 200, 201]
        for service in ("broker", "db"):
            (await converse(await site.add_door(Visit("", service, 1), await site.listen(echo)), b"PUB a 1\r\n", b"PUB"))[1].close()

    recording = await site.record(use)
    assert [each.route for each in recording.requests] == ["MKCALENDAR /add/calendars/*", "PUT /add/events/*"]
    assert recording.notes == [
        "the tests reached broker in another protocol than HTTP; what they sent there was not recorded, and is not tested"
    ]


async def test_other_protocols_pass_unchanged_and_tls_is_explained(site):
    async def greet(reader, writer):
        writer.write(b"220 mail\r\n")
        await echo(reader, writer)

    async def use():
        mail, other = [await site.add_door(Visit("", "web", 1), await site.listen(each)) for each in (greet, echo)]
        for address, *steps in [
            (mail, b"", b"220 mail", b"QUIT\r\n", b"QUIT"),
            (other, b"G", b"G"),
            (other, b"GET / HTTP/1.1\r\nno colon\r\n\r\n", b"no colon"),
            (other, CLIENT_HELLO, CLIENT_HELLO),
        ]:
            (await converse(address, *steps))[1].close()

    with pytest.raises(UsageError, match="the requests to web use TLS, and it passed none on"):
        await site.record(use)


@pytest.mark.parametrize(("code", "problem"), [(0, "sent no HTTP request"), (2, "failed with exit code 2 before it had sent")])
async def test_a_command_without_requests_gets_one_sentence(site, code, problem):
    with pytest.raises(UsageError, match=problem):
        await site.record(lambda: asyncio.sleep(0, code))


async def test_a_huge_upload_arrives_but_is_not_kept(site, monkeypatch):
    monkeypatch.setattr(turns, "MAX_REQUEST_BYTES", 10**5)

    async def use():
        assert await send(site.doors[80], "POST /add/files/1", body=bytes(2 * 10**6)) == [201]

    [request] = (await site.record(use)).requests
    assert len(site.seen[0][2]) == 2 * 10**6 and not request.data and request.problem.startswith("it is an upload of 2 MB")


async def test_a_write_that_cannot_be_observed_is_kept_with_the_reason(site):
    site.opened = Opened([site], {"web": type("Unseen", (), {"reason": "web keeps data in SQLite"})})

    async def use():
        await send(site.doors[80], "POST /save")

    assert [each.problem for each in (await site.record(use)).requests] == ["web keeps data in SQLite"]


async def test_the_client_does_not_see_the_failures_of_reset_pooled_connections(site):
    site.failures = 3

    async def use():
        assert await send(site.doors[80], "POST /add/users/1", body=b"ab") == [201]

    [request] = (await site.record(use)).requests
    assert site.seen == [("POST", "/add/users/1", b"ab")] * 4 and (request.number, request.answer.status) == (1, 201)


@pytest.mark.parametrize(
    ("kind", "body", "operation"),
    [
        ("application/x-www-form-urlencoded", "user%5Bpassword%5D=hunter+2%21&action=sign_up", " (sign_up)"),
        ("application/json", '{"user": {"newPassword": "hunter 2\\u0021"}}', ""),
        ("application/json", '{"query": "mutation M { me: signUp(password: \\"hunter 2!\\") { id } }"}', " (signUp)"),
        ("multipart/form-data; boundary=x", '--x\r\nContent-Disposition: form-data; name="pass"\r\n\r\nhunter 2!\r\n--x--', ""),
    ],
)
async def test_secrets_are_registered_and_routes_hold_no_data(site, kind, body, operation):
    async def use():
        await send(site.doors[80], "POST /add/users/1", body=body, Content_Type=kind, Cookie="lang=en; id=0123456789abcdefg")
        site.write("users", login="ann", name="users")
        await send(site.doors[80], "POST /add/users/ann", Authorization="Basic YW5uOnMzc2FtZSE=")

    assert [each.route for each in (await site.record(use)).requests] == [f"POST /add/users/*{operation}", "POST /add/users/*"]
    assert mask("en hunter 2! 0123456789abcdefg s3same!") == "en *** *** ***"


async def test_a_browser_is_recorded_until_enter_is_pressed(site, monkeypatch):
    async def browse():
        await send(site.doors[80], "POST /add/users/1")
        return "\n"

    monkeypatch.setattr(recorder, "read_line", browse)
    tracker, lines = ChangeTracker(TrialLog("", [])), []
    tracker.watch(site.opened)
    recording = await recorder.record(site, site, tracker, None, lines.append)
    assert (len(recording.requests), recording.exit_code) == (1, None)
    assert lines[0].endswith("press Enter") and lines[1:] == ["  POST /add/users/*: 201 Created"]


async def test_a_write_just_after_the_changes_were_read_is_not_lost(site, monkeypatch):
    call = site.call

    async def write_before_messages(do, **fields):
        if do == "messages" and site.seen and not site.rows:
            site.write("mails", name="1")
        return await call(do, **fields)

    async def use():
        await send(site.doors[80], "POST /save")

    monkeypatch.setattr(site, "call", write_before_messages)
    [request] = (await site.record(use)).requests
    assert list_rows(request) == [("mails", "1")] and request.late == {"mails"}
