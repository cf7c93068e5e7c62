"""System files against a mock API with a queue, a cache or faulty pages, and with a set-up that passes on an id."""

import asyncio
import json
import time

import pytest

from splitbrain.harness.core.errors import Indefinite, UsageError
from splitbrain.harness.core.secrets.masking import clear_secrets, mask
from tests.targets.system_file.imitated_api import API, OTHERS, Api
from tests.targets.system_files import RUN, load_target, open_store

PAGED = """{ http = 'GET /notes', items = "items", next = "next" }"""
QUEUED = API["write"].replace("201", "202")
ROOM = """{ http = 'POST /rooms {"name": "{run}"}', save.room = "room_id", save.token = "grant" }"""


class LateApi(Api):
    """While `queue` is a list, new notes wait in it. Single reads come from `cache` first."""

    def __init__(self, store, folder):
        super().__init__(store)
        self.folder, self.queue, self.cache, self.status, self.last_id = folder, None, {}, 201, 100

    def answer(self, request):
        if request.path == "/rooms":
            return 200, json.dumps({"room_id": "r7", "grant": "Open-5esame"}), {}
        if request.method == "POST":
            self.last_id += 1
            note = {"id": self.last_id, **json.loads(request.body)}
            if self.queue is None:
                self.notes[note["id"]] = note
            else:
                self.queue.append(note)
            return self.status, json.dumps(note), {}
        if request.path in self.cache:
            return 200, json.dumps(self.cache[request.path]), {}
        return super().answer(request)

    def work(self, jobs=None):
        self.notes |= {note["id"]: note for note in self.queue[:jobs]}
        del self.queue[:jobs]

    def lose(self, *keys):
        self.notes = {number: note for number, note in self.notes.items() if note["title"] not in keys}

    def load(self, **changed):
        return load_target(self.folder, **{**API, **changed})

    async def set_up(self, **changed):
        self.changed, self.target, site = changed, self.load(**changed), self.store.site
        await self.target.set_up(site)
        self.client = self.target.client(self.target.access(site.nodes[0], site, 10))

    async def write(self, count=12):
        self.keys = [f"{RUN}-k{number}" for number in range(1, count + 1)]
        for key in self.keys:
            await self.client.write(key, 1)

    async def read_all(self):
        await self.target.prepare_final_reads([self.client.access])
        answers = await asyncio.gather(*map(self.client.read, self.keys), return_exceptions=True)
        return ["unknown" if isinstance(answer, Indefinite) else answer for answer in answers]

    async def heal(self):
        return await self.load(**self.changed).tidy(self.store.site, f"{RUN}-")


@pytest.fixture
async def api(monkeypatch, tmp_path):
    monkeypatch.setattr("splitbrain.targets.system_file.key_log.list_state_folders", lambda: [tmp_path / "state"])
    monkeypatch.setattr("splitbrain.targets.system_file.items.LISTING_PAUSE_S", 0)
    monkeypatch.setattr("splitbrain.targets.system_file.described.STRAGGLER_WAIT_S", 0)
    async with open_store() as store:
        yield LateApi(store, tmp_path)
    clear_secrets()


def render_pages(tied=(), link="/notes"):
    """Return pages of ten, oldest first, with a cursor on the time. A note whose id is in `tied` has the time of the one before."""

    def render(notes, query):
        rest = [note for note in reversed(notes) if note["id"] - (note["id"] in tied) > int(query.get("after", 0))]
        return {"items": rest[:10], "next": f"{link}?after={rest[9]['id']}" if rest[10:] else None}

    return render


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("tied", [range(108, 999, 11), [108]], ids=["often", "once"])
async def test_pages_that_always_skip_the_same_items_lose_nothing(api, tied):
    api.render = render_pages(tied)
    await api.set_up(read=None, list=PAGED)
    await api.write(30)
    assert set(await api.read_all()) == {1, "unknown"}


@pytest.mark.costly
@pytest.mark.parametrize("link", ["/notes", "notes", "./notes", "v1/notes"])
async def test_sound_pages_show_a_loss_however_they_are_linked(api, link):
    api.render = render_pages(link=link)
    await api.set_up(read=None, list=PAGED)
    await api.write(30)
    api.lose(*api.keys[4:10])
    assert await api.read_all() == [1] * 4 + [None] * 6 + [1] * 20


async def test_list_behind_a_queue_fills_up_and_then_shows_the_dropped_job(api):
    await api.set_up(read=None)
    api.queue = []
    await api.write()
    del api.queue[0]
    api.store.override = lambda request: api.work(1) if request.method == "GET" else None
    assert set(await api.read_all()) == {1, None}
    for _ in range(15):
        answers = await api.read_all()
    assert answers == [None] + [1] * 11
    assert not api.target.explain_incomplete_reads()


async def test_list_that_fills_up_to_its_cap_is_incomplete(api):
    await api.set_up(read=None)
    api.queue, api.render = [], lambda notes, query: notes[-10:]
    await api.write()
    api.store.override = lambda request: api.work(1)
    for _ in range(4):
        await api.read_all()
    assert api.target.explain_incomplete_reads()


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("without", ["read", "list", "ready"])
@pytest.mark.parametrize("status", [201, 202])
async def test_heal_removes_what_arrives_after_the_cleanup(api, without, status):
    api.status = status
    await api.set_up(write=QUEUED.replace("202", str(status)), **{without: None})
    api.queue = []
    await api.write()
    await api.read_all()
    api.work(3)
    with pytest.raises(NotImplementedError):
        await api.target.tidy(api.store.site, f"{RUN}-")
    api.work(3)
    with pytest.raises(Indefinite):
        await api.heal()
    del api.queue[0]  # a dropped job must not keep `heal` waiting for good
    api.work()
    await api.heal()
    assert api.notes == OTHERS
    assert not list(api.folder.glob("state/keys/*"))


async def test_cleanup_by_prefix_waits_for_the_queue(api):
    api.status = 202

    def remove_all(request):
        if request.method == "DELETE":
            api.notes = dict(OTHERS)
            return 204, "", {}
        return None

    api.store.override = remove_all
    await api.set_up(write=QUEUED, cleanup="'DELETE /notes?prefix={prefix}'")
    api.queue = []
    await api.write()
    with pytest.raises(NotImplementedError):
        await api.target.tidy(api.store.site, f"{RUN}-")
    api.work()
    await api.heal()
    assert api.notes == OTHERS


@pytest.mark.parametrize("kind", ["whole", "filtered", "unwritable"])
async def test_list_contradicts_reads_from_a_cache(api, kind):
    api.render = lambda notes, query: [note for note in notes if query.get("q", "") in note["title"]]
    await api.set_up(list="'GET /notes?q={key}'" if kind == "filtered" else API["list"])
    await api.write()
    api.cache = {f"/notes/{number}": note for number, note in api.notes.items()}
    api.lose(*api.keys[:3])
    if kind == "unwritable":
        api.store.override = lambda request: request.method == "POST" and (500, "", {})
    assert set(await api.read_all()) == {1}
    assert await api.target.find_unlisted([api.client.access], 0) == api.keys[:3]


@pytest.mark.costly
@pytest.mark.parametrize("kind", ["capped", "ignores-filter", "lagging"])
async def test_flawed_or_lagging_list_contradicts_nothing(api, kind):
    api.render = lambda notes, query: notes[:8]
    await api.set_up(list="'GET /notes?q={key}'" if kind == "ignores-filter" else API["list"])
    await api.write()
    await api.read_all()
    if kind == "lagging":
        api.render = lambda notes, query: notes
    assert not await api.target.find_unlisted([api.client.access], 0)


async def test_envelope_needs_no_paths(api):
    def wrap(request):
        body = json.dumps(json.loads(request.body)["data"]) if request.body else ""
        status, text, headers = api.answer(request._replace(body=body))
        return status, f'{{"data": {text}}}', headers

    api.store.override = wrap
    write = """{ http = 'POST /notes {"data": {"title": "{key}"}}', ok = 201 }"""
    await api.set_up(write=write, list="{ http = 'GET /notes', items = 'data' }")
    await api.write()
    assert set(await api.read_all()) == {1}


async def test_setup_passes_on_an_id_also_to_heal_but_stores_no_secret(api):
    write = """{ http = 'POST /notes {"title": "{key}", "grant": "{setup.token}"}', ok = 201 }"""
    api.render = lambda notes, query: notes if query["room"] == "r7" else []
    await api.set_up(setup=ROOM, write=write, read=None, list="'GET /notes?room={setup.room}'")
    await api.write()
    secret = api.notes[api.last_id]["grant"]
    assert (secret, mask(secret)) == ("Open-5esame", "***")
    assert secret not in (api.folder / "state/keys" / RUN).read_text()
    assert await api.heal() == len(api.keys)


@pytest.mark.parametrize(
    ("changed", "says"),
    [
        ({"list": "'GET /notes?room={setup.hall}'"}, "no earlier step"),
        ({"ready": "'GET /{setup.room}'"}, "before `setup`"),
        ({"setup": ROOM.replace("room_id", "nothing")}, "save.room"),
        ({"setup": "{ http = 'POST /rooms', save = 3 }"}, "a name for each"),
        ({"cleanup": "'DELETE /rooms/{setup.room}'"}, "not limited"),
    ],
)
async def test_mistake_in_a_saved_value_is_named(api, changed, says):
    with pytest.raises(UsageError, match=says):
        await api.set_up(**{"setup": ROOM, **changed})
    assert [request.path for request in api.store.requests].count("/rooms") <= 1


@pytest.mark.costly
@pytest.mark.parametrize("answer", [(409, "", {}), (400, '{"errcode": "M_USER_IN_USE"}', {}), (422, "user already exists", {})])
async def test_shared_setup_may_have_been_done_by_an_earlier_run(api, answer):
    api.store.override = lambda request: request.path.startswith("/users") and answer
    await api.set_up(setup="'PUT /users/ann'")
    with pytest.raises(UsageError, match="`setup`"):
        await api.set_up(setup="'PUT /users/{run}'")
    api.store.override = lambda request: request.path.startswith("/users") and (400, "the group does not exist", {})
    with pytest.raises(UsageError, match="`setup`"):
        await api.set_up(setup="'PUT /users/ann'")


@pytest.mark.slow
async def test_wrong_key_is_told_at_once_and_ends_in_time_on_a_busy_machine(api, monkeypatch, capsys):
    monkeypatch.setenv("SPLITBRAIN_SLOWDOWN", "10")
    target, began = api.load(read=None, list="{ http = 'GET /notes', key = 'name' }"), time.monotonic()
    target.opt = {**target.opt, "ready_timeout": 3}
    with pytest.raises(UsageError, match=f"{RUN}-t1"):
        await target.set_up(api.store.site)
    assert time.monotonic() - began < 8
    assert f"{RUN}-t0" in capsys.readouterr().err
