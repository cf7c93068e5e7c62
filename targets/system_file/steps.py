"""Reads one step of a system file: its request or command, the replies that it declares, and where its value is."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.steps.templates import METHODS, HttpTemplate, StepError, fill_text, parse_step, shorten_value, suggest
from splitbrain.targets.system_file.commands import FOREIGN_EXIT_CODES, Command, check_command, split_command
from splitbrain.targets.system_file.placeholders import OF_APPLICATIONS, SAVED, check_names, keep_as_text, list_names, qualify
from splitbrain.targets.system_file.ports import Ports, read_ports
from splitbrain.targets.system_file.replies import CONFLICT, EXPIRED, FAIL, MISSING, NOT_LEADER, OK, Extractor, Pattern

OWN, PRIMARY, ALL = "own", "primary", "all"  # values of `on`
# Servers and programs give these codes for any error, also for a timeout after which the write takes effect.
GENERAL_ERRORS = {"status": (408, 500, 502, 504), "exit": (1,)}
EXAMPLE_CODES = {"status": {OK: 200, MISSING: 404, CONFLICT: 409}, "exit": {OK: 0, MISSING: 2, CONFLICT: 3}}
MEANINGS = {OK: "a success", MISSING: "a key that was never written", CONFLICT: "a failed comparison"}
PARTS = ("value", "version", "id", "key", "items", "next", "token")  # what a step can find in its answer
TYPE_NAMES = {str: "a string", int: "a whole number", bool: "true or false", dict: "a table", list: "a list"}


class Kind(NamedTuple):
    """What a kind of step must and may have.

    required  the outcomes that it must declare; without `ok` among them, any 2xx status or exit code 0 is a success
    optional  its other keys
    needs     the placeholders that it must use; `allows` has those that it may use too
    places    the values of `on`, beginning with the default
    """

    required: tuple[str, ...] = ()
    optional: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    allows: tuple[str, ...] = ()
    places: tuple[str, ...] = (OWN,)


KINDS = {
    "write": Kind((OK,), (FAIL, NOT_LEADER, "id"), ("key",), ("value",), (OWN, PRIMARY)),
    "read": Kind((OK, MISSING), (FAIL, NOT_LEADER, "value", "version", "key"), (), ("key", "id"), (OWN, PRIMARY)),
    "list": Kind(
        optional=(OK, MISSING, "items", "key", "value", "id", "next", "first_page"),
        allows=("key", "page", "offset", "cursor"),
        places=(OWN, PRIMARY),
    ),
    "login": Kind(optional=(OK, EXPIRED, "token"), allows=("unique",)),
    "cas": Kind((OK, CONFLICT), (FAIL, NOT_LEADER), ("key", "value"), ("old", "version"), (OWN, PRIMARY)),
    "primary": Kind((OK,)),
    "ready": Kind(optional=(OK,)),
    "maintenance": Kind(optional=(OK, FAIL)),
    "setup": Kind(optional=(OK, "save"), places=("any", PRIMARY, ALL)),
    "cleanup": Kind(optional=(OK,), allows=("key", "id"), places=("any", PRIMARY, ALL)),
}


class Step(NamedTuple):
    """A step.

    sends        the placeholders of its own request or command; `uses` has all of them
    ports, tls   empty and None for those of the file
    finds        where its answer has each of PARTS
    needs_login  it is sent with the session that `login` gives
    saves        placeholder -> where its answer has the value
    fallbacks    for a default in `finds`: where else that part may be
    """

    name: str
    action: HttpTemplate | Command
    outcomes: Mapping[str, Sequence[Pattern]]
    sends: frozenset[str]
    uses: frozenset[str]
    on: str
    ports: Ports
    tls: bool | None
    finds: Mapping[str, Extractor]
    needs_login: bool
    first_page: int
    saves: Mapping[str, Extractor] = {}
    fallbacks: Mapping[str, Sequence[Extractor]] = {}

    @property
    def is_for_one_key(self) -> bool:
        """Whether it names one key or its item."""
        return not self.uses.isdisjoint({"key", "id"})


def read_step(name: str, given: Any, file: Mapping[str, Any]) -> Step:
    """Read a step of the file, whose `headers` and `env` it gets. Raise StepError for a mistake."""
    kind, table = KINDS[name], _expand_string(given)
    if ("http" in table) == ("run" in table):
        raise StepError("needs either `http` or `run`", f"write {name}.http = 'GET /path', or {name}.run = 'CLIENT ARGUMENTS'")
    own_keys = ("http", "port", "tls") if "http" in table else ("run", "stdin", "env")
    check_keys(table, [*own_keys, *kind.required, *kind.optional, "on", "login"])
    allowed = (*kind.needs, *kind.allows, *(["token"] if "login" in file else []))
    literal = _list_literal_names(table, allowed, file)
    action = _read_request(table, literal) if "http" in table else _read_command(table, literal)
    sends = _collect_names(action)
    needs_login = get_typed(table, "login", True) and "login" in file and name != "login"
    action = _add_shared(action, file, omits_token="login" in file and not needs_login)
    outcomes = _read_outcomes(name, table, "status" if "http" in table else "exit")
    finds = {part: _read_extractor(table, part) for part in PARTS if part in table}
    saves = _read_saves(table)
    uses = _collect_names([action, finds, saves]) | {each for each in _collect_names(outcomes) if not each.startswith("answer.")}
    if "token" in uses and not needs_login and name != "login":
        raise StepError("uses {token} without a login", """add login = { http = 'POST /login BODY', token = "JSON.PATH" } to the file""")
    check_names(uses, allowed)
    if unused := [each for each in kind.needs if each not in sends]:
        raise StepError(f"does not use {{{unused[0]}}}", f"put {{{unused[0]}}} where the {unused[0]} belongs")
    if (on := table.get("on", kind.places[0])) not in kind.places:
        raise StepError(f"has on = {shorten_value(on)}", f"available: {', '.join(kind.places)}")
    tls = get_typed(table, "tls", False) if "tls" in table else None
    first_page = get_typed(table, "first_page", 1)
    return Step(name, action, outcomes, sends, uses, on, read_ports(table), tls, finds, needs_login, first_page, saves)


def _read_saves(table: Mapping[str, Any]) -> dict[str, Extractor]:
    given = table.get("save", {})
    if not isinstance(given, dict) or not all(re.fullmatch(r"[\w-]+", name, re.ASCII) for name in given):
        raise StepError("needs a name for each value in `save`", 'write save.room = "JSON.PATH", and use {setup.room} in later steps')
    return {SAVED + name: _read_extractor(given, name) for name in given}


def _list_literal_names(table: Mapping[str, Any], allowed: Collection[str], file: Mapping[str, Any]) -> set[str]:
    """Return the names that are no placeholders in this step's body or command, such as `{id}` in a GraphQL query."""
    names = set(OF_APPLICATIONS).difference(allowed)
    is_by_key = re.search(r"\{(key|prefix|run)\b", str(table.get("http", table)))
    write = file.get("write")
    declares_ids = "list" in file or (isinstance(write, dict) and "id" in write)
    if is_by_key and not declares_ids:
        names.add("id")
    return names


def _add_shared(action: HttpTemplate | Command, file: Mapping[str, Any], omits_token: bool) -> HttpTemplate | Command:
    """Return the action with the file's headers or variables."""
    shared = read_texts(file, "env" if isinstance(action, Command) else "headers")
    if omits_token:
        shared = {name: text for name, text in shared.items() if "token" not in list_names(text)}
    if isinstance(action, Command):
        return action._replace(env={**shared, **action.env})
    return action._replace(headers={header.title(): text for header, text in shared.items()} | action.headers)


def check_keys(table: Mapping[str, Any], known: Collection[str]) -> None:
    """Raise StepError for a key that is not known."""
    for key in table:
        if key not in known:
            raise StepError(f"has the unknown key {shorten_value(key)}", suggest(key.lower(), known))


def get_typed(table: Mapping[str, Any], key: str, default: Any) -> Any:
    """Return a key's value or the default. Raise StepError unless it has the default's type."""
    value = table.get(key, default)
    if type(value) is not type(default):
        raise StepError(f"needs {TYPE_NAMES[type(default)]} for `{key}`")
    return value


def read_texts(table: Mapping[str, Any], key: str) -> dict[str, str]:
    """Return a table of headers or variables."""
    texts = get_typed(table, key, {})
    for name, text in texts.items():
        if not re.fullmatch(r"[\w-]+", name, re.ASCII) or type(text) not in (str, int):
            raise StepError(f"has {shorten_value(name)} in `{key}`, which is not a name with a text", f'write {key}.NAME = "TEXT"')
    return {name: qualify(str(text)) for name, text in texts.items()}


def _to_integer(given: Any) -> int | None:
    """Return a whole number, which may be in quotes, or None for anything else."""
    return int(given) if re.fullmatch(r"[0-9]{1,9}", str(given).strip()) else None


def _expand_string(given: Any) -> Mapping[str, Any]:
    if isinstance(given, dict):
        return given
    if not isinstance(given, str):
        raise StepError("is neither a string nor a table", "write { http = 'GET /path', ok = 200 } or { run = 'CLIENT ARGUMENTS', ok = 0 }")
    return {"http" if given.strip().partition(" ")[0] in METHODS else "run": given}


def _read_request(table: Mapping[str, Any], literal: Collection[str]) -> HttpTemplate:
    text = qualify(get_typed(table, "http", ""))
    if not re.match(rf"\s*({'|'.join(METHODS)})\s+/", text, re.IGNORECASE):
        hint = "write 'GET /path', without a host: each node gets the request, on the file's `port`"
        raise StepError("does not begin with an HTTP method and a path", hint)
    if unknown := re.search(r"\{\w+\}", text.split()[1]):
        check_names([unknown[0].strip("{}")], ("key", "value"))
    template = parse_step(text)
    assert isinstance(template, HttpTemplate)
    if template.method == "GET" and template.body and not template.is_json:
        raise StepError("has a space in its path, so the rest would be sent as a body", "write %20 for each space")
    return template._replace(body=keep_as_text(template.body, literal))


def _read_command(table: Mapping[str, Any], literal: Collection[str]) -> Command:
    words = split_command(table["run"]) if isinstance(table["run"], str) else table["run"]
    if not isinstance(words, list) or not all(type(word) in (str, int) for word in words):
        raise StepError("needs a string or a list of words for `run`")
    stdin = keep_as_text(qualify(get_typed(table, "stdin", "")), literal)
    command = Command([keep_as_text(qualify(str(word)), literal) for word in words], stdin, read_texts(table, "env"))
    check_command(command)
    return command


def _collect_names(part: Any) -> frozenset[str]:
    """Return the placeholders in all texts of a nested record."""
    if isinstance(part, str):
        return frozenset(list_names(part))
    if isinstance(part, dict):
        return _collect_names(list(part.items()))
    return frozenset().union(*map(_collect_names, part)) if isinstance(part, list | tuple) else frozenset()


def _read_outcomes(name: str, table: Mapping[str, Any], unit: str) -> dict[str, list[Pattern]]:
    outcomes: dict[str, list[Pattern]] = {}
    for outcome in (OK, FAIL, NOT_LEADER, MISSING, CONFLICT, EXPIRED):
        given = table.get(outcome, [])
        patterns = [_read_pattern(outcome, each, unit) for each in (given if isinstance(given, list) else [given])]
        if not patterns and outcome in KINDS[name].required:
            action = "http" if unit == "status" else "run"
            hint = f"write {name} = {{ {action} = '...', {outcome} = {EXAMPLE_CODES[unit][outcome]} }}, with your system's {unit} code"
            meaning = "that the node is primary" if name == "primary" else MEANINGS[outcome]
            raise StepError(f"does not declare which answer means {meaning}", hint)
        for other, earlier in outcomes.items():
            if same := next((each for each in patterns if each in earlier), None):
                hint = f"tell them apart: {outcome} = {{ {unit} = {same.code}, text = 'REGEX' }}"
                raise StepError(f"declares the same answer as `{other}` and as `{outcome}`", hint)
        outcomes[outcome] = patterns
    if not outcomes[OK]:
        outcomes[OK] = [Pattern(code) for code in (range(200, 300) if unit == "status" else [0])]
    if name in ("write", "cas", "read") and unit == "status" and any(each.code in (301, 307, 308) for each in outcomes[OK]):
        raise StepError("takes a redirect for a success, although it means that nothing was done", "remove it from `ok`")
    return outcomes


def _read_pattern(outcome: str, given: Any, unit: str) -> Pattern:
    table = given if isinstance(given, dict) else {unit: given}
    check_keys(table, (unit, "text", "json", "absent"))
    code = _to_integer(table.get(unit))
    if code is None or code not in (range(200, 600) if unit == "status" else range(256)):
        raise StepError(f"has no valid {unit} code in `{outcome}`", f"write a number, or {outcome} = {{ {unit} = NUMBER, text = 'REGEX' }}")
    if unit == "exit" and code in FOREIGN_EXIT_CODES:
        raise StepError(f"declares exit code {code}, which a command also has if it is killed or cannot start", "remove it")
    text = _read_regex(table, "text") if "text" in table else None
    absent = _read_absent(table)
    # A wrong path is absent from every answer. That must not make every answer a success.
    parents = tuple(path.rpartition(".")[0] for path in absent if "." in path) if outcome == OK else ()
    pattern = Pattern(code, text, dict(_flatten(get_typed(table, "json", {}))), absent, parents)
    if outcome != OK and pattern.is_bare and code in GENERAL_ERRORS[unit]:
        hint = f"add the message that proves it: {outcome} = {{ {unit} = {code}, text = 'REGEX' }}"
        raise StepError(f"declares {unit} {code} as `{outcome}`, but a timeout can have that code too", hint)
    return pattern


def _read_absent(table: Mapping[str, Any]) -> tuple[str, ...]:
    given = table.get("absent", [])
    paths = given if isinstance(given, list) else [given]
    if not all(isinstance(path, str) and path for path in paths):
        raise StepError("needs a JSON path, or a list of them, for `absent`")
    return tuple(map(_normalize_path, paths))


def _normalize_path(path: str) -> str:
    """Return `rows.0.value`, also for JSONPath's `$.rows[0].value` and jq's `.rows[0].value`."""
    return qualify(re.sub(r"\[(\d+)\]", r".\1", path).removeprefix("$.").lstrip("."))


def _flatten(fields: Mapping[str, Any], above: str = "") -> Iterator[tuple[str, Any]]:
    """Yield each JSON path with its value. TOML has turned `json.a.b = 1` into nested tables."""
    for name, value in fields.items():
        path = above + _normalize_path(name)
        if isinstance(value, dict) and value:
            yield from _flatten(value, f"{path}.")
        elif isinstance(value, str):
            yield path, qualify(value)
        elif isinstance(value, int | float) or value in ([], {}):
            yield path, value
        else:
            raise StepError(f"compares {shorten_value(path)} with a list or a date", 'compare one element: json.errors.0 = "TEXT"')


def _read_regex(table: Mapping[str, Any], key: str) -> str:
    expression = qualify(get_typed(table, key, ""))
    try:
        re.compile(fill_text(expression, lambda _: "x"))
    except (re.error, OverflowError, RecursionError) as error:
        raise StepError(f"has a `{key}` that is no regular expression ({error})", "put a backslash before a special character") from error
    return expression


def _read_extractor(step: Mapping[str, Any], key: str) -> Extractor:
    table = {"json": step[key]} if isinstance(step[key], str) else get_typed(step, key, {})
    check_keys(table, Extractor._fields)
    if "header" in table and "json" in table:
        raise StepError(f"looks for its {key} both in a header and in JSON", "remove one of them")
    path = _normalize_path(get_typed(table, "json", ""))
    return Extractor(get_typed(table, "header", ""), path, _read_regex(table, "regex"), get_typed(table, "base64", False))
