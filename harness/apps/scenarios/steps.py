"""Carries out the steps of one trial, and keeps what they returned. Its methods block, so trials call them in threads.

Each HTTP request has a connection of its own, and is neither repeated nor redirected: the application must get exactly what the scenario
says, and nothing may leave the project.
"""

from __future__ import annotations

import contextlib
import http.client
import os
import re
import secrets
import time
import uuid
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Protocol
from urllib.parse import parse_qsl

from splitbrain.harness.apps.scenarios.scenario import Step, Suite, Trial
from splitbrain.harness.apps.scenarios.shapes import describe_shape
from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import Definite, SplitbrainError, summarize_error
from splitbrain.harness.core.secrets.masking import mask, register_secrets
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.steps import templates
from splitbrain.harness.steps.answers import ID_FIELD, Answer, read_answer
from splitbrain.harness.steps.bodies import MULTIPART, Body, build_body
from splitbrain.harness.steps.host_headers import Hosts, find_accepted_host
from splitbrain.harness.steps.pages import Page, resolve_path
from splitbrain.harness.steps.sending import MIN_SECRET_COOKIE, SECRET_HEADER, create_tls_context
from splitbrain.harness.steps.templates import HttpTemplate, QueryTemplate, Service, StepError

REQUEST_TIMEOUT_S = 15.0
MAX_SEARCHED_BYTES = 1 << 16
BROWSER_ACCEPT = "text/html,application/xhtml+xml,*/*;q=0.8"
PERSON_FIELD = re.compile(r'(?i)(?:user|login|name|nick|owner|author|customer)[\w\]%]*(?:=|":\s*")([\w.-]+)')  # in a form or in JSON
KINDS_OUTSIDE_JSON = ("id", "location", "csrf", "form", "input", "meta")  # as in {STEP.csrf}
MAX_IDS = 20
MAX_ID_LENGTH = 100


class Services(Protocol):
    """How steps reach the application."""

    def locate(self, service: str, port: int) -> tuple[str, int]:
        """Return the address of one of the service's containers. Raise StepError if there is no such service."""

    def query(self, template: QueryTemplate, lookup: templates.Lookup) -> Any:
        """Return the result of a read. Raise StepError if it is wrong, and OSError if the server is unavailable."""


class Session:
    """The values of one trial. `shared` has the answers of the file's own `given` steps, such as a login."""

    def __init__(self, suite: Suite, services: Services, headers: Mapping[str, str], shared: Mapping[str, Answer], hosts: Hosts) -> None:
        self._hosts = hosts
        self._suite = suite
        self._services = services
        self._headers = {name.title(): value for name, value in headers.items()}
        self.trial = Trial(f"sb{secrets.token_hex(3)}{secrets.randbelow(10**4):04}", services.locate)
        self._unique = {"unique": self.trial.unique, "unique.number": 10**8 + secrets.randbelow(10**9), "unique.uuid": str(uuid.uuid4())}
        self._given: dict[str, Answer] = {}
        self.shared_names = list(shared)
        for name, answer in shared.items():
            self.keep(name, answer)

    def keep(self, name: str, answer: Answer) -> None:
        """Keep the answer of a `given` step for later steps."""
        self._given[name] = answer
        self.trial.values[name] = answer.value

    def look_up(self, placeholder: str) -> Any:
        """Return a placeholder's value. Raise StepError if an answer lacks it."""
        if isinstance(value := self._look_up_any(placeholder), Page):
            raise StepError(f"uses {{{placeholder}}} as a value", f"begin the body with it: POST /path {{{placeholder}}}&name=value")
        return value

    def _look_up_any(self, placeholder: str) -> Any:
        """Like look_up, but `STEP.form` is the step's page."""
        root, *fields = placeholder.split(".")
        if root == "unique":
            return self._unique[placeholder]
        if root == "env":
            return os.environ[".".join(fields)]
        if root in ("cookie", "header"):
            return self._look_up_header(root, fields[0], fields[1:])
        return self._look_up_in_answer(root, fields)

    def _look_up_header(self, kind: str, step: str, fields: list[str]) -> Any:
        """Return `header.STEP.NAME`, `cookie.STEP.NAME`, or all cookies for `cookie.STEP`."""
        answer = self._given[step]
        name = ".".join(fields)
        if kind == "header":
            return templates.get_field(answer.headers, name.title(), f"header.{step}")
        if not fields:
            return _format_cookies(answer.cookies)
        return templates.get_field(answer.cookies, name, f"cookie.{step}")

    def _look_up_in_answer(self, step: str, fields: list[str]) -> Any:
        """Return `STEP.FIELD`, which may be nested."""
        answer = self._given[step]
        value = answer.value
        is_json_field = isinstance(value, dict) and bool(fields) and fields[0] in value
        # Only an HTTP answer has a redirect, a page or cookies. A field of its JSON comes before those.
        if answer.status and not is_json_field:
            found = self._find_outside_json(step, fields[0], ".".join(fields[1:]))
            if found is not None:
                return found
        if answer.method == "SQL":
            value = _select_rows(value, step, fields)
        for number, name in enumerate(fields):
            if _has_attribute(value, name):
                value = getattr(value, name)
            else:
                value = templates.get_field(value, name, ".".join([step, *fields[:number]]))
        return value

    def _find_outside_json(self, step: str, kind: str, name: str) -> Any:
        """Return a value from an answer's redirect, page or cookies. Return None if the placeholder is an ordinary field's."""
        if kind not in KINDS_OUTSIDE_JSON:
            return None
        found = self._read_outside_json(step, kind, name)
        if found is not None:
            return found
        answer = self._given[step]
        is_json = isinstance(answer.value, dict | list)
        if is_json and kind not in ("csrf", "form"):
            return None  # the caller says which fields the JSON has instead
        raise StepError(f"needs {step}.{kind}, but {step} got {answer.describe()}, which has none", _suggest_source(answer, kind, name))

    def _read_outside_json(self, step: str, kind: str, name: str) -> Any:
        """Return `STEP.KIND` or `STEP.KIND.NAME`, or None if the answer has no such part."""
        answer = self._given[step]
        if kind == "location" and answer.location:
            if not name:
                return answer.location
            query = dict(parse_qsl(answer.location.partition("?")[2]))
            return templates.get_field(query, name, f"{step}.location")
        if kind in ("input", "meta") and not answer.is_data:
            return templates.get_field(answer.page.inputs if kind == "input" else answer.page.meta, name, f"{step}.{kind}")
        if name:
            return None  # the other kinds have no fields
        if kind == "id":
            return answer.find_id()
        if kind == "csrf":
            return self._find_csrf_token(step)
        if kind == "form" and answer.page.forms:
            return answer.page
        return None

    def _find_csrf_token(self, step: str) -> str | None:
        """Return the latest token that a step's user had got by then. A login renews the token, but most answers do not repeat it."""
        user = self._given[step].user
        so_far = list(self._given.values())[: list(self._given).index(step) + 1]
        for answer in reversed(so_far):
            if answer.user == user and (token := answer.find_csrf_token()):
                return token
        return None

    def list_values(self, steps: list[Step]) -> list[str]:
        """Return the values by which this trial's messages can be told from others: its unique values, and the ids of its data."""
        found: list[Any] = list(self._unique.values())
        own = [name for name in self._given if name not in self.shared_names]
        for step in steps:
            found += [self.look_up(placeholder) for placeholder in _list_path_placeholders(step) if placeholder.partition(".")[0] in own]
        for name in own:
            found += _list_answer_ids(self._given[name])
        texts = (str(value) for value in found if isinstance(value, str | int | uuid.UUID) and not isinstance(value, bool))
        return list(dict.fromkeys(text for text in texts if 0 < len(text) <= MAX_ID_LENGTH))

    def describe_shape(self, answer: Answer) -> str:
        """Return what kind of answer a step got, without its data; "" if it got none."""
        private = {name for each in (answer, *self._given.values()) for name in each.names}
        return describe_shape(answer.status, answer.headers.get("Location", ""), answer.value, private)

    def name_service(self, step: Step) -> str:
        """Return the service that a step talks to, or "" for a function."""
        if not isinstance(step, str):
            return ""
        service = templates.parse_step(step).service or templates.parse_service(self._suite.service)
        return service if isinstance(service, str) else service.name

    def perform(self, step: Step, table: str = "do") -> Answer:
        """Carry out a step of `given`, `do` or `see`. Raise StepError if the scenario is at fault."""
        if not isinstance(step, str):
            return _call_function(step, self.trial)
        template = templates.parse_step(step)
        try:
            if isinstance(template, QueryTemplate):
                return Answer("ok", "ok", self._services.query(template, self.look_up), method=template.kind)
            answer = self._send(template, wants_data=table == "see")
            if (table, template.method, answer.status) == ("given", "GET", 406):  # Rails, if it has only a page
                return self._send(template._replace(headers={"Accept": BROWSER_ACCEPT, **template.headers}), wants_data=False)
            return answer
        except (OSError, http.client.HTTPException) as error:
            return Answer("unsure", f"no answer ({getattr(error, 'strerror', '') or str(error)[:100] or name_error(error)})")

    def _send(self, template: HttpTemplate, wants_data: bool) -> Answer:
        default = templates.parse_service(self._suite.service) if self._suite.service else None
        service = template.service or default
        assert service is not None
        path = templates.fill_path(template.path, self.look_up, lambda url: resolve_path("/", url))
        body = build_body(template, path, self.look_up, self._look_up_any, self._suite.folder) if template.body else Body(b"", "")
        is_browser = _is_from_browser(template, body, wants_data)
        # A login is for the application's own entrance, and is not shown to other services.
        with_login = default is None or service.name == default.name
        headers = self._build_headers(template, body, is_browser, with_login)

        def send(host: str) -> Answer:
            referer = {"Referer": f"https://{host}/"} if service.tls and is_browser else {}  # Django requires it
            return self._exchange(service, template.method, path, body.content or None, {"Host": host, **referer, **headers})

        answer = send(headers["Host"]) if "Host" in headers else self._send_with_accepted_host(service, template, path, send)
        _note_request(answer, template, path, body)
        return answer

    def _build_headers(self, template: HttpTemplate, body: Body, is_browser: bool, with_login: bool) -> dict[str, str]:
        """Return a request's headers. The step's own replace those of the login, and both replace the defaults."""
        headers = {"Accept": BROWSER_ACCEPT if is_browser else "application/json"}
        if template.body:
            headers["Content-Type"] = body.content_type
        if with_login:
            headers.update(self._list_login_headers(template.user))
        for name, value in template.headers.items():
            headers[name] = self._fill_header(name, value)
        if body.form or body.content_type.startswith(MULTIPART):  # it has the boundary
            headers["Content-Type"] = body.content_type
        return headers

    def _send_with_accepted_host(self, service: Service, template: HttpTemplate, path: str, send: Callable[[str], Answer]) -> Answer:
        """Send a request. If its first answer in the run shows that an allow-list rejected the host, send it again with another.

        Later answers are taken as they are, so that trials with faults get no additional requests.
        """

        def probe(host: str) -> int:
            with contextlib.suppress(OSError, http.client.HTTPException):
                return self._exchange(service, "OPTIONS", path, None, {"Host": host}).status
            return 0

        hosts = self._hosts
        key = (service, template.method, template.path)
        host = hosts.accepted.get(service) or (f"{service.name}:{service.port}" if service.port else service.name)
        answer = send(host)
        if key not in hosts.checked and (accepted := find_accepted_host(host, answer.status, hosts.list_candidates(), probe)):
            second = send(accepted)
            if (answer.status, second.status) != (403, 404):  # or else the refusal was real, and that host is another site
                hosts.accepted[service] = accepted
                answer = second
        if answer.status < 500:
            hosts.checked.add(key)
        return answer

    def _exchange(self, service: Service, method: str, path: str, body: bytes | None, headers: Mapping[str, str]) -> Answer:
        host, port = self._services.locate(service.name, service.port)
        limit_s = scale_limit(REQUEST_TIMEOUT_S)
        connection = (
            http.client.HTTPSConnection(host, port, timeout=limit_s, context=create_tls_context())
            if service.tls
            else http.client.HTTPConnection(host, port, timeout=limit_s)
        )
        try:
            connection.request(method, path, body, {name: value.encode() for name, value in headers.items()})
            return read_answer(connection.getresponse(), time.monotonic() + limit_s)
        finally:
            connection.close()

    def _list_login_headers(self, user: str) -> Iterator[tuple[str, str]]:
        if cookies := {name: value for answer in self._given.values() if answer.user == user for name, value in answer.cookies.items()}:
            register_secrets(value for value in cookies.values() if len(value) >= MIN_SECRET_COOKIE)
            yield "Cookie", _format_cookies(cookies)
        for name, value in self._headers.items():
            parts = [each.split(".") for each in templates.list_placeholders(value)]
            steps = [each[1] if each[0] in ("cookie", "header") else each[0] for each in parts if each[0] not in ("env", "unique")]
            if all(step in self._given for step in steps):  # the login itself is sent without its token
                yield name, self._fill_header(name, value)

    def _fill_header(self, name: str, text: str) -> str:
        if SECRET_HEADER.search(name):
            register_secrets(str(self.look_up(each)) for each in templates.list_placeholders(text) if not each.startswith("unique"))
        if re.search(r"[\r\n\0]", value := templates.fill_text(text, self.look_up)):
            raise StepError(f"would send a line break in the header {name}", "use a value without one")
        return value


def _call_function(step: Callable[[Trial], Any], trial: Trial) -> Answer:
    try:
        return Answer("ok", "returned", step(trial))
    except (StepError, SplitbrainError):
        raise
    except Exception as error:  # the user's client may raise anything
        return Answer("refused" if isinstance(error, Definite) else "unsure", summarize_error(error))


def _is_from_browser(template: HttpTemplate, body: Body, wants_data: bool) -> bool:
    """Return True for a request that a browser would send: a form, or a user's request that neither sends JSON nor asks for data."""
    if body.form:
        return True
    return bool(template.user) and not wants_data and "json" not in body.content_type


def _note_request(answer: Answer, template: HttpTemplate, path: str, body: Body) -> None:
    """Add to an answer what later steps and the report need to know of its request."""
    answer.method = template.method
    answer.path = path
    answer.user = template.user
    answer.names = {name.lower() for name in PERSON_FIELD.findall(body.content[:MAX_SEARCHED_BYTES].decode(errors="replace"))}
    # A form that is shown again may have been rejected.
    if body.form and body.page and any(form.path == body.form.path for form in answer.page.forms):
        answer.form_errors = mask(answer.page.describe_errors(body.page))


def _select_rows(rows: Any, step: str, fields: list[str]) -> Any:
    """Return what a placeholder's fields refer to: all rows of a query if they begin with a row's number, or else its only row."""
    if not rows:
        hint = "run the query by hand, and correct it"
    elif fields[0].isdecimal():
        return rows
    elif len(rows) == 1:
        return rows[0]
    else:
        hint = f"select one row, or choose one as in {{{step}.0.{fields[-1]}}}"
    raise StepError(f"needs {'.'.join([step, *fields])}, but {step} returned {len(rows)} rows", hint)


def _has_attribute(value: Any, name: str) -> bool:
    """Return True if a name is a public attribute of an object that a Python step has returned."""
    return not isinstance(value, dict | list | str) and not name.startswith("_") and hasattr(value, name)


def _suggest_source(answer: Answer, kind: str, name: str) -> str:
    """Return the hint for a value that an answer's redirect, page and cookies do not have."""
    if kind == "csrf" and not name:
        return "name a `given` step that gets a page with a form"
    if kind == "id" and not name and answer.location:
        return "find the id with a query: given.NAME = 'SQL SERVICE: SELECT id FROM ...'"
    return "send that request by hand, and compare its answer with the scenario"


def _list_path_placeholders(step: Step) -> list[str]:
    """Return the placeholders in the path of an HTTP step, which may stand for ids."""
    if not isinstance(step, str) or not isinstance(template := templates.parse_step(step), HttpTemplate):
        return []
    # A placeholder at the beginning is a whole URL, and no id. Without its brace, it is not listed.
    return list(templates.list_placeholders(template.path.removeprefix("{")))


def _list_answer_ids(answer: Answer) -> list[Any]:
    """Return the values of an answer that may identify the trial's data."""
    value = answer.value
    if answer.method == "SQL" and len(value) == 1:
        value = value[0]
    if isinstance(value, str | int | uuid.UUID):
        return [answer.find_id(), value]
    return [answer.find_id(), *list(_find_ids(value))[:MAX_IDS]]


def _format_cookies(cookies: Mapping[str, str]) -> str:
    return "; ".join(f"{name}={value}" for name, value in cookies.items())


def _find_ids(value: Any, depth: int = 3) -> Iterator[Any]:
    """Yield the values of the fields that are named like ids."""
    fields = value if isinstance(value, dict) else getattr(value, "__dict__", {})
    for name, each in fields.items():
        if isinstance(each, dict) and depth:
            yield from _find_ids(each, depth - 1)
        elif ID_FIELD.fullmatch(str(name)):
            yield each
