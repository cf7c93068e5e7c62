"""The steps of a system file against mock nodes: outcomes, redirects, values as data, the rehearsal, and the clean-up."""

import asyncio
import base64
import ssl
import subprocess
import uuid

import pytest

from splitbrain.harness.clusters.attached.lasting_data import describe_lasting_data
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.secrets.masking import clear_secrets
from splitbrain.targets.system_file.key_log import KeyLog
from tests.targets.programs import find_processes
from tests.targets.system_files import LINES, RUN, load_target, open_store

PRIMARY = """{ http = 'GET /role', ok = { status = 200, json.leader = "{answer.id}" } }"""
CLEANUP = "'DELETE /kv/{key}'"
AWKWARD = "a b'\"$(echo x);&/\n{value}"


@pytest.fixture
async def store():
    async with open_store() as opened:
        yield opened
    KeyLog(RUN).delete()
    clear_secrets()


def connect(target, store, timeout_s=10):
    return target.client(target.access(store.site.nodes[0], store.site, timeout_s))


@pytest.mark.parametrize(
    ("answer", "error"),
    [
        ((421, "", {}), Definite),
        ((200, "", {}), Indefinite),
        ((400, "", {}), Indefinite),
        ((503, "", {}), Indefinite),
        ((307, "", {}), Indefinite),
        ((302, "", {"Location": "http://db2/kv/k"}), Indefinite),
        ((307, "", {"Location": "http://db2:81/kv/k"}), Indefinite),
        ((307, "", {"Location": "http://["}), Indefinite),
        (b"-ERR unknown command\r\n", Indefinite),
        (b"HTTP/1.1 421 X\r\nContent-Length: 9\r\n\r\ncut", Indefinite),
    ],
)
async def test_only_a_declared_answer_is_ok_or_fail(store, tmp_path, answer, error):
    store.override = lambda request: answer
    with pytest.raises(error):
        await connect(load_target(tmp_path), store).write("k", 1)
    assert len(store.requests) == 1


@pytest.mark.parametrize("host", ["db2", "db2.p_default", "p_db2_1:80", "127.0.9.2"])
async def test_a_redirect_is_followed_to_the_node_that_it_names(store, tmp_path, host):
    store.override = lambda request: request.node == "db1" and (307, "", {"Location": f"http://{host}{request.path}"})
    await connect(load_target(tmp_path), store).write("k", 1)
    assert [each.node for each in store.requests] == ["db1", "db2"] and store.data == {"k": "1"}


async def test_a_redirect_to_another_cluster_is_not_followed(store, tmp_path):
    async with open_store() as other:
        port = other.site.endpoint(other.site.nodes[0], 80)[1]
        store.override = lambda request: (307, "", {"Location": f"http://localhost:{port}/kv/k"})
        with pytest.raises(Indefinite, match="status 307"):
            await connect(load_target(tmp_path, port=port), store).write("k", 1)
    assert not other.requests


async def test_the_leader_does_not_answer_for_a_follower(store, tmp_path):
    store.override = lambda request: request.node != "db2" and (307, "", {"Location": "http://db2/role"})
    assert await load_target(tmp_path, primary=PRIMARY).primaries(store.site) == ["n2"]


async def test_a_step_for_the_primary_follows_a_failover(store, tmp_path):
    write = """{ http = 'PUT /kv/{key} {value}', ok = 204, fail = 421, on = "primary" }"""
    client = connect(load_target(tmp_path, primary=PRIMARY, write=write), store)
    await client.write("k", 1)
    answers = {("db2", "PUT"): (421, "", {}), ("db2", "GET"): (200, "{}", {}), ("db3", "GET"): (200, '{"id": 3, "leader": 3}', {})}
    store.override = lambda request: answers.get((request.node, request.method))
    with pytest.raises(Definite):
        await client.write("k", 2)
    await client.write("k", 3)
    assert [each.node for each in store.requests if each.method == "PUT"] == ["db2", "db2", "db3"]


@pytest.mark.parametrize(
    ("declared", "body", "expected"),
    [
        ("missing = 404", "17\n", 17),
        ("missing = 404, value = { json = '0.Value', base64 = true }", '[{"Value": "MTc="}]', 17),
        ("missing = 404, value = 'items.{key}'", '{"items": {"k": 17.0}}', 17),
        ("missing = 404, value.regex = '^{key}: (.*)$'", "a: 1\r\nk: 17\r\n", 17),
        ("missing = { status = 200, text = '^$' }", "17\n", 17),
        ("missing = { status = 200, text = '^$' }", "\n", None),
        ("missing = { status = 200, text = '' }", "", None),
        ("missing = { status = 200, absent = 'kvs.0' }", '{"kvs": []}', None),
        ("missing = { status = 200, absent = 'kvs.0' }", "<h1>starting</h1>", Indefinite),
        ("missing = { status = 200, absent = 'kvs' }, fail = { status = 200, text = 'error' }", '{"error": 1}', Indefinite),
        ("missing = 404, value = 'n'", '{"error": "no leader"}', Indefinite),
        ("missing = 404", "", Indefinite),
    ],
)
async def test_a_key_is_missing_only_if_the_file_says_so(store, tmp_path, declared, body, expected):
    store.override = lambda request: (200, body, {})
    client = connect(load_target(tmp_path, read=f"{{ http = 'GET /kv/{{key}}', ok = 200, {declared} }}"), store)
    if expected is Indefinite:
        with pytest.raises(Indefinite):
            await client.read("k")
    else:
        assert await client.read("k") == expected


@pytest.mark.parametrize(
    ("body", "sent", "content_type"),
    [
        ('{"v": "{value}"}', '{"v": "a&\\""}', "application/json"),
        ("v={value}", "v=a%26%22", "application/x-www-form-urlencoded"),
        ("{value.base64} | Content-Type: text/plain", "YSYi", "text/plain"),
    ],
)
async def test_values_are_escaped_for_their_place(store, tmp_path, body, sent, content_type):
    await connect(load_target(tmp_path, write=f"{{ http = 'PUT /kv/{{key}} {body}', ok = 204 }}"), store).write("a/b", 'a&"')
    (request,) = store.requests
    assert (request.path, request.body, request.headers["Content-Type"]) == ("/kv/a%2Fb", sent, content_type)


@pytest.mark.parametrize(("form", "parse"), [("{key.uuid}", uuid.UUID), ("{key.number}", int)])
async def test_a_key_can_be_a_uuid_or_a_number(store, tmp_path, form, parse):
    await load_target(tmp_path, **{name: line.replace("{key}", form) for name, line in LINES.items()}).set_up(store.site)
    assert len({parse(key) for key in store.data}) == 3


async def test_a_variable_is_sent_and_never_quoted(store, tmp_path, monkeypatch):
    monkeypatch.setenv("LOGIN", "ann:S3cret-9")
    store.override = lambda request: (403, f"bad {request.headers['Authorization']} ann:S3cret-9", {})
    with pytest.raises(Indefinite, match=r"^status 403 \(bad Basic \*\*\* \*\*\*\)$"):
        await connect(load_target(tmp_path, headers='{ Authorization = "Basic {env.LOGIN.base64}" }'), store).write("k", 1)
    assert base64.b64decode(store.requests[0].headers["Authorization"].split()[1]) == b"ann:S3cret-9"


async def test_tls_with_a_client_certificate(tmp_path):
    for name in ("own", "other"):
        files = f"-keyout {name}.key -out {name}.pem -subj /CN={name}"
        subprocess.run(f"openssl req -x509 -newkey ed25519 -nodes {files}".split(), cwd=tmp_path, check=True)  # noqa: ASYNC221
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=tmp_path / "own.pem")
    context.load_cert_chain(tmp_path / "own.pem", tmp_path / "own.key")
    context.verify_mode = ssl.CERT_REQUIRED
    async with open_store(context) as store:
        await connect(load_target(tmp_path, tls="{ ca = 'own.pem', cert = 'own.pem', key = 'own.key' }"), store).write("k", 1)
        for tls in ("true", "{ ca = 'other.pem', cert = 'own.pem', key = 'own.key' }"):
            with pytest.raises(Indefinite):
                await connect(load_target(tmp_path, tls=tls), store).write("k", 2)
    assert store.data == {"k": "1"}


async def test_a_command_gets_values_as_data(store, tmp_path):
    words = f"""["sh", "-c", '(printf %s "$1" "${{value}}"; cat) > {tmp_path}/out', "sh", "{{key}}"]"""
    target = load_target(tmp_path, write=f'{{ run = {words}, env.value = "{{value}}", stdin = "{{value}}", ok = 0 }}')
    await connect(target, store).write(AWKWARD, AWKWARD)
    assert (tmp_path / "out").read_text() == 3 * AWKWARD


@pytest.mark.parametrize(("timeout_s", "cancelled_after_s", "error"), [(0.3, 20, Indefinite), (20, 0.3, TimeoutError)])
async def test_a_command_that_hangs_is_killed(store, tmp_path, timeout_s, cancelled_after_s, error):
    target = load_target(tmp_path, write="""{ run = 'sh -c "sleep 60; :" {key} {value}', ok = 0 }""")
    with pytest.raises(error):
        await asyncio.wait_for(connect(target, store, timeout_s).write(str(tmp_path), 1), cancelled_after_s)
    await asyncio.sleep(0.2)
    assert not [*find_processes(str(tmp_path))]


@pytest.mark.parametrize("request_text", ["PUT /kv/{key}?old={old} {value}", "PUT /kv/{key} {value} | If-Match: {version}"])
async def test_a_correct_file_passes_and_leaves_nothing(store, tmp_path, request_text):
    store.data["owner"] = "5"
    store.override = lambda request: (request.node, request.method) == ("db3", "PUT") and (421, "", {})
    target = load_target(tmp_path, primary=PRIMARY, cleanup=CLEANUP, cas=f"{{ http = '{request_text}', ok = 204, conflict = 409 }}")
    target.accept_run("register", False)
    assert await target.preflight(store.site) == []
    await target.set_up(store.site)
    client, key = connect(target, store), f"{RUN}-r1"
    await client.write(key, 1)
    assert [await client.cas(key, 1, 2), await client.cas(key, 1, 3), await client.read(key)] == [True, False, 2]
    assert await target.tidy(store.site, f"{RUN}-") == 1
    assert store.data == {"owner": "5"} and not KeyLog(RUN).is_found


@pytest.mark.parametrize(
    ("changed", "says"),
    [
        ({"read": "{ http = 'GET /kv/x{key}', ok = 200, missing = 404 }"}, "`read` on db1 finds no key after 70001 was written on db1"),
        ({"read": "{ http = 'GET /kv/{key}', ok = 200, missing = 404, value = 'count' }"}, "returns 1 after 70001 was written"),
        ({"read": "{ http = 'GET /kv/{key}', ok = 200, missing = 404, value = 'n' }"}, "`read.value` needs answer.n"),
        ({"read": "{ http = 'GET /kv/{key}', ok = 200, missing = 404 }"}, "not the number that was written"),
        ({"read": "{ http = 'GET /kv/{key}', ok = 200, missing = 410, value = 'rows.0.n' }"}, "never written, got status 404"),
        ({"write": "{ http = 'PUT /kv/{key} {value}', ok = 200 }"}, "`write` on db1 got status 204"),
        ({"write": "{ http = 'PUT /kv/{key} {value}', ok = 200, fail = 204 }"}, "refused by every node"),
        ({"write": "{ run = 'no-such-client {key} {value}', ok = 0 }"}, "runs no-such-client, which is missing from the image of db1"),
        ({"cas": "{ http = 'PUT /kv/{key}?typo={old} {value}', ok = 204, conflict = 409 }"}, "`cas` succeeds although"),
        ({"cas": "{ http = 'PUT /kv/{key}?old=x{old} {value}', ok = 204, conflict = 409 }"}, "`cas` reports a conflict although"),
        ({"primary": "{ http = 'GET /role', ok = 200 }"}, "`primary` holds on every node"),
        ({"primary": "{ http = 'GET /role', ok = 201 }"}, "`primary` holds on no node"),
        ({"setup": "'GET /kv/table'"}, "`setup` got status 404"),
        ({"services": "['db*', 'dc4']"}, "`services` has dc4"),
    ],
)
async def test_a_mistake_is_found_before_the_load(store, tmp_path, changed, says):
    target = load_target(tmp_path, cleanup=CLEANUP, **changed)
    with pytest.raises(UsageError, match=says) as caught:  # noqa: PT012
        await target.preflight(store.site)
        await target.set_up(store.site)
    assert len(str(caught.value).splitlines()) == 2 and not store.data


async def test_a_write_that_keeps_the_old_value_suits_only_write_once(store, tmp_path):
    store.override = lambda request: request.method == "PUT" and request.path.removeprefix("/kv/") in store.data and (204, "", {})
    target = load_target(tmp_path, cleanup=CLEANUP)
    await target.set_up(store.site)
    target.accept_run("register", False)
    with pytest.raises(UsageError, match="after it was overwritten"):
        await target.set_up(store.site)


async def test_what_is_left_is_named(store, tmp_path):
    assert describe_lasting_data(load_target(tmp_path), f"{RUN}-") == f"keys that begin with {RUN}- (db.toml has no `cleanup`)"
    with pytest.raises(UsageError, match=f"`cleanup` succeeds, but db1 still has .* with {RUN} in its name may be left"):
        await load_target(tmp_path, cleanup="'GET /kv/{key}'").set_up(store.site)


async def test_heal_removes_the_keys_of_a_killed_run(store, tmp_path):
    killed = load_target(tmp_path, cleanup=CLEANUP)
    await killed.set_up(store.site)
    await connect(killed, store).write(f"{RUN}-k1", 1)
    assert await load_target(tmp_path, cleanup=CLEANUP).tidy(store.site, f"{RUN}-") == 1
    assert not store.data


@pytest.mark.parametrize("body", ['{"results": [{"error": "leadership lost"}]}', '{"error": "no leader"}'])
async def test_an_error_with_status_200_can_be_told_from_a_success(store, tmp_path, body):
    write = "{ http = 'PUT /kv/{key} {value}', ok = { status = 200, absent = '$.results[0].error' } }"
    client = connect(load_target(tmp_path, write=write), store)
    store.override = lambda request: (200, '{"results": [{}]}' if request.body == "1" else body, {})
    await client.write("k", 1)
    with pytest.raises(Indefinite):
        await client.write("k", 2)


@pytest.mark.parametrize(("body", "is_warned"), [("1", True), ("[]", True), ("true", False), ('{"ok": true}', False)])
async def test_output_that_ok_ignores_gets_a_warning_unless_an_error_would_be_noticed(store, tmp_path, capsys, body, is_warned):
    store.override = lambda request: request.method == "PUT" and store.answer(request) and (200, body, {})
    await load_target(tmp_path, write="{ http = 'PUT /kv/{key} {value}', ok = 200 }").set_up(store.site)
    assert ("its `ok` checks only the code" in capsys.readouterr().err) is is_warned


async def test_a_setup_with_an_undeclared_success_is_undone(store, tmp_path):
    with pytest.raises(UsageError, match="`setup` got status 204"):
        await load_target(tmp_path, setup="{ http = 'PUT /kv/{run} 1', ok = 200 }", cleanup="'DELETE /kv/{run}'").set_up(store.site)
    assert not store.data


@pytest.mark.parametrize(("on", "nodes"), [("any", ["db1"]), ("all", ["db1", "db2", "db3"])])
async def test_setup_runs_on_one_node_or_on_all(store, tmp_path, on, nodes):
    await load_target(tmp_path, setup=f"{{ http = 'GET /role', on = '{on}' }}").set_up(store.site)
    assert [each.node for each in store.requests if each.path == "/role"] == nodes


async def test_a_maintenance_action_succeeds_only_with_a_successful_answer(store, tmp_path):
    target = load_target(tmp_path, maintenance="{ snapshot = 'POST /snapshot' }")
    access = target.access(store.site.nodes[0], store.site, 10)
    store.override = lambda request: (200, "", {})
    await target.maintenance()["snapshot"](access)
    store.override = lambda request: (404, "", {})
    with pytest.raises(Definite):
        await target.maintenance()["snapshot"](access)
    assert [request.path for request in store.requests] == ["/snapshot"] * 2


async def test_the_clean_up_removes_more_keys_than_it_can_at_once(store, tmp_path):
    target = load_target(tmp_path, cleanup=CLEANUP)
    await target.set_up(store.site)
    for number in range(20):
        await connect(target, store).write(f"{RUN}-k{number}", 1)
    assert await target.tidy(store.site, f"{RUN}-") == 20
    assert not store.data


@pytest.mark.parametrize(("code", "proves_failure"), [(302, False), (303, False), (307, True)])
async def test_a_redirect_is_suggested_as_a_failure_only_if_nothing_was_done(store, tmp_path, code, proves_failure):
    store.override = lambda request: request.method == "PUT" and (code, "", {})
    target = load_target(tmp_path)
    target.accept_run("register", False)
    await target.preflight(store.site)
    with pytest.raises(UsageError, match="redirect") as refusal:
        await target.set_up(store.site)
    assert (f"fail = {code}" in str(refusal.value)) is proves_failure
