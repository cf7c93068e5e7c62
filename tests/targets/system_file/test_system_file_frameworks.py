"""System files against mocks that answer as common web frameworks do."""

import json
from urllib.parse import quote

import pytest

from splitbrain.harness.core.errors import Indefinite, UsageError
from splitbrain.targets.system_file.key_log import KeyLog
from tests.targets.system_file.imitated_api import API, COUNT, KEYS, OTHERS, PAGE_SIZE, Api
from tests.targets.system_files import RUN, open_store


@pytest.fixture
async def api(monkeypatch, tmp_path):
    monkeypatch.setattr("splitbrain.targets.system_file.key_log.list_state_folders", lambda: [tmp_path / "state"])
    async with open_store() as store:
        yield Api(store)
    KeyLog(RUN).delete()


def render_django(notes, query):
    start = int(query.get("cursor", "p=0").removeprefix("p="))
    end = start + PAGE_SIZE
    return {"results": notes[start:end], "next": f"http://db1/notes?cursor={quote(f'p={end}')}" if notes[end:] else None}


def render_spring(notes, query):
    page = notes[int(query["page"]) * PAGE_SIZE :][:PAGE_SIZE]
    return {"_embedded": {"notes": page}, "_links": {}} if page else {"_links": {}}


def render_go(notes, query):
    return {"notes": notes[int(query["offset"]) :][:PAGE_SIZE] or None}


LISTS = {
    render_django: "{ http = 'GET /notes', items = 'results', next = 'next' }",
    render_spring: "{ http = 'GET /notes?page={page}', items = '_embedded.notes', first_page = 0 }",
    render_go: "{ http = 'GET /notes?offset={offset}', items = 'notes' }",
}


@pytest.mark.costly
@pytest.mark.parametrize("render", LISTS)
async def test_a_list_is_read_to_its_end(api, tmp_path, render):
    api.render = render
    await api.start(tmp_path, read=None, list=LISTS[render])
    api.notes.popitem()
    api.insert(title=KEYS[0])
    assert await api.read_at_end() == [[1, 1], *[1] * (COUNT - 2), None]
    await api.tidy()
    assert api.notes == OTHERS


async def test_doubles_are_not_counted_if_the_server_ignores_the_filter(api, tmp_path):
    api.render = lambda notes, query: notes[:PAGE_SIZE]
    await api.start(tmp_path, list="'GET /notes?title={key}'")
    await api.read_at_end()
    assert api.target.explain_unseen_doubles("write-once")


async def test_nothing_is_removed_if_the_listed_id_is_not_that_of_the_path(api, tmp_path):
    api.render = lambda notes, query: [{**note, "id": note["id"] - 4, "number": note["id"]} for note in notes]
    with pytest.raises(UsageError):
        await api.start(tmp_path, read=None)
    assert OTHERS.items() <= api.notes.items()


@pytest.mark.parametrize("listing", [API["list"], "{ http = 'GET /notes', key = 'name' }"], ids=["rehearsed", "abandoned"])
async def test_nothing_is_removed_if_cleanup_names_another_collection(api, tmp_path, listing):
    api.store.override = lambda request: request.path.startswith("/folders/") and (200, json.dumps({"url": request.path}), {})
    with pytest.raises(UsageError):
        await api.start(tmp_path, list=listing, cleanup="'DELETE /folders/{id}'")
    assert "DELETE" not in {request.method for request in api.store.requests}


@pytest.mark.costly
@pytest.mark.parametrize("answer", [(405, '{"detail": "no"}', {}), (200, "<html>", {})], ids=["refused", "front-page"])
async def test_cleanup_needs_no_route_that_shows_an_item(api, tmp_path, answer):
    api.store.override = lambda request: request.method == "GET" and request.path != "/notes" and answer
    await api.start(tmp_path, read=None)
    await api.tidy()
    assert api.notes == OTHERS


async def test_one_item_that_cannot_be_read_does_not_keep_the_others(api, tmp_path):
    await api.start(tmp_path)
    reused = len(OTHERS) + 1
    api.notes[reused] = {"id": reused, "title": "private"}
    api.store.override = lambda request: request.path == f"/notes/{reused}" and (403, "", {})
    with pytest.raises(Indefinite):
        await api.tidy()
    assert api.notes.keys() == {*OTHERS, reused}
