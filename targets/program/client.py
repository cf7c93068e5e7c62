"""Talks to a client program: one request per line on its stdin, and one answer per line on its stdout.

Most distributed systems and their client libraries are not written in Python. Each client runs its own copy of the program, with one
request at a time (see docs/guides/any-system.md). The answer `fail` guarantees that nothing happened. After anything else but
`ok` the outcome is unknown, including a program that exits, hangs or writes something else.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import os
import shlex
from collections.abc import Callable, Mapping
from typing import Any, ClassVar, cast

import msgspec

from splitbrain.harness.clusters.clients.connect_gate import ConnectGate, Route, explain_missing_gate
from splitbrain.harness.clusters.clients.original_addresses import get_program_route
from splitbrain.harness.core.errors import Definite, Indefinite, NotLeader, UsageError
from splitbrain.harness.core.protocols.capabilities import CAPABILITIES, ErrorTable, Result, methods
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.targets.program.launch import PLAIN_LAUNCH, Launch
from splitbrain.targets.program.process import MAX_ANSWER_BYTES, MAX_QUOTED_CHARS, ClientProcess, run_one_request

DESCRIBE_TIMEOUT_S, START_TIMEOUT_S, FIRST_REQUEST_ID = 10.0, 30.0, 1
UNSUPPORTED_CAPABILITIES = ("Watch", "WatchedKeys", "InteractiveTransactions")  # they need more than a request and an answer
PRIMARY, READY = STATUS_REQUESTS = ("primary", "ready")  # a program gets these only if `describe` lists them
SET_UP = "setup"  # likewise
WORKLOAD_OPTIONS = "workload_options"  # likewise this field of `open`
EXTRAS = (*STATUS_REQUESTS, SET_UP, WORKLOAD_OPTIONS)
DESCRIBE_REQUEST = '{"id":1,"do":"describe"}'
DOCS_PAGE = "docs/guides/any-system.md"


class _StartingProgram:
    """A program that is starting and connecting. If its operation times out first, the next client of the same node takes it over."""

    def __init__(self, program: str, launch: Launch, open_fields: Mapping[str, Any], route: Route | None) -> None:
        self.process: ClientProcess | None = None
        self.task = asyncio.ensure_future(self._open(program, launch, open_fields, route))
        self.task.add_done_callback(lambda task: task.cancelled() or task.exception())  # retrieve the exception, since nobody may await it

    async def _open(self, program: str, launch: Launch, open_fields: Mapping[str, Any], route: Route | None) -> ClientProcess:
        self.process = await ClientProcess.start(program, launch, route)
        try:
            await asyncio.wait_for(_send_request(program, self.process, FIRST_REQUEST_ID, "open", open_fields), START_TIMEOUT_S)
        except TimeoutError as error:
            await self.process.kill()
            raise Indefinite(f"{program} did not answer `open` within {START_TIMEOUT_S:g} s{self.process.stderr_note}") from error
        except BaseException:
            await self.process.kill()
            raise
        return self.process


class ProgramClient:
    """A client that is backed by one running program. `build_client_class` creates subclasses with the capability methods.

    starting: node -> programs that are still starting after their operation gave up waiting.
    status_requests: those of STATUS_REQUESTS that the program declares.
    own_options: the options that a system file declares for it, with their values.
    """

    errors: ClassVar[ErrorTable] = ErrorTable(())
    program: ClassVar[str]
    launch: ClassVar[Launch] = PLAIN_LAUNCH
    own_options: ClassVar[Mapping[str, Any]] = {}
    status_requests: ClassVar[tuple[str, ...]] = ()
    wants_set_up: ClassVar[bool] = False
    wants_workload_options: ClassVar[bool] = False
    starting: ClassVar[dict[str, list[_StartingProgram]]]

    def __init__(self, access: Access) -> None:
        self.access, self.request_id = access, FIRST_REQUEST_ID
        self.process: ClientProcess | None = None

    async def open(self) -> None:
        """Start the program, and let it connect."""
        waiting = self.starting.setdefault(self.access.node.name, [])
        route = get_program_route(self.access.site) or await self._keep_from_strangers()
        opening = waiting.pop(0) if waiting else _StartingProgram(self.program, self.launch, self._build_open_request(), route)
        try:
            # If the op times out, the program continues to start, and the node's next client takes it over.
            self.process = await asyncio.shield(opening.task)
        except asyncio.CancelledError:
            waiting.append(opening)
            raise

    async def _keep_from_strangers(self) -> Route | None:
        """Return the route that keeps the program from a container which has taken a node's address, if one is needed.

        A program that cannot run behind a gate is given addresses that no container can take.
        """
        site = with_defaults(self.access.site, SiteDefaults)
        if site.divert is None:
            return None
        if await asyncio.to_thread(try_behind_gate, self.program, self.launch) != "":
            site.pin_endpoints()
            return None
        return cast(Route, site.divert)

    def get_port(self, node: Node) -> int:
        """Return the system's port on a node."""
        return int(self.access.options["port"])

    def _build_open_request(self) -> dict[str, Any]:
        host, port = self.access.endpoint(self.get_port(self.access.node))
        nodes = {node.name: list(self.access.site.endpoint(node, self.get_port(node))) for node in self.access.site.nodes}
        fields: dict[str, Any] = {
            "node": self.access.node.name,
            "host": host,
            "port": port,
            "nodes": nodes,
            "timeout_s": self.access.timeout_s,
        }
        if self.own_options:
            fields["options"] = dict(self.own_options)
        if self.wants_workload_options:
            fields[WORKLOAD_OPTIONS] = dict(self.access.workload_options)
        return fields

    def format_startup_stderr(self) -> str:
        """Return the last stderr output of a program that is starting for this node, as a suffix for an error message."""
        return next((each.process.stderr_note for each in self.starting.get(self.access.node.name, []) if each.process is not None), "")

    async def close(self) -> None:
        """Stop the program."""
        if self.process is not None:
            await self.process.stop()

    async def ask(self, do: str, fields: Mapping[str, Any]) -> Any:
        """Send a request and return the answer's value. Raise Definite or Indefinite if the program reports a failure."""
        assert self.process is not None
        self.request_id += 1
        return await _send_request(self.program, self.process, self.request_id, do, fields)


async def _send_request(program: str, process: ClientProcess, request_id: int, do: str, fields: Mapping[str, Any]) -> Any:
    try:
        line = await process.answer(msgspec.json.encode({"id": request_id, "do": do, **fields}, enc_hook=str))
    except ValueError as error:
        raise Indefinite(f"{program} answered with a line of more than {MAX_ANSWER_BYTES >> 20} MB{process.stderr_note}") from error
    if not line:
        raise Indefinite(f"{program} exited without answering{process.stderr_note}")
    return parse_answer(line, request_id, program)


def parse_answer(line: bytes, request_id: int, program: str) -> Any:
    """Return the value of an answer line. Raise Definite for `fail`, and Indefinite for `info` or a malformed answer."""
    try:
        answer = msgspec.json.decode(line, type=dict[str, Any])
    except msgspec.MsgspecError as error:
        quoted = escape_line(line.decode(errors="replace").strip())[:MAX_QUOTED_CHARS]
        raise Indefinite(f"{program} did not answer with a JSON object ({quoted}); logs belong on stderr: {DOCS_PAGE}") from error
    if answer.get("id") != request_id:
        raise Indefinite(f"{program} answered request {answer.get('id')!r} instead of {request_id}")
    if "fail" in answer:
        refusal = NotLeader if answer.get("not_leader") is True else Definite
        raise refusal(str(answer["fail"]))
    if "ok" not in answer:
        raise Indefinite(str(answer.get("info", "an answer without ok, fail or info")))
    return Result(answer["ok"], answer["ext"]) if "ext" in answer else answer["ok"]


def build_client_class(program: str, launch: Launch = PLAIN_LAUNCH) -> type[ProgramClient]:
    """Return a client class with the methods of the capabilities that the program declares. Raise UsageError if it declares none."""
    declared = query_capabilities(program, launch)
    capabilities = [name for name in declared if name not in EXTRAS]
    if not capabilities:
        raise UsageError(f"{program} named no capability, only {' and '.join(declared)}", way_out=f"add one, such as Set: {DOCS_PAGE}")
    body: dict[str, Any] = {"program": program, "launch": launch, "starting": {}, "capability_methods": {}}
    body["status_requests"] = tuple(name for name in STATUS_REQUESTS if name in declared)
    body["wants_set_up"] = SET_UP in declared
    body["wants_workload_options"] = WORKLOAD_OPTIONS in declared
    for name in capabilities:
        capability = CAPABILITIES[name]
        renamed = {method: f"{name}_{method}" for method in methods(capability)}  # two capabilities may have methods of one name
        body |= {own_name: _build_method(name, method, getattr(capability, method)) for method, own_name in renamed.items()}
        body["capability_methods"][capability] = renamed
        for base in capability.__mro__[1:-2]:  # the capabilities that it extends
            if base in CAPABILITIES.values():
                body["capability_methods"].setdefault(base, {method: renamed[method] for method in methods(base)})
    return type("ProgramClient", (ProgramClient,), body)


def _build_method(capability: str, method: str, signature: Any) -> Callable[..., Any]:
    """Return a method that sends its arguments to the program, under the parameter names of the capability's method."""
    names = [name for name in inspect.signature(signature).parameters if name not in ("self", "ext")]

    async def call(self: ProgramClient, *args: Any, ext: Any = None, **named: Any) -> Any:
        fields = dict(zip(names, args, strict=False)) | named
        if len(args) > len(names):
            ext = args[len(names)]
        return await self.ask(f"{capability}.{method}", {**fields, **({"ext": ext} if ext is not None else {})})

    return call


@functools.cache  # an assessment resolves its plan several times for each row
def query_capabilities(program: str, launch: Launch) -> tuple[str, ...]:
    """Send `describe` to the program, and return its capabilities and status requests. Raise UsageError for any other answer."""
    command = shlex.join([program, *launch.arguments])
    hint = f"{DOCS_PAGE} describes the protocol. To see the program's answer: echo '{DESCRIBE_REQUEST}' | {command}"
    try:
        line, stderr_note = run_one_request(program, DESCRIBE_REQUEST.encode(), DESCRIBE_TIMEOUT_S, launch)
    except OSError as error:
        hint = "correct its path, or install it"
        if os.path.isfile(program):
            hint = f"chmod +x {shlex.quote(program)}; a script needs a shebang line, such as #!/usr/bin/env node"
        raise UsageError(f"{program} cannot be started: {error.strerror}", way_out=hint) from error
    if not line:
        raise UsageError(f"{program} did not answer `describe` within {DESCRIBE_TIMEOUT_S:g} s{stderr_note}", way_out=hint)
    try:
        declared = parse_answer(line, 1, program)
    except (Definite, Indefinite) as error:
        raise UsageError(f"{error}{stderr_note}", way_out=hint) from error
    if not isinstance(declared, list) or not declared or (unknown := [name for name in declared if not _is_supported(name)]):
        supported = ", ".join(name for name in (*CAPABILITIES, *EXTRAS) if _is_supported(name))
        problem = f"an unknown capability {unknown[0]!r}" if isinstance(declared, list) and declared else "no list of capabilities"
        raise UsageError(f"{program} named {problem}", way_out=f"available: {supported}")
    return tuple(map(str, declared))


@functools.cache
def try_behind_gate(program: str, launch: Launch) -> str:
    """Return why a working program cannot run behind a gate, or "" if it can."""
    if reason := explain_missing_gate():
        return reason
    with contextlib.closing(ConnectGate(lambda host, port: (host, port))) as gate:
        line, _ = run_one_request(program, DESCRIBE_REQUEST.encode(), DESCRIBE_TIMEOUT_S, launch, gate.enter)
    return "" if line else "it does not start under a seccomp filter, which rules out sudo and snaps"


def explain_uncounted_copies(workload: str) -> str | None:
    """Return "" for a set, whose read lists each copy of a doubled write, and the reason for keys that are written once."""
    if workload == "write-once":
        return "a register holds one value; --workload set counts them, if `elements` returns each copy"
    return "" if workload == "set" else None


def _is_supported(name: Any) -> bool:
    return name in (*CAPABILITIES, *EXTRAS) and name not in UNSUPPORTED_CAPABILITIES
