"""A project's files as a dictionary, behind the messages of `Helper` and its agent."""

import contextlib
import json
import re

from splitbrain.harness.apps.recording.state.files_agent import Entry
from splitbrain.harness.apps.recording.state.files_roots import Root
from splitbrain.harness.apps.recording.state.versions import compute_digest

FOLDER = Entry("folder", 0o750, 11, 12, 1_000_000_005, 0, (), ())
VOLUME = Root("volume", "data", "", "web:/data", container="web-1")


class MemoryFiles:
    """The helper and its channel. `entries` are the files by key, `requests` what was asked, and `steps` what was done.

    `on_request` is called before each answer, and may return fields for the answer's end. Keys in `stuck` cannot be written.
    """

    def __init__(self, *roots):
        self.roots = list(roots or [VOLUME])
        self.containers = {"id-web": "web", "id-job": "job"}
        self.entries = {f"{number}/{root.top}".rstrip("/"): FOLDER for number, root in enumerate(self.roots)}
        self.holders, self.requests, self.steps = [], [], []
        self.no_restart, self.down, self.stuck = {}, set(), set()
        self.on_request, self.on_halt, self.end_of_write = lambda request: None, lambda: None, {}
        self.is_open = False
        self._contents, self._answers, self._reported, self._steps_left = {}, [], {}, 0

    def put(self, key, *chunks, **fields):
        """Write a file, and return its entry."""
        digests = tuple(compute_digest(chunk).hex() for chunk in chunks)
        self._contents.update(zip(digests, chunks, strict=True))
        self.entries[key] = FOLDER._replace(kind="file", mode=0o640, size=sum(map(len, chunks)), content=digests)._replace(**fields)
        return self.entries[key]

    def hold(self, key, container="id-web", is_locked=False, is_sqlite=False):
        self.holders.append({"key": key, "container": container, "is_locked": is_locked, "is_sqlite": is_sqlite})

    def connect(self):
        self.is_open, self._answers, self._reported = True, [], {}
        return self

    def close(self):
        self.is_open = False

    def locate(self):
        return [["" if number in self.down else f"/roots/{number}", "", root.top] for number, root in enumerate(self.roots)]

    def explain_no_restart(self, container):
        assert container in self.containers
        return self.no_restart.get(container, "")

    @contextlib.contextmanager
    def halt(self, containers):
        self.steps += [("halt", container) for container in containers]
        self.on_halt()
        yield
        self.steps += [("start", container) for container in containers]

    def receive(self):
        message, data = self._answers.pop(0)
        return json.loads(json.dumps(message)), data

    def send(self, message, data=b""):
        assert self.is_open
        if "do" not in message:
            self.steps.append(data)
        elif "key" in message:
            self._carry_out(message)
        else:
            self._answer(message)

    def _answer(self, request):
        assert request["roots"] == self.locate()
        self.requests.append({name: value for name, value in request.items() if name != "roots"})
        end = self.on_request(request) or {}
        if request["do"] == "look":
            self._look(request)
        elif request["do"] == "holders":
            visible = [each for each in self.holders if each["container"] in request["containers"] or request["all"]]
            self._answers += [(each, b"") for each in visible if each["key"] in self._reported]
        else:
            assert request["do"] == "write"
            self._steps_left = request["steps"]
            self._answers += [] if self._steps_left else [({"end": True}, b"")]
        self._answers.append(({"end": True, **end}, b""))

    def _look(self, request):
        found = {key: entry for key, entry in self.entries.items() if not re.fullmatch(request["ignored"], key, re.DOTALL)}
        for key in found.keys() | self._reported.keys():
            entry = found.get(key)
            if request["all"] or entry != self._reported.get(key):
                if entry and entry.kind == "file" and request["contents"] == "send":
                    self._answers += [({"chunk": digest}, self._contents[digest]) for digest in entry.content]
                self._answers.append(({"key": key, "entry": entry}, b""))
        self._reported = found

    def _carry_out(self, step):
        key = step["key"]
        self.steps.append((step["do"], key, *([step["chunks"]] if step["chunks"] else [])))
        if key not in self.stuck and step["do"] == "remove":
            del self.entries[key]
        elif key not in self.stuck:
            self.entries[key] = step["entry"]
        self._steps_left -= 1
        if not self._steps_left:
            self._answers.append(({"end": True, **self.end_of_write}, b""))
