"""System files for an ordinary API, against a mock with a login, ids from a sequence, pages, and other people's notes."""

import json
import uuid
from urllib.parse import parse_qsl

import pytest

from splitbrain.checkers.set_full.checker import SetFull
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.decisions.readiness import retry_hook
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.core.records.write_samples import IS_SAMPLING
from splitbrain.harness.core.secrets.masking import clear_secrets, mask
from splitbrain.harness.history.history import History
from splitbrain.targets.system_file.key_log import KeyLog
from splitbrain.workloads.write_once import WriteOnceWorkload
from tests.targets.system_files import RUN, load_target, open_store

PAGE_SIZE, COUNT = 4, 12
ALL_VALUES = list(range(1, COUNT + 1))
OTHERS = {1: "milk", 2: "ffffff-k1", 3: None}
API = {
    "login": """{ http = 'POST /login {"password": "Open-5esame", "name": "{unique}"}', token = "jwt" }""",
    "headers": '{ Authorization = "Bearer {token}" }',
    "write": """{ http = 'POST /notes {"title": "note {key}, no. {value}"} | Idempotency-Key: {key}', ok = 201 }""",
    "read": "{ http = 'GET /notes/{id}', ok = 200, missing = 404 }",
    "list": """{ http = 'GET /notes?page={page}', items = "data.notes" }""",
    "cleanup": "'DELETE /notes/{id}'",
}


class Notes:
    """The application. `view` chooses and orders the listed ids, and `refusal` answers a request without a session."""

    def __init__(self, store):
        self.store, self.site, self.titles, self.tokens = store, store.site, dict(OTHERS), set()
        self.view, self.refusal, self.first_page = list, (401, "", {}), 1
        store.answer = self.answer

    def insert(self, title):
        number = max(self.titles) + 1
        self.titles[number] = title
        return number

    def answer(self, request):
        path, _, query = request.path.partition("?")
        if path == "/login":
            self.tokens.add(token := uuid.uuid4().hex)
            return 200, json.dumps({"jwt": token}), {"Set-Cookie": f"sid={token}; HttpOnly", "set-cookie": "lang=en"}
        if not any(token in request.headers.get("Authorization", request.headers.get("Cookie", "")) for token in self.tokens):
            return self.refusal
        if request.method == "POST":
            number = self.insert(json.loads(request.body)["title"])
            return 201, json.dumps({"id": number}), {"Location": f"/notes/{number}/"}
        if path == "/notes":
            return self.answer_list(dict(parse_qsl(query, keep_blank_values=True)))
        if (number := int(path.rpartition("/")[2])) not in self.titles:
            return 404, "", {}
        title = self.titles.pop(number) if request.method == "DELETE" else self.titles[number]
        return 200, json.dumps({"id": number, "title": title}), {}

    def answer_list(self, query):
        numbers = [number for number in self.view(self.titles) if query.get("q", "") in str(self.titles[number])]
        start = int(query.get("from", PAGE_SIZE * max(0, int(query.get("page", 0)) - self.first_page)))
        end = start + PAGE_SIZE
        newest = self.titles[max(self.titles)]  # so other people's notes mention the run's keys
        notes = [{"id": number, "rank": 1, "title": self.titles[number], "newest": newest} for number in numbers[start:end]]
        more = {"cursor": end, "url": f"http://db1/notes?from={end}"} if end < len(numbers) else {}
        link = {"Link": f'</notes>; rel="first", </notes?link=1&from={end}>; rel="next"'} if more and "link" in query else {}
        return 200, json.dumps({"data": {"notes": notes}, **more}), link

    async def start(self, folder, **changed):
        self.target = load_target(folder, **{**API, **changed})
        await self.target.set_up(self.site)
        self.client = self.target.client(self.target.access(self.site.nodes[0], self.site, 10))
        for number in ALL_VALUES:
            await self.client.write(f"{RUN}-k{number}", number)

    async def read_at_end(self):
        await self.target.prepare_final_reads([self.client.access])
        values = []
        for number in ALL_VALUES:
            try:
                values.append(await self.client.read(f"{RUN}-k{number}"))
            except Indefinite:
                values.append("unknown")
        return values


@pytest.fixture
async def notes(monkeypatch, tmp_path):
    monkeypatch.setattr("splitbrain.targets.system_file.key_log.list_state_folders", lambda: [tmp_path / "state"])
    monkeypatch.setattr("splitbrain.targets.system_file.items.LISTING_PAUSE_S", 0)
    monkeypatch.setattr("splitbrain.targets.system_file.sessions.LOGIN_INTERVAL_S", 0)
    async with open_store() as store:
        yield Notes(store)
    KeyLog(RUN).delete()
    clear_secrets()


@pytest.mark.slow
@pytest.mark.parametrize("read", [API["read"], None], ids=["read", "only-list"])
@pytest.mark.parametrize(
    "changed",
    [
        {},
        {"list": """{ http = 'GET /notes?from={offset}', items = "data.notes", value = { json = "title", regex = 'no. (.*)' } }"""},
        {"list": """{ http = 'GET /notes?from={cursor}', items = "data.notes", next = "cursor" }"""},
        {"list": """{ http = 'GET /notes', items = "data.notes", next = "url" }"""},
        {"list": """{ http = 'GET /notes?link=1', items = "data.notes" }"""},
        {"list": """{ http = 'GET /notes?q={key}&page={page}', items = "data.notes" }"""},
        {"write": """{ http = 'POST /notes {"title": "{key.uuid}"}', ok = 201, id.header = "Location" }"""},
        {"write": """{ http = 'POST /notes {"title": {key.number}}', ok = 201 }"""},
        {"login": "'POST /login'", "headers": None},
    ],
    ids=["page", "offset", "cursor", "url", "link", "search", "location", "number", "cookie"],
)
async def test_lost_and_doubled_writes_are_found_and_only_own_items_removed(notes, tmp_path, changed, read):
    await notes.start(tmp_path, read=read, **changed)
    notes.titles.popitem()
    reused = notes.insert("somebody's note under the lost one's id")
    notes.insert(notes.titles[4])
    notes.tokens.clear()
    assert await notes.target.ready(notes.client.access) is None
    assert await notes.read_at_end() == [[1, 1], *range(2, COUNT), None]
    assert notes.target.explain_unseen_doubles("write-once") == ""
    await notes.target.tidy(notes.site, f"{RUN}-")
    assert notes.titles.keys() == {*OTHERS, reused}


@pytest.mark.costly
@pytest.mark.parametrize("read", [API["read"], None], ids=["read", "only-list"])
@pytest.mark.parametrize("cut", [slice(8), slice(-8, None)], ids=["oldest", "newest"])
async def test_a_capped_list_loses_nothing(notes, tmp_path, cut, read):
    notes.view = lambda titles: list(titles)[cut]
    await notes.start(tmp_path, read=read)
    values = await notes.read_at_end()
    assert None not in values
    assert ("unknown" in values) is (read is None)
    assert notes.target.explain_unseen_doubles("write-once")
    await notes.target.tidy(notes.site, f"{RUN}-")
    assert notes.titles == OTHERS


async def test_pages_that_shift_double_nothing(notes, tmp_path):
    await notes.start(tmp_path, read=None)
    notes.view = lambda titles: notes.insert("news") and reversed(titles)
    assert await notes.read_at_end() == ALL_VALUES


async def test_pages_that_skip_an_item_lose_nothing(notes, tmp_path):
    await notes.start(tmp_path, read=None)

    # Each time, somebody adds a note at the front, and removes it after the first page.
    def list_with_visitor(titles):
        if not notes.store.requests[-1].path.endswith("page=1"):
            return [number for number in titles if number > 0]
        titles[visitor := min(titles) - 2] = "visitor"
        return [visitor, *(number for number in titles if number > 0)]

    notes.view = list_with_visitor
    assert await notes.read_at_end() == ["unknown", *ALL_VALUES[1:]]


async def test_a_repeated_final_read_sees_an_item_that_came_late(notes, tmp_path):
    await notes.start(tmp_path, read=None)
    title = notes.titles.pop(4)
    assert (await notes.read_at_end())[0] is None
    notes.titles[4] = title
    assert await notes.client.read(f"{RUN}-k1") == 1


async def test_without_a_list_a_reused_id_is_a_loss_and_doubles_are_not_counted(notes, tmp_path):
    await notes.start(tmp_path, list=None)
    notes.titles.popitem()
    await notes.client.write(f"{RUN}-k{COUNT}0", COUNT)
    assert await notes.read_at_end() == [*ALL_VALUES[:-1], None]
    assert "list" in notes.target.explain_unseen_doubles("write-once")


@pytest.mark.costly
@pytest.mark.parametrize("refusal", [(401, "", {}), (403, "", {}), (302, "", {"Location": "/login?next=/"})])
async def test_an_ended_session_is_renewed_without_repeating_the_write(notes, tmp_path, refusal):
    await notes.start(tmp_path, read=None, write=API["write"].replace("201", "[201, 302]"))
    notes.tokens, notes.refusal, notes.store.requests = set(), refusal, []
    with pytest.raises(Indefinite):
        await notes.client.write("a", 1)
    await notes.client.write("b", 2)
    assert [each.headers.get("Idempotency-Key") for each in notes.store.requests] == ["a", None, "b"]
    assert mask(f"{notes.tokens.pop()} Open-5esame en") == "*** *** en"


async def test_a_redirected_write_is_not_sent_again(notes, tmp_path):
    await notes.start(tmp_path)
    notes.store.override, notes.store.requests = lambda request: (307, "", {"Location": "/notes/"}), []
    with pytest.raises(Indefinite):
        await notes.client.write("a", 1)
    assert len(notes.store.requests) == 1


async def test_a_session_that_ends_with_not_found_loses_nothing(notes, tmp_path):
    await notes.start(tmp_path)
    notes.tokens, notes.refusal = set(), (404, "", {})
    assert await notes.read_at_end() == ALL_VALUES


async def test_an_emptied_application_is_set_up_again_and_its_loss_is_counted(notes, tmp_path):
    users = set()

    def answer(request):
        if request.path == "/signup":
            users.add("ann")
            return 200, "", {}
        return notes.answer(request) if users else (401, "", {})

    notes.store.answer = answer
    await notes.start(tmp_path, setup="{ http = 'POST /signup', login = false }")
    users.clear()
    notes.tokens.clear()
    notes.titles = dict(OTHERS)
    notes.site.apart = {}  # it stands in for the cluster
    notes.target.opt = {**notes.target.opt, "ready_timeout": 60}  # this limits the whole hook
    await retry_hook(notes.target, "set_up_again", notes.site, tmp_path)
    await notes.client.write(f"{RUN}-k99", 99)
    assert await notes.read_at_end() == [None] * COUNT
    assert await notes.client.read(f"{RUN}-k99") == 99


async def test_a_write_fails_while_the_login_does(notes, tmp_path):
    await notes.start(tmp_path)
    notes.store.override = lambda request: (503 if request.path == "/login" else 401, "", {})
    for error in (Indefinite, Definite):
        with pytest.raises(error):
            await notes.client.write("a", 1)


@pytest.mark.costly
@pytest.mark.parametrize("without", ["read", "list"])
async def test_heal_removes_the_items_of_a_killed_run(notes, tmp_path, without):
    await notes.start(tmp_path, **{without: None})
    assert await load_target(tmp_path, **{**API, without: None}).tidy(notes.site, f"{RUN}-") == COUNT
    assert notes.titles == OTHERS


@pytest.mark.parametrize(
    ("changed", "says"),
    [
        ({"read": API["read"].replace(" }", ', key = "id" }')}, "does not return what was written"),
        ({"list": API["list"].replace(" }", ', key = "name" }')}, "does not return what was written"),
        ({"list": API["list"].replace(" }", ', id = "rank" }')}, "has 1 for that item"),
        ({"list": API["list"].replace(" }", ', id = "rank" }'), "read": None}, "same id"),
        ({"list": API["list"].replace(" }", ', id = "pk" }')}, "`list.id`"),
        ({"list": "'GET /notes'"}, "not a list"),
        ({"list": "'GET /notes?from={cursor}'"}, "next one"),
        ({"write": API["write"].replace("201", '201, id = "pk"')}, "`write.id`"),
        ({"login": "{ http = 'POST /login', token.regex = 'nothing' }"}, "`token` finds no text"),
        ({"login": "{ http = 'POST /login', token = 'jwt', ok = 201 }"}, "status 200"),
        ({"login": "'POST /login'"}, "does not say where"),
        ({"login": None}, "without a login"),
        ({"list": None, "read": "{ http = 'GET /{key}', ok = 200, missing = 404 }"}, "whose item"),
    ],
)
async def test_a_mistake_is_named_before_the_load(notes, tmp_path, changed, says):
    with pytest.raises(UsageError, match=says) as refusal:
        await notes.start(tmp_path, **changed)
    assert OTHERS.items() <= notes.titles.items()
    assert notes.titles == OTHERS or "may be left" in str(refusal.value)
    assert not any(token in str(refusal.value) for token in notes.tokens)


async def test_a_sample_reads_the_list_once(notes, tmp_path):
    await notes.start(tmp_path, read=None)
    notes.titles.popitem()
    notes.store.requests.clear()
    client = notes.target.client(notes.client.access._replace(session={IS_SAMPLING: True}))
    assert [await client.read(f"{RUN}-k{number}") for number in ALL_VALUES] == [*ALL_VALUES[:-1], None]
    assert [each.path for each in notes.store.requests].count("/notes?page=1") == 1


async def test_pages_from_zero_must_be_declared(notes, tmp_path):
    notes.first_page = 0
    with pytest.raises(UsageError, match="first_page = 0"):
        await notes.start(tmp_path)
    await notes.start(tmp_path, list=API["list"].replace(" }", ", first_page = 0 }"))


@pytest.mark.parametrize(("answer", "events", "doubled"), [([1, 1], [], [0]), (1, [{"event": "doubles-counted"}], []), (1, [], None)])
def test_doubled_writes_are_counted_only_if_they_could_be_seen(answer, events, doubled):
    workload = WriteOnceWorkload(WorkloadContext(["n1"], 1, "", {}, "eventual-consistency", 0))
    written, read = {"key": "k", "value": 1}, Op(2, 2, 0, "invoke", "read", {"key": "k", "value": None})
    found = Op(3, 3, 0, "ok", "read", workload.complete(read, answer).value)
    history = History([Op(0, 0, 0, "invoke", "add", written), Op(1, 1, 0, "ok", "add", written), read, found], {})
    verdict = SetFull("keys").check(history, CheckContext("eventual-consistency", events=events, is_run=True))
    assert verdict.facts.get("doubled_ops") == doubled
    assert verdict.valid is (not doubled)


async def test_a_copy_under_another_id_keeps_the_write(notes, tmp_path):
    await notes.start(tmp_path)
    notes.insert(notes.titles.pop(4))
    assert await notes.read_at_end() == ALL_VALUES


async def test_a_missing_item_is_read_again_with_a_new_session(notes, tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.targets.system_file.items.TRUSTED_SESSION_S", 0)
    await notes.start(tmp_path)
    notes.tokens, notes.refusal = set(), (404, "", {})
    assert await notes.client.read(f"{RUN}-k1") == 1


async def test_a_token_that_is_no_cookie_is_masked(notes, tmp_path):
    notes.store.override = lambda request: request.path == "/login" and (200, notes.answer(request)[1], {})
    await notes.start(tmp_path)
    assert {mask(token) for token in notes.tokens} == {"***"}


async def test_a_success_without_an_id_is_marked(notes, tmp_path):
    await notes.start(tmp_path)
    notes.store.override = lambda request: (201, '{"id": null}', {})
    with pytest.raises(Indefinite) as caught:
        await notes.client.write(f"{RUN}-k99", 99)
    assert "missing_id" in caught.value.ext
