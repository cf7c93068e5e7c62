"""The base class of the database targets, and the helpers that their modules share.

A run either starts a system's servers itself, or attaches to a system that is already running in the user's containers. Before it attaches,
the preflight check inspects that system and returns a `Survey`. After the run, `tidy` removes the run's data, whose names begin with the
run's `prefix`.

A database target is a package with the same modules as the others:

    connection.py  one connection through the system's client library, and which errors rule out that a request took effect
    topology.py    connecting to a node, and finding the primaries
    detect.py      recognising the system in a container
    preflight.py   inspecting a running system before a run
    start.py       starting a server on a node
    url.py         reading a connection URL
    client.py      the operations that workloads call

Its `__init__.py` subclasses `Database`, plugs these modules in, and adds options, promises (the consistency models that the system's manual
guarantees) and readiness checks.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any, ClassVar, Protocol, TypeVar

from splitbrain.harness.core.decisions.role_poll import extend_role_timeout, note_role_answer, record_role_answers
from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.containers import Container, Instance, Survey
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.target import Leaders, Target
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.install import install_hint
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.memory_limit import MemoryBudget, get_memory_limit, list_limit_risks, note_max_heap, read_heap_budget
from splitbrain.targets.preflight_errors import run_preflight
from splitbrain.targets.tls import build_context

PASSWORD_OPTION = Option("", "password, as env:NAME (read from the environment variable NAME)", secret=True)
IMAGE_OPTION = Option("", "Docker image to start instead of conda-forge's build, such as the official one")
IMAGE_NAME = re.compile(r"[A-Za-z0-9\[][\w.:/@\[\]-]*", re.ASCII)
REQUEST_ERRORS = (OSError, Definite, Indefinite)  # raised when a server is unreachable, refuses a request, or does not answer
TIDY_TIMEOUT_S, URL_ROLE_TIMEOUT_S = 5.0, 1.5
TIMED_OUT_SHARE = 0.9  # a query that fails after this much of its timeout has timed out, whatever its library calls that


def build_snapshot_option(effect: str) -> Option:
    """Return the option `frequent_snapshots`. With a server's own thresholds, a run would end before its first snapshot."""
    return Option(True, f"servers that the run starts {effect}; false (as in crash sweeps): they keep their own defaults")


class Database(Target):
    """A target for a third-party database or message broker, which a run can either start or attach to.

    A subclass sets the class attributes below and implements the hooks, or overrides the method of `Target` that calls a hook.

    client_type       the class of its clients
    fully_replicated  True if every server holds every key
    """

    client_type: ClassVar[type]
    fully_replicated: ClassVar[bool] = True
    replicas_catch_up: ClassVar[bool] = True

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        # Report a missing library or unusable TLS files now, before any node is started or touched.
        self.load_library()
        build_context(options)

    # Hooks. The static ones are usually functions of the target's modules: `detect_instance = staticmethod(...)`.

    @staticmethod
    def load_library() -> Any:
        """Import the client library, if the target needs one. Raise UsageError if it is not installed."""

    @staticmethod
    def detect_instance(container: Container) -> Instance | None:
        """Return the part of this system that runs in the container, or None."""
        raise NotImplementedError

    @staticmethod
    def build_service(node: Node, site: Site, options: Mapping[str, Any]) -> Service:
        """Return the command and files that start a server on the node."""
        raise NotImplementedError

    @staticmethod
    async def inspect_system(site: Site, options: Mapping[str, Any]) -> Survey:
        """Report the running system's roles, existing data and safe faults, without changing it."""
        raise NotImplementedError

    @staticmethod
    async def find_primaries(site: Site, options: Mapping[str, Any]) -> list[Node]:
        """Return the nodes that claim to be primary."""
        raise NotImplementedError

    @staticmethod
    async def read_memory_budget(access: Access) -> MemoryBudget | None:
        """Return the setting that bounds the server's memory, or None if it has none. The default knows only Java's heap."""
        return await read_heap_budget(access)

    async def check_ready(self, access: Access) -> str | None:
        """Return None if the node is ready, else the reason. Any of REQUEST_ERRORS also means that it is not ready."""
        raise NotImplementedError

    async def remove_run(self, access: Access, prefix: str) -> int:
        """Remove a run's data through one node, and return the number of objects removed."""
        raise NotImplementedError

    # The methods of Target, in terms of the hooks.

    @classmethod
    def recognise(cls, container: Container) -> Instance | None:
        instance = cls.detect_instance(container)
        return None if instance is None else note_max_heap(instance, container)

    def service(self, node: Node, site: Site) -> Service:
        return self.build_service(node, site, self.opt)

    def client_class(self) -> type:
        return self.client_type

    async def survey(self, site: Site) -> Survey:
        return await self.inspect_system(site, self.opt)

    async def preflight(self, site: Site) -> Sequence[str]:
        return await run_preflight(self.survey(site))

    async def read_standing_risks(self, access: Access) -> Sequence[Risk]:
        limit = get_memory_limit(access)
        if not limit or not self.serves(access.node):
            return []
        budget = await self.read_memory_budget(access)
        return [] if budget is None else list_limit_risks(budget, limit)

    async def ready(self, access: Access) -> str | None:
        try:
            return await self.check_ready(access)
        except REQUEST_ERRORS as error:
            return str(error) or name_error(error)

    async def primaries(self, site: Site) -> Leaders:
        return [node.name for node in await self.find_primaries(site, self.opt)]

    async def tidy(self, site: Site, prefix: str) -> int:
        """Remove a run's data on every primary; replicas follow. Raise Definite if there is no primary: then nothing was removed."""
        primaries = await require_primaries(self.find_primaries(site, self.opt))
        return sum([await self.remove_run(Access(node, site, self.opt, scale_limit(TIDY_TIMEOUT_S)), prefix) for node in primaries])

    async def tidy_on_any_server(self, site: Site, prefix: str, no_servers_message: str) -> int:
        """Remove a run's data through the first server that succeeds. If none does, raise the last error."""
        last_error: Exception = Definite(no_servers_message)
        for node in serving_nodes(site):
            try:
                return await self.remove_run(Access(node, site, self.opt, scale_limit(TIDY_TIMEOUT_S)), prefix)
            except REQUEST_ERRORS as error:
                last_error = error
        raise last_error

    def holders(self, key: str, nodes: Sequence[Node]) -> Sequence[str] | None:
        return [node.name for node in nodes if self.serves(node)] if self.fully_replicated else None


class Openable(Protocol):
    """A connection that is opened and closed asynchronously."""

    async def open(self) -> object: ...

    async def close(self) -> None: ...


C = TypeVar("C", bound=Openable)


@contextlib.asynccontextmanager
async def opening(connection: C) -> AsyncIterator[C]:
    """Open the connection for the duration of the block. It is closed afterwards, even if opening failed."""
    try:
        await connection.open()
        yield connection
    finally:
        await connection.close()


async def answers_after_pause(connecting: contextlib.AbstractAsyncContextManager[Any], request: str, pause_s: float) -> bool:
    """Return whether a connection that has answered a request with `ask` does so again after a pause."""
    async with connecting as connection:
        await connection.ask(request)
        await asyncio.sleep(pause_s)
        try:
            await connection.ask(request)
        except REQUEST_ERRORS as error:
            return "no answer within" in str(error)  # a slow server has not closed it
    return True


def import_library(module: str, *, library_name: str, requirement: str, target: str) -> Any:
    """Import a target's client library. If it is missing, raise UsageError with the command that installs it."""
    try:
        return importlib.import_module(module)
    except ImportError as error:
        message = f"the target {target} requires the Python library {library_name}, which is not installed"
        raise UsageError(message, way_out=install_hint(requirement)) from error


def choose_recipe(options: Mapping[str, Any], recipe: Recipe) -> Recipe:
    """Return the recipe for the image that the option `image` names, or else the given one. Raise UsageError for an impossible name."""
    image = options.get("image")
    if image and not IMAGE_NAME.fullmatch(image):
        raise UsageError(f"option image: {image!r} is not the name of a Docker image", way_out="use -o image=NAME:TAG")
    return Recipe(image=image) if image else recipe


def serving_nodes(site: Site) -> list[Node]:
    """Return the nodes that clients connect to: all nodes that a run started, but no attached Sentinels or arbitrators."""
    return [node for node in site.nodes if node.instance is None or node.instance.serves]


def choose_role_timeout(site: Site, options: Mapping[str, Any], usual_s: float) -> float:
    """Return the timeout for asking a node about its role. A URL's server may be far away, and if it is the only one, nobody else waits."""
    usual_s = extend_role_timeout(usual_s)
    return usual_s if not is_by_url(options) else TIDY_TIMEOUT_S if len(site.nodes) == 1 else max(usual_s, URL_ROLE_TIMEOUT_S)


async def filter_servers(
    site: Site, options: Mapping[str, Any], timeout_s: float, predicate: Callable[[Access], Awaitable[bool]]
) -> list[Node]:
    """Query all serving nodes concurrently, and return those for which the predicate holds. A node that fails to answer is left out."""
    nodes = serving_nodes(site)
    answers = await ask_roles(nodes, site, options, timeout_s, predicate)
    return [node for node in nodes if answers.get(node.name)]


async def ask_roles(
    nodes: Sequence[Node], site: Site, options: Mapping[str, Any], usual_s: float, query: Callable[[Access], Awaitable[Any]]
) -> dict[str, Any]:
    """Query the nodes concurrently, and return node -> answer for those that give one.

    The timeout is short, because every caller spends all of it on a paused node. Only if no node answers is the machine taken to be slow,
    and they are asked again with a timeout that is scaled for that.
    """
    answers: dict[str, Any] = {}

    async def ask_one(node: Node, timeout_s: float) -> None:
        began_s = time.monotonic()
        try:
            answers[node.name] = await query(Access(node, site, options, timeout_s))
        except REQUEST_ERRORS:
            note_role_answer(node.name, False, is_late=time.monotonic() - began_s >= TIMED_OUT_SHARE * timeout_s)
        else:
            note_role_answer(node.name, True, is_direct=True)

    short_s = choose_role_timeout(site, options, usual_s)
    await asyncio.gather(*(ask_one(node, short_s) for node in nodes))
    if not answers and (scaled_s := scale_limit(usual_s)) > short_s:
        await asyncio.gather(*(ask_one(node, scaled_s) for node in nodes))
    return {node.name: answers[node.name] for node in nodes if node.name in answers}


async def require_primaries(search: Awaitable[Sequence[Node]], prefix: str = "") -> Sequence[Node]:
    """Return the primaries that a search finds. If it finds none, raise Definite with the prefix and the reason."""
    with record_role_answers() as poll:
        primaries = await search
    if not primaries:
        raise Definite(prefix + poll.explain_no_primary())
    return primaries


def display_name(node: Node) -> str:
    """Return the name by which the user knows the node: its container's name, if it has one."""
    return node.label or node.name


def display_names(nodes: Iterable[Node]) -> str:
    """Return the nodes' display names, separated by commas."""
    return ", ".join(map(display_name, nodes))


def display_as_subject(nodes: Sequence[Node]) -> str:
    """Return the nodes' display names, followed by `is` or `are`."""
    return f"{display_names(nodes)} {'is' if len(nodes) == 1 else 'are'}"


def find_run_ids(names: Iterable[str], before: str) -> list[str]:
    """Return the run ids in those names that consist of `before`, an id, and then nothing or a separator and more."""
    return sorted({match[1] for name in names if (match := re.match(rf"{re.escape(before)}([0-9a-f]{{6}})(?![A-Za-z0-9])", name))})


def first_env(env: Mapping[str, str], names: Iterable[str]) -> str:
    """Return the value of the first of these environment variables that is set and not empty, or ""."""
    return next((env[name] for name in names if env.get(name)), "")
