"""Reads a scenario file, and validates scenarios from a file or from Python before anything is sent."""

from __future__ import annotations

import contextlib
import ipaddress
import math
import os
import re
import tomllib
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any

from splitbrain.harness.apps.scenarios.rules import BUILT_IN_NAMES, FUNCTIONS, LITERALS, parse_rule
from splitbrain.harness.apps.scenarios.scenario import Scenario, Step, Suite
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.steps.bodies import check_files
from splitbrain.harness.steps.templates import (
    MAX_FILE_BYTES,
    HttpTemplate,
    QueryTemplate,
    StepError,
    list_placeholders,
    parse_service,
    parse_step,
    suggest,
)
from splitbrain.harness.store.toml_file import load_toml
from splitbrain.harness.store.trials import ALL_OR_NOTHING, SERIAL

TOP_KEYS = {"service": str, "ready": str, "within": float, "allow": list, "ignore": list, "data": list, "given": dict, "headers": dict}
SCENARIO_KEYS = {"given": dict, "do": dict, "see": dict, "rule": dict, "within": float, "headers": dict, "ignore": list, "accept": dict}
TYPE_NAMES = {str: "a string", float: "a number", list: "a list of strings", dict: "a table"}
RESERVED = {*BUILT_IN_NAMES, *FUNCTIONS, *LITERALS, SERIAL, ALL_OR_NOTHING, "env", "cookie", "header", "address", "url", "values"}
UNIQUE_FORMS = ("unique", "unique.number", "unique.uuid")
MAX_STEPS = 8
MAX_WITHIN_S = 3600
NAME = re.compile(r"[\w-]+")
HOST = re.compile(r"[\w*][\w.*-]*")


def is_scenario_file(name: str) -> bool:
    """Return True if a TOML file has scenarios, and is not a plan, which names a target."""
    if not name.lower().endswith(".toml") or not os.path.isfile(name):
        return False
    try:
        tables = load_toml(Path(name))
    except (OSError, tomllib.TOMLDecodeError, SplitbrainError):  # then go by its look, so that the error comes with the right hint
        with contextlib.suppress(OSError), open(name, "rb") as file:
            return bool(re.search(rb"(?m)^\s*(do|see|given|rule)\.", file.read(MAX_FILE_BYTES)))
        return False
    has_steps = any(isinstance(table, dict) and {"do", "see", "given", "rule"} & table.keys() for table in tables.values())
    return "target" not in tables and (has_steps or bool({"ready", "within"} & tables.keys()))


def load_suite(path: Path) -> Suite:
    """Read and validate a scenario file. Raise UsageError with the file and the key."""
    try:
        if path.stat().st_size > MAX_FILE_BYTES:
            raise UsageError(f"{path} is larger than 1 MB", way_out="split it into several scenario files")
        tables = load_toml(path)
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}", way_out="give the path of a scenario file") from error
    except tomllib.TOMLDecodeError as error:
        raise UsageError(
            f"{path} is not TOML: {error}", way_out="correct that line; put a request with a JSON body in single quotes"
        ) from error
    suite = Suite([], source=str(path))
    for name, value in tables.items():
        if isinstance(value, dict) and (name not in TOP_KEYS or (name in ("ignore", "data") and "do" in value)):  # names in older files
            for key, each in value.items():
                _check_type(suite, f"{name}.{key}", each, key, SCENARIO_KEYS)
            suite.scenarios.append(Scenario(name, **{"do": {}, **value}))
        else:
            _check_type(suite, name, value, name, TOP_KEYS)
            setattr(suite, name, value)
    validate_suite(suite)
    return suite


def _check_type(suite: Suite, key: str, value: Any, word: str, types: Mapping[str, type]) -> None:
    if word not in types:
        raise UsageError(f"{suite.locate(key)} is not a known key", way_out=suggest(word, types))
    kind = types[word]
    if not (type(value) in (int, float) if kind is float else isinstance(value, kind)):
        example = (
            f'{word}.NAME = "..."' if kind is dict else {str: f'{word} = "..."', float: f"{word} = 10", list: f'{word} = ["..."]'}[kind]
        )
        raise UsageError(f"{suite.locate(key)} must be {TYPE_NAMES[kind]}", way_out=f"write {example}")


@contextlib.contextmanager
def report_at(suite: Suite, key: str, left: str = "") -> Iterator[None]:
    """Turn a StepError in the block into a UsageError that names the file and the key."""
    try:
        yield
    except StepError as error:
        raise UsageError(f"{suite.locate(key)} {error}", left, error.hint or "correct that line") from error


def check_settings(suite: Suite) -> None:
    """Raise UsageError for a mistake in `allow`, `ignore` or `data`."""
    with report_at(suite, "allow"):
        for host in suite.allow:
            _check_host(host)
    _check_ignored(suite, "ignore", suite.ignore)
    _check_ignored(suite, "data", suite.data)


def validate_suite(suite: Suite) -> None:
    """Raise UsageError for the first mistake that can be seen without running anything. Register the secrets that steps use."""
    if not suite.scenarios:
        raise UsageError(
            f"{suite.source or 'the list'} has no scenario", way_out="add a table such as [checkout] with do.NAME = 'POST /path'"
        )
    with report_at(suite, "service"):
        if suite.service:
            parse_service(suite.service)
    check_settings(suite)
    _check_steps(suite, "given", suite.given, [], grows=True)
    if suite.ready:
        with report_at(suite, "ready"):
            _check_step(suite, suite.ready, [])
    for scenario in suite.scenarios:
        if not NAME.fullmatch(scenario.name) or sum(each.name == scenario.name for each in suite.scenarios) > 1:
            raise UsageError(
                f"{suite.locate(scenario.name)} cannot name a scenario", way_out="use letters, digits, - and _, and each name once"
            )
        _check_scenario(suite, scenario)
    # The file's headers may use the `given` steps of any scenario.
    all_given = [*suite.given, *(name for scenario in suite.scenarios for name in scenario.given)]
    _check_headers(suite, "headers", suite.headers, all_given)
    for scenario in suite.scenarios:
        _check_headers(suite, f"{scenario.name}.headers", scenario.headers, [*suite.given, *scenario.given])


def _check_headers(suite: Suite, key: str, headers: Mapping[str, str], known: list[str]) -> None:
    for name, value in headers.items():
        with report_at(suite, f"{key}.{name}"):
            if not isinstance(value, str) or not NAME.fullmatch(name):
                raise StepError("is not a header", 'write headers.Authorization = "Bearer {session.token}"')
            _check_placeholders(value, known)


def _check_host(host: Any) -> None:
    with contextlib.suppress(ValueError):
        if isinstance(host, str) and (HOST.fullmatch(host) or ipaddress.ip_network(host, strict=False)):
            return
    raise StepError(f"has {host!r}, which is not a host", 'give names or addresses without a port: ["api.example.com", "10.0.0.0/8"]')


def _check_ignored(suite: Suite, key: str, patterns: Any) -> None:
    hint = f'write {key.rpartition(".")[2]} = ["table", "table.column", "analytics_*"]'
    with report_at(suite, key):
        if isinstance(patterns, str) or not isinstance(patterns, Collection):
            raise StepError("must be a list of strings", hint)
        for pattern in patterns:
            if not isinstance(pattern, str) or not pattern.strip():
                raise StepError(f"has {pattern!r}, which names no table or column", hint)


def _check_scenario(suite: Suite, scenario: Scenario) -> None:
    name = scenario.name
    within = suite.get_within(scenario)
    with report_at(suite, "within" if scenario.within is None else f"{name}.within"):
        if not (math.isfinite(within) and 0 < within <= MAX_WITHIN_S):
            raise StepError(f"is {within}", f"give the seconds in which a rule must come true, above 0 and at most {MAX_WITHIN_S}")
    with report_at(suite, name):
        if not 0 < len(scenario.do) <= MAX_STEPS:
            raise StepError(f"has {len(scenario.do)} `do` steps", f"give it 1 to {MAX_STEPS} requests to test: do.NAME = 'POST /path'")
    _check_ignored(suite, f"{name}.ignore", scenario.ignore)
    for finding, reason in scenario.accept.items():
        with report_at(suite, f'{name}.accept."{finding}"'):
            if not isinstance(reason, str) or not reason.strip():
                raise StepError("gives no reason", 'write accept."the finding\'s name" = "why it is acceptable", with the name in quotes')
    given = [*suite.given, *scenario.given]
    _check_steps(suite, f"{name}.given", scenario.given, list(suite.given), grows=True)
    _check_steps(suite, f"{name}.do", scenario.do, given, named=False)
    _check_steps(suite, f"{name}.see", scenario.see, given)
    _check_users(suite, scenario)
    for words, rule in scenario.rule.items():
        with report_at(suite, f'{name}.rule."{words}"'):
            if not isinstance(rule, str) and not callable(rule):
                raise StepError("must be a string", 'write rule."your words" = "len(orders) <= 1"')
            if rule in (SERIAL, ALL_OR_NOTHING) and not scenario.see:
                raise StepError("compares what the `see` steps return, and there is none", "add see.NAME = 'GET /path'")
            if isinstance(rule, str) and rule not in (SERIAL, ALL_OR_NOTHING):
                parse_rule(rule, [*given, *scenario.see], scenario.do)


def _check_users(suite: Suite, scenario: Scenario) -> None:
    """Raise UsageError for a user who appears in no `given` step, and so would have no cookies."""

    def get_user(step: Step) -> str:
        return template.user if isinstance(step, str) and isinstance(template := parse_step(step), HttpTemplate) else ""

    users = sorted({get_user(step) for step in (*suite.given.values(), *scenario.given.values())} - {""})
    for table, steps in (("do", scenario.do), ("see", scenario.see)):
        for name, step in steps.items():
            with report_at(suite, f"{scenario.name}.{table}.{name}"):
                if (user := get_user(step)) and user not in users:
                    hint = suggest(user, users) if users else f"log in first: given.login = 'as {user}: POST /login ...'"
                    raise StepError(f"is sent as {user}, but no `given` step is", hint)


def _check_steps(suite: Suite, key: str, steps: Mapping[str, Step], known: list[str], grows: bool = False, named: bool = True) -> None:
    """Validate a table of steps. With `grows`, a step may use the earlier ones; with `named`, rules can use its name."""
    known = list(known)
    for name, step in steps.items():
        with report_at(suite, f"{key}.{name}"):
            if not NAME.fullmatch(name) or (named and (name in RESERVED - FUNCTIONS.keys() or name in known)):
                raise StepError("has a name that is taken or not a word", "choose another name, of letters, digits and _")
            _check_step(suite, step, known, reads=not key.endswith(".do"))
        if grows:
            known.append(name)


def _check_step(suite: Suite, step: Any, known: Collection[str], reads: bool = False) -> None:
    if callable(step):
        return
    if not isinstance(step, str):
        raise StepError("must be a string", "write a request such as 'GET /orders'")
    template = parse_step(step)
    if isinstance(template, QueryTemplate) and not reads:
        raise StepError("is a query, which only `given` and `see` can be", "use an HTTP request, or write the scenario in Python")
    if template.service is None and not suite.service:
        raise StepError("names no service, and there is no default", 'add service = "api:8000" at the top')
    _check_placeholders(step, known)
    if isinstance(template, HttpTemplate):
        check_files(template, suite.folder)


def _check_placeholders(text: str, known: Collection[str]) -> None:
    for placeholder in list_placeholders(text):
        root, _, rest = placeholder.partition(".")
        if root == "env":
            if rest not in os.environ:
                raise StepError(f"needs the environment variable {rest}, which is not set", f"export {rest}=...")
            register_secrets([os.environ[rest]])
        elif root == "unique":
            if placeholder not in UNIQUE_FORMS:
                raise StepError(f"uses the unknown placeholder {{{placeholder}}}", suggest(placeholder, UNIQUE_FORMS))
        elif (step := rest.partition(".")[0] if root in ("cookie", "header") else root) not in known:
            raise StepError(f"uses {{{placeholder}}}, but no earlier `given` step is named {step}", suggest(step, known))
