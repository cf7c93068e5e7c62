"""A scenario as the user states it, and the object that its Python functions receive."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from splitbrain.harness.steps.templates import HttpTemplate, parse_service, parse_step

DEFAULT_WITHIN_S = 10.0


class Trial:
    """What a scenario's functions receive. The result of each `given` and `see` step is an attribute with the step's name.

    unique    a string that differs in every trial, for names and keys
    ok        how many `do` steps succeeded; `refused` and `unsure` count the others
    did       `do` step -> whether it succeeded; False if it was not part of this trial
    answer    `do` step -> what it returned, or None
    """

    def __init__(self, unique: str, locate: Callable[[str, int], tuple[str, int]]) -> None:
        self.unique = unique
        self._locate = locate
        self.values: dict[str, Any] = {}

    def __getattr__(self, name: str) -> Any:
        if name in vars(self).get("values", ()):
            return self.values[name]
        raise AttributeError(f"the trial has no value {name!r}; available: {', '.join(vars(self).get('values', ())) or 'none yet'}")

    def address(self, service: str, port: int = 0) -> tuple[str, int]:
        """Return the host and port at which this machine reaches a service. `port` may be left out if it listens on only one."""
        return self._locate(service, port)

    def url(self, service: str, port: int = 0) -> str:
        """Return `http://HOST:PORT` for a service."""
        host, reached = self.address(service, port)
        return f"http://[{host}]:{reached}" if ":" in host else f"http://{host}:{reached}"


Step = str | Callable[[Trial], Any]


@dataclass
class Scenario:
    """One thing that users do with an application, and what must be true afterwards. Steps and rules are functions of a `Trial`, or
    strings as in a scenario file.

    given    steps that create fresh data for each trial, in order
    do       the steps under test. A function that returns has succeeded, one that raises `Definite` was refused, and any other
             exception leaves the outcome unsure. A trial runs one of them, or all
    see      steps that read the result
    rule     the rule in your words -> what must be true `within` seconds after the trial
    headers  HTTP headers for the steps that are strings
    ignore   tables and columns whose changes are not compared: "table", "table.column" or "analytics_*"
    accept   a finding's name -> why it is acceptable
    """

    name: str
    do: Mapping[str, Step]
    given: Mapping[str, Step] = field(default_factory=dict)
    see: Mapping[str, Step] = field(default_factory=dict)
    rule: Mapping[str, Step] = field(default_factory=dict)
    within: float | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    ignore: Sequence[str] = ()
    accept: Mapping[str, str] = field(default_factory=dict)


@dataclass
class Suite:
    """The scenarios of one run, with the settings at the top of a scenario file. `source` is that file, or ""."""

    scenarios: list[Scenario]
    service: str = ""
    ready: Step = ""
    within: float = DEFAULT_WITHIN_S
    allow: list[str] = field(default_factory=list)
    given: Mapping[str, Step] = field(default_factory=dict)
    headers: Mapping[str, str] = field(default_factory=dict)
    source: str = ""
    ignore: Sequence[str] = ()
    data: Sequence[str] = ()  # like `ignore`, for the tables and columns in which every difference counts

    @property
    def folder(self) -> Path:
        """Where the paths of uploaded files begin."""
        return Path(self.source).parent

    def locate(self, key: str) -> str:
        """Return how messages name a key: `market.toml: checkout.do.ann`."""
        return f"{self.source}: {key}" if self.source else key

    def get_within(self, scenario: Scenario) -> float:
        """Return the seconds in which the scenario's rules must come true."""
        return self.within if scenario.within is None else scenario.within

    def list_witnesses(self) -> set[str]:
        """Return the services that only `see` steps send HTTP requests to, such as a mock of a payment provider."""

        def list_services(steps: Iterable[Step]) -> set[str]:
            parsed = (parse_step(step) for step in steps if isinstance(step, str))
            return {(each.service or parse_service(self.service)).name for each in parsed if isinstance(each, HttpTemplate)}

        seen = list_services(step for each in self.scenarios for step in each.see.values())
        return seen - list_services(step for each in self.scenarios for step in each.do.values())
