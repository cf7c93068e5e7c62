"""An imitated web API, and its system file."""

import json
from urllib.parse import parse_qsl

from tests.targets.system_files import RUN, load_target

PAGE_SIZE, COUNT = 5, 12
KEYS = [f"{RUN}-k{number}" for number in range(1, COUNT + 1)]
OTHERS = {number: {"id": number, "title": "milk"} for number in range(1, 7)}
API = {
    "write": """{ http = 'POST /notes {"title": "{key}"}', ok = 201 }""",
    "read": "{ http = 'GET /notes/{id}', ok = 200, missing = 404 }",
    "list": "'GET /notes'",
    "cleanup": "'DELETE /notes/{id}'",
}


class Api:
    """`render(the notes, newest first; the query)` gives the body of a list."""

    def __init__(self, store):
        self.store, self.notes = store, dict(OTHERS)
        self.render = lambda notes, query: notes
        store.answer = self.answer

    def insert(self, **fields):
        number = max(self.notes) + 1
        self.notes[number] = {"id": number, **fields}
        return self.notes[number]

    def answer(self, request):
        path, _, query = request.path.partition("?")
        if request.method == "POST":
            return 201, json.dumps(self.insert(**json.loads(request.body))), {}
        if path == "/notes":
            return 200, json.dumps(self.render(list(reversed(self.notes.values())), dict(parse_qsl(query)))), {}
        number = int(path.rpartition("/")[2])
        note = self.notes.pop(number, None) if request.method == "DELETE" else self.notes.get(number)
        return 200 if note else 404, json.dumps(note), {}

    async def start(self, folder, **changed):
        site = self.store.site
        self.target = load_target(folder, **{**API, **changed})
        await self.target.set_up(site)
        self.client = self.target.client(self.target.access(site.nodes[0], site, 10))
        for key in KEYS:
            await self.client.write(key, 1)

    async def read_at_end(self):
        await self.target.prepare_final_reads([self.client.access])
        return [await self.client.read(key) for key in KEYS]

    async def tidy(self):
        await self.target.tidy(self.store.site, f"{RUN}-")
