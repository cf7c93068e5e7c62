"""Drafts a scenario file from an OpenAPI document.

A resource is a POST whose answer has an id, with paths below it: POST /wallets, and /wallets/{id}/deposits. Its scenario creates one in
`given`, sends one of the writes below it twice, and suggests reads and rules in comments. Text from the document is escaped,
so that it can never become a placeholder such as {env.SECRET}, a header, another service, or a line of the file.
"""

from __future__ import annotations

import json
import keyword
import re
from collections.abc import Collection, Iterator
from typing import Any, NamedTuple
from urllib.parse import quote

from splitbrain.harness.apps.scenarios.file import RESERVED, TOP_KEYS
from splitbrain.harness.run.preparation.application import Api
from splitbrain.harness.steps.openapi import FORM, KEY_FIELD, REFERENCE_FIELD, Document, Operation, Sampler, Schema, Template, as_dict
from splitbrain.harness.store.trials import ALL_OR_NOTHING, SERIAL

PARAMETER = re.compile(r"\{([^{}/]*)\}")
WORD = re.compile(r"[A-Za-z][A-Za-z0-9_-]{0,60}")
ID_FIELDS, ENVELOPES = ("id", "uuid", "pk", "slug", "key"), ("data", "result", "item")
NAME_FIELDS = ("name", "username", "login", "slug", "key")
READING_POST = re.compile(r"get_.*|(.*_)?(filter|count|search|query|history|paginate|preview|validate|test|tests)")
WRITES = ("POST", "PATCH", "PUT", "DELETE")  # the most promising first
MAX_SCENARIOS, MAX_GIVEN, MAX_SEE, MAX_ALTERNATIVES, MAX_SCENARIO_BYTES, MAX_CANDIDATES = 20, 6, 3, 4, 20_000, 100
MIN_SURE_SCENARIOS = 5
BUILT_IN_RULES = (
    f'# rule."concurrent requests end as in some serial order" = "{SERIAL}"',
    f'# rule."a failed request has its whole effect or none" = "{ALL_OR_NOTHING}"',
)
BEARER_LOGIN = '# headers.Authorization = "Bearer {env.API_TOKEN}"'
SKELETON = """# [deposit]
# given.wallet = 'POST /wallets {"owner": "{unique}"}'                # creates fresh data for each trial
# do.first = 'POST /wallets/{wallet.id}/deposits {"amount": 1}'       # the requests under test
# do.second = 'POST /wallets/{wallet.id}/deposits {"amount": 1}'
# see.now = 'GET /wallets/{wallet.id}'                                # optional: reads the result, for a rule of your own
# rule."every deposit counts once" = "ok <= now.balance <= ok + unsure\""""


class Draft(NamedTuple):
    """A scenario file, the names of its scenarios, and what the user must fill in."""

    text: str
    scenarios: list[str]
    todo: list[str]


class _Resource(NamedTuple):
    """`item` is the pattern of one object's path; `id` is the id's place in the answer, and is `assumed` if the document omits it.

    `id` is "" if the object is found by the unique name that it was created with, and the answer does not repeat that.
    """

    name: str
    create: Operation
    item: str
    id: str
    assumed: bool


class _Scenario(NamedTuple):
    """`notes` say what the user must check. It `is_doubtful` if it has some, or sends text that the application may not accept."""

    name: str
    text: str
    operations: list[Operation]
    notes: list[str]
    is_doubtful: bool


def draft_scenarios(api: Api | None, run_command: str) -> Draft:
    """Return a draft for an API; a commented skeleton if it has no document, or no resource that a scenario can be made for."""
    document = Document(api.document if api and api.document else {})
    base = api.base if api and api.base is not None else document.get_base_path()
    drafter, login = _Drafter(document, base), _format_logins(document, base)
    scenarios = drafter.draft_all()
    todo = [] if api else ["set `service` to the service and port that take the requests"]
    todo += [] if api and api.ready else ["set `ready` to a request that succeeds only when the application works"]
    todo += ["uncomment and complete the login, if the requests need one"] if login else ["add a login, if the requests need one"]
    if scenarios:
        todo += [*drafter.todo, "check the request bodies"]
    else:
        todo.append("uncomment the example scenario, and replace its requests with your own")
    ready = api and (api.ready or api.path)
    lines = [
        "# Scenarios drafted by `splitbrain look`. They create real data, so run them on a test copy of the application:",
        f"#   {run_command if run_command.isprintable() else 'splitbrain run FILE --compose PROJECT'}",
        *(f"# To do: {each}" for each in todo),
        "",
        f"service = {json.dumps(api.service)}" if api else '# service = "api:8000"',
        f'ready = "GET {ready}"' if ready else '# ready = "GET /health"',
        "within = 10  # seconds in which a rule must come true",
        "",
        "# Login: keep one." if login else "# Login, for example:",
        *(login or [BEARER_LOGIN]),
        *(f"\n{text}" for text in scenarios.values() or [SKELETON]),
    ]
    if drafter.doubtful:
        lines += [
            "",
            "# These need values that the document does not give. Correct and uncomment them.",
            *(f"\n{each}" for each in drafter.doubtful),
        ]
    if drafter.skipped:
        lines += ["", "# No scenario was drafted for:", *(f"#   {each}" for each in drafter.skipped[:MAX_SCENARIOS])]
        lines += [f"#   and {more} more"] if (more := len(drafter.skipped) - MAX_SCENARIOS) > 0 else []
    return Draft("\n".join(lines) + "\n", list(scenarios), todo)


class _Drafter:
    """Drafts the scenarios of one document. `skipped` lists the writes that are in none."""

    def __init__(self, document: Document, base: str) -> None:
        self._document, self._base = document, _quote_path(base)
        self._operations = list(document.list_operations())
        self._routes = {(each.path, each.method) for each in self._operations}
        self._below: dict[str, list[Operation]] = {}  # an object's pattern -> the operations whose last parameter is its id
        for operation in self._operations:
            head, found, _ = _pattern(operation.path).rpartition("{}")
            self._below.setdefault(head + found, []).append(operation)
        self._resources: dict[str, _Resource] = {}  # by `item`
        self._by_name: dict[str, _Resource] = {}
        for operation in self._operations:
            if operation.method == "POST" and (resource := self._find_resource(operation)):
                self._resources[resource.item] = self._by_name[resource.name] = resource
        for operation in sorted(self._operations, key=lambda each: len(each.path)):
            if operation.method == "POST" and "{" not in operation.path:
                self._add_owned_resource(operation)
        self._given: dict[str, str] = {}  # of the current scenario; "" while a step is being made
        self._notes: list[str] = []  # of the current scenario
        self.todo: list[str] = []
        self.skipped: list[str] = []
        self.doubtful: list[str] = []  # scenarios as comments

    def _find_resource(self, create: Operation) -> _Resource | None:
        item = _pattern(create.path) + "/{}"
        if item not in self._below:
            return None
        noun, parameter = _singular(_last_word(create.path)), PARAMETER.findall(self._below[item][0].path)[-1:]
        fields = self._document.list_fields(create.answer)
        wrapped = {f"{name}.": self._document.list_fields(fields[name]) for name in (*ENVELOPES, noun) if name in fields}
        listed = self._document.list_fields(self._document.resolve(create.answer).get("items"))
        if listed and self._document.resolve(create.body).get("type") == "array":  # it creates several at once
            wrapped["0."] = listed
        word = "".join(parameter).lower()
        by_name = word.endswith("name") or word in (*NAME_FIELDS, noun)
        likely = NAME_FIELDS if by_name else ("number",) if word == "index" else ()
        names = [each for each in (*parameter, *likely, *ID_FIELDS, f"{noun}_id", f"{noun}Id") if WORD.fullmatch(each)]
        found = next((prefix + name for prefix, each in {"": fields, **wrapped}.items() for name in names if name in each), "")
        name = _choose_name(noun, self._by_name)
        if not found and word in NAME_FIELDS and word in self._document.list_fields(create.body):
            return _Resource(name, create, item, "", False)
        return _Resource(name, create, item, found or f"{next(iter(wrapped), '')}id", not found)

    def _add_owned_resource(self, create: Operation) -> None:
        """Add an object that is created at one path and lives at its owner's: POST /user/repos, and /repos/{owner}/{repo}."""
        owner_item, fields = f"/{_last_word(create.path)}/{{}}", self._document.list_fields(create.answer)
        item = owner_item + "/{}"
        if item not in self._below or owner_item in self._resources or "name" not in fields:
            return
        owner = PARAMETER.findall(self._below[item][0].path)[0]
        owner_name = next((each for each in NAME_FIELDS if each in self._document.list_fields(fields.get(owner))), "")
        if owner_name and WORD.fullmatch(owner):
            resource = _Resource(_choose_name(_singular(_last_word(create.path)), self._by_name), create, item, "name", False)
            self._resources[item] = self._by_name[resource.name] = resource
            self._resources[owner_item] = resource._replace(id=f"{owner}.{owner_name}")

    def draft_all(self) -> dict[str, str]:
        """Return scenario name -> its text. If enough are likely to work as they are, the others go to `doubtful`."""
        drafts: list[_Scenario] = []
        for resource in self._by_name.values():
            below = sorted(self._below[resource.item], key=lambda each: len(each.path))
            writes = sorted((each for each in below if self._is_write(each)), key=self._rank_write)[: MAX_ALTERNATIVES + 1]
            reads = [each for each in below if each.method == "GET"]
            if writes and len(drafts) < MAX_CANDIDATES and self._can_create(resource):
                text = "\n".join(self._draft_scenario(resource, writes, reads))
                if len(text) <= MAX_SCENARIO_BYTES:
                    sent = [writes[0], *(self._by_name[name].create for name in self._given)]
                    is_doubtful = bool(self._notes) or any(map(self._document.has_open_fields, sent))
                    drafts.append(_Scenario(resource.name, text, [resource.create, *writes], self._notes, is_doubtful))
        drafts = sorted(drafts, key=lambda each: each.is_doubtful)[:MAX_SCENARIOS]
        covered = {(operation.method, operation.path) for each in drafts for operation in each.operations}
        if sum(not each.is_doubtful for each in drafts) >= MIN_SURE_SCENARIOS:
            self.doubtful = [re.sub(r"(?m)^(?!#)", "# ", each.text) for each in drafts if each.is_doubtful]
            drafts = [each for each in drafts if not each.is_doubtful]
        self.todo = list(dict.fromkeys(note for each in drafts for note in each.notes))
        unused = [each for each in self._operations if self._is_write(each) and (each.method, each.path) not in covered]
        self.skipped = [f"{each.method} {self._base}{_quote_path(each.path, '{}')}" for each in unused]
        return {each.name: each.text for each in drafts}

    def _is_write(self, operation: Operation) -> bool:
        is_read = READING_POST.fullmatch(_last_word(operation.path)) or "page" in self._document.list_fields(operation.body)
        return operation.method in WRITES and not (operation.method == "POST" and is_read)

    def _rank_write(self, operation: Operation) -> tuple[bool, bool, bool, int, bool]:
        """Sort deletions last, before them what may need other values, then the creation of resources that get their own scenarios.

        Of equal ones, an addition to a list that can be read comes first.
        """
        is_listed = (operation.path, "GET") in self._routes
        creates = any(each.method in WRITES for each in self._below.get(_pattern(operation.path) + "/{}", ()))
        return (
            operation.method == "DELETE",
            self._document.has_open_fields(operation),
            creates and operation.method == "POST",
            WRITES.index(operation.method),
            not is_listed,
        )

    def _can_create(self, resource: _Resource) -> bool:
        parents = _list_items(resource.create.path)
        fields = self._document.list_fields(resource.create.body)
        if any(map(KEY_FIELD.fullmatch, fields)) or ("key" in fields and _last_word(resource.create.path) == "keys"):
            return False
        return len(parents) < MAX_GIVEN and all(each in self._resources for each in parents)

    def _draft_scenario(self, resource: _Resource, writes: list[Operation], reads: list[Operation]) -> Iterator[str]:
        self._given, self._notes = {}, []
        self._require(resource)
        first, second = (self._format_request(writes[0], variant) for variant in (1, 2))
        others = [self._format_request(each, 1, active=False) for each in writes[1:]]
        see: dict[str, Operation] = {}
        for read in sorted(reads, key=lambda each: _pattern(each.path) not in (resource.item, _pattern(writes[0].path)))[:MAX_SEE]:
            see[_choose_name("now" if _pattern(read.path) == resource.item else _last_word(read.path), [*self._by_name, *see])] = read
        reading = {name: self._format_request(read, 0, active=False) for name, read in see.items()}
        yield f"[{resource.name}]"
        yield from (f"given.{name} = '{request}'" for name, request in self._given.items())
        yield from (f"do.first = '{first}'", f"do.second = '{second}'")
        yield from (f"# do.other{number} = '{request}'" for number, request in enumerate(others, 1))
        if see:
            yield "# Optional: reads and rules. `ok` counts the `do` steps that succeeded, and `unsure` those with 5xx or no answer."
            yield from (f"# see.{name} = '{request}'" for name, request in reading.items())
            yield from BUILT_IN_RULES
            yield from self._suggest_rules(writes[0], see)

    def _suggest_rules(self, write: Operation, see: dict[str, Operation]) -> Iterator[str]:
        name = next((name for name, read in see.items() if _pattern(read.path) == _pattern(write.path)), "")
        if name and write.method == "POST":
            listed = next((f".{each}" for each in ("data", "results", "items") if each in self._document.list_fields(see[name].answer)), "")
            yield f'# rule."every accepted request counts once" = "ok <= len({name}{listed}) <= ok + unsure"'
        else:
            yield f'# rule."an accepted change is not lost" = "not ok or {next(iter(see))}.FIELD != {next(reversed(self._given))}.FIELD"'

    def _require(self, resource: _Resource) -> str:
        """Add the `given` step that creates a resource, after those that it needs. Return the placeholder of its id."""
        if resource.name not in self._given:
            self._given[resource.name] = ""
            request = self._format_request(resource.create, 0)
            del self._given[resource.name]
            self._given[resource.name] = request
            if resource.assumed:
                path = self._base + _quote_path(resource.create.path, "{}")
                self._notes.append(f"check that the answer to POST {path} has the field {resource.id}; the document does not say")
        return f"{{{resource.name}.{resource.id}}}" if resource.id else "{unique}"

    def _refer(self, field: str, schema: Schema, may_create: bool) -> str:
        """Return the placeholder for a field such as `product_id`, or "" if no step can create what it refers to."""
        match = REFERENCE_FIELD.fullmatch(field)
        is_id = match or schema.get("type") == "integer" or schema.get("format") == "uuid"
        resource = self._by_name.get((match[1] if match else field).lower()) if is_id else None
        if resource is None or self._given.get(resource.name) == "" or not resource.id:
            return ""
        if resource.id in NAME_FIELDS and "id" in self._document.list_fields(resource.create.answer):  # only its paths use the name
            resource = resource._replace(id="id")
        is_free = may_create and len(self._given) < MAX_GIVEN and not _list_items(resource.create.path)
        return self._require(resource) if resource.name in self._given or is_free else ""

    def _format_request(self, operation: Operation, variant: int, active: bool = True) -> str:
        """Return an operation as a step. Only an `active` one adds `given` steps and notes."""
        ids = [self._require(self._resources[item]) for item in _list_items(operation.path)]
        texts = PARAMETER.split(operation.path)[::2]
        path = self._base + "".join(_quote_path(text) + id_ for text, id_ in zip(texts, [*ids, ""], strict=True))
        is_named = any(
            each == "{unique}" or each[:-1].rpartition(".")[2] in NAME_FIELDS for each in ids[-1:]
        )  # then it must not be renamed
        fixed = NAME_FIELDS if is_named and operation.method != "POST" else ()
        sampler = Sampler(self._document, variant, lambda field, schema: self._refer(field, schema, active), fixed)
        query, headers = {}, {}
        for each in operation.parameters:
            if each["in"] == "query":
                query[each["name"][:60]] = sampler.sample(each.get("schema", each), each["name"])
            elif WORD.fullmatch(each["name"]) and each["name"].lower() not in ("authorization", "host", "content-type", "content-length"):
                headers[each["name"]] = _format_text(sampler.sample(each.get("schema", each), each["name"]))
        body = ""
        if operation.body is not None and operation.method != "GET":
            value = sampler.sample(operation.body)
            is_form = operation.media_type == FORM
            body = _format_form(as_dict(value)) if is_form else _format_json(value if isinstance(value, dict | list) else {})
            headers |= {"Content-Type": operation.media_type.partition(";")[0]} if "+json" in operation.media_type.partition(";")[0] else {}
        if active and (guessed := ", ".join(dict.fromkeys(quote(name[:60], errors="replace") or "the body" for name in sampler.guessed))):
            self._notes.append(f"give valid values for {guessed} in {operation.method} {self._base}{_quote_path(operation.path, '{}')}")
        request = f"{operation.method} {path}{'?' if query else ''}{_format_form(query)} {body}".rstrip()
        return request + "".join(f" | {name}: {value}" for name, value in headers.items() if value)


def _format_logins(document: Document, base: str) -> list[str]:
    """Return commented lines for each security scheme."""
    logins = []
    for scheme in document.list_security_schemes():
        kind, name = str(scheme.get("scheme") or scheme.get("type")).lower(), str(scheme.get("name"))
        flow = scheme if scheme.get("flow") == "password" else as_dict(as_dict(scheme.get("flows")).get("password"))
        if isinstance(url := flow.get("tokenUrl"), str) and "//" not in url:
            path = _quote_path(url[:200] if url.startswith("/") else f"{base}/{url[:200]}")
            form = "grant_type=password&username={env.API_USER}&password={env.API_PASSWORD}"
            logins.append(f"# given.session = 'POST {path} {form}'\n# headers.Authorization = \"Bearer {{session.access_token}}\"")
        elif kind == "basic":
            logins.append('# headers.Authorization = "Basic {env.API_LOGIN}"  # export API_LOGIN=$(printf USER:PASSWORD | base64)')
        elif kind != "apikey":
            logins.append(BEARER_LOGIN)
        elif not WORD.fullmatch(name):
            continue
        elif scheme.get("in") == "query":
            logins.append(f"# add ?{name}={{env.API_KEY}} to each path")
        else:
            is_cookie = scheme.get("in") == "cookie"
            logins.append(f'# headers.Cookie = "{name}={{env.API_SESSION}}"' if is_cookie else f'# headers.{name} = "{{env.API_KEY}}"')
    return sorted(dict.fromkeys(logins), key=lambda line: not re.search("Basic|Bearer", line))


def _pattern(path: str) -> str:
    """Return a path without its parameters' names and its final slash: /wallets/{}."""
    return PARAMETER.sub("{}", path).rstrip("/")


def _list_items(path: str) -> list[str]:
    """Return the patterns of the objects whose ids a path needs."""
    return [_pattern(path[: match.end()]) for match in PARAMETER.finditer(path)]


def _last_word(path: str) -> str:
    word = re.sub(r"[^a-z0-9]+", "_", _pattern(path).rpartition("/")[2].lower()).strip("_")[:40]
    return word if word[:1].isalpha() else "item"


def _singular(word: str) -> str:
    return re.sub(r"(?<=ss)es$|(?<=x)es$|(?<=[cs]h)es$|(?<=.[^su])s$", "", re.sub(r"(?<=..)ies$", "y", word))


def _choose_name(word: str, taken: Collection[str]) -> str:
    """Return the word, with a number if it is taken or reserved."""
    name, number = word, 1
    while name in taken or name in RESERVED or name in TOP_KEYS or keyword.iskeyword(name):
        number += 1
        name = f"{word}{number}"
    return name


def _quote_path(text: str, also_safe: str = "") -> str:
    return quote(text, safe=f"/:@,={also_safe}", errors="replace")


def _format_text(value: Any) -> str:
    """Format a value for a query, a form or a header."""
    if isinstance(value, list) and value:
        return _format_text(value[0])
    if isinstance(value, Template):
        return value.text
    return quote(value if isinstance(value, str) else json.dumps(value), safe="", errors="replace")


def _format_form(fields: dict[str, Any]) -> str:
    return "&".join(f"{_format_text(name)}={_format_text(value)}" for name, value in fields.items())


def _format_json(value: Any) -> str:
    if isinstance(value, Template):
        return f'"{value.text}"' if value.quoted else value.text
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_format_json(name)}: {_format_json(each)}" for name, each in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(_format_json, value))}]"
    return json.dumps(value).replace("{", "\\u007b").replace("'", "\\u0027")
