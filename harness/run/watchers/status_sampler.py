"""Asks each node for its status throughout the load, and stores the samples. The checker `status-invariants` judges them afterwards.

Each node has a loop of its own, so one that hangs holds up no other, and a node's samples never overlap. A long run polls less often, so
that it stores no more samples than a short one.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol, runtime_checkable

import msgspec

from splitbrain.harness.core.decisions.node_roles import make_target_site
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.errors import UsageError, summarize_error
from splitbrain.harness.core.events.run import HookFailed
from splitbrain.harness.core.events.status import StatusRules
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.status import StatusInvariant, StatusSample, explain_wrong_type
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.secrets.masking import mask_value
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import shorten
from splitbrain.harness.core.util.user_code import call_hook, describe_hook_bug, locate_in_user_code
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.records import append_record
from splitbrain.harness.store.statuses import STATUS_FILE

HOOK = "node_status"
MIN_PAUSE_S = 0.2
MAX_POLLS = 3000  # of one node within the time limit
TIMEOUT_S = 1.0  # of one request; the hook may take twice as long
MAX_STATUS_BYTES = 2048
MAX_QUOTED_CHARS = 60


@runtime_checkable
class Closable(Protocol):
    """Something that a hook keeps in its session, such as a connection."""

    def close(self) -> Any: ...


def list_invariants(target: Target) -> list[StatusInvariant]:
    """Return a target's invariants. Raise UsageError if they cannot be used."""
    declared = target.status_invariants()
    source = f"{type(target).__name__}.status_invariants"
    if not isinstance(declared, Sequence) or not all(isinstance(invariant, StatusInvariant) for invariant in declared):
        raise UsageError(f"{source} must return a list of invariants", way_out='for example: return [splitbrain.NeverDecreases("term")]')
    if declared and not _has_hook(target):
        raise UsageError(f"{source} returns invariants, but the target has no method {HOOK}", way_out=f"add `def {HOOK}(self, access)`")
    names = [invariant.rule.name for invariant in declared]
    if repeated := next((name for name in names if names.count(name) > 1), ""):
        raise UsageError(f"{source} returns two invariants named {repeated!r}", way_out="remove or rename one")
    return list(declared)


def _has_hook(target: Target) -> bool:
    return type(target).node_status is not Target.node_status


@contextlib.asynccontextmanager
async def sample_statuses(running: Running, plan: Plan, events: EventLog, folder: Path) -> AsyncIterator[None]:
    """Sample the nodes for the duration of the block, if the target reports their status."""
    invariants, samplers = list_invariants(running.target), []
    if _has_hook(running.target):
        unsampled = "a URL may lead to any node, so no status is sampled" if plan.urls else ""
        events.emit(StatusRules([invariant.rule for invariant in invariants], unsampled))
        problems = Problems(events)
        for node in () if unsampled else make_target_site(running.cluster).nodes:
            samplers.append(NodeSampler(running.target, running.access(node.name), invariants, problems, folder / STATUS_FILE))
    pause_s = max(MIN_PAUSE_S, (plan.healthy + plan.max_fault_phase_s) / MAX_POLLS)
    tasks = [asyncio.create_task(sampler.watch(pause_s)) for sampler in samplers]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await asyncio.gather(*(sampler.close() for sampler in samplers))


class Problems:
    """Reports each kind of problem with the target's code once, however many samples have it."""

    def __init__(self, events: EventLog) -> None:
        self.events = events
        self._reported: set[str] = set()

    def report(self, kind: str, message: str) -> None:
        """Record a warning, unless one of this kind was recorded before."""
        if kind not in self._reported:
            self._reported.add(kind)
            self.events.emit(HookFailed(message))


class NodeSampler:
    """Samples one node."""

    def __init__(self, target: Target, access: Access, invariants: Sequence[StatusInvariant], problems: Problems, path: Path) -> None:
        self._target, self._invariants, self._problems, self._path = target, invariants, problems, path
        self._node, self._now = access.node.name, problems.events.now
        self._access = access._replace(timeout_s=scale_limit(TIMEOUT_S), session={})
        self._needs_confirmation = not all(invariant.rule.atomic for invariant in invariants)
        self._latest: dict[str, Any] | None = None
        self._earlier_values: dict[str, Any] = {}  # name of a HoldsOverTime -> the latest value of its field
        self._calls = self._failures = 0
        self._last_error = ""

    async def watch(self, pause_s: float) -> None:
        """Poll until cancelled."""
        try:
            while True:
                await self.poll()
                await asyncio.sleep(pause_s)
        except OSError as error:
            self._problems.report("store", f"sampling ended early, since {STATUS_FILE} cannot be written: {error.strerror}")

    async def poll(self) -> None:
        """Take a sample. If it is new, take a second one at once: fields that are not read atomically count only if two samples agree."""
        before = self._latest
        await self._sample()
        if self._needs_confirmation and self._latest not in (None, before):
            await self._sample()

    async def close(self) -> None:
        """Close the hook's session, and report a node for which the hook never worked."""
        await self._replace_session()
        if self._calls and self._failures == self._calls:
            self._problems.report("failed", f"the target's {HOOK} never succeeded for {self._node}: {self._last_error}")

    async def _sample(self) -> None:
        asked = self._now()
        answer = await self._call_hook()
        answered = self._now()
        status = self._latest = self._convert(answer) if answer is not None else None
        append_record(self._path, StatusSample(self._node, asked, answered, mask_value(status), self._apply_tests(status or {})))

    async def _call_hook(self) -> Any:
        """Return what the hook returns, or None if it fails."""
        try:
            async with asyncio.timeout(2 * self._access.timeout_s):
                answer = await call_hook(self._target.node_status, self._access)
        except Exception as error:  # a client library raises its own exceptions while a node is down
            self._calls += 1
            self._failures += 1
            self._last_error = "it timed out" if isinstance(error, TimeoutError) else explain_error(error)
            # Unlike a node that is down, a status without the expected field or number needs a change of the hook.
            if describe_hook_bug(HOOK, error) or type(error) in (KeyError, IndexError, ValueError):
                self._problems.report("failed", _describe_failure(f"the target's {HOOK}", error))
            await self._replace_session()  # a late answer on its connection must not be taken for the next one
            return None
        self._calls += 1
        return answer

    async def _replace_session(self) -> None:
        session, self._access = self._access.session or {}, self._access._replace(session={})
        for value in list(session.values()):
            if isinstance(value, Closable):
                with contextlib.suppress(Exception):  # its node may be gone
                    await asyncio.wait_for(call_hook(value.close), self._access.timeout_s)

    def _convert(self, answer: Any) -> dict[str, Any] | None:
        """Return the hook's answer as it will be read from the file, or None if it cannot be stored."""
        if not isinstance(answer, Mapping):
            return self._reject(f"{_quote(answer)}, which is not a dict")
        try:
            text = json.dumps(dict(answer), allow_nan=False, sort_keys=True)
            status = msgspec.json.decode(text, type=dict[str, Any])
        except (TypeError, ValueError, RecursionError, msgspec.DecodeError) as error:
            return self._reject(f"a value that JSON cannot hold ({error})")
        if len(text) > MAX_STATUS_BYTES:
            return self._reject(f"{len(text):,} bytes; the limit is {MAX_STATUS_BYTES:,}, so report a hash instead of the data")
        for rule in (invariant.rule for invariant in self._invariants):
            if rule.applies_to(status) and (why := explain_wrong_type(rule, status)):
                self._problems.report(why, f"the target's {HOOK} returned {_quote(status[rule.fields[-1]])} for {self._node}, but {why}")
        return status

    def _reject(self, what: str) -> dict[str, Any] | None:
        self._problems.report("rejected", f"a status of {self._node} was ignored: the target's {HOOK} returned {what}")
        return None

    def _apply_tests(self, status: Mapping[str, Any]) -> dict[str, bool]:
        """Call the user's functions that apply to a status, and return the results of those that have one."""
        held = {}
        for invariant in self._invariants:
            rule, test = invariant.rule, invariant.test
            if test is None or not rule.applies_to(status):
                continue
            arguments = [status[field] for field in rule.fields]
            if rule.kind == "holds-over-time":
                before, self._earlier_values[rule.name] = self._earlier_values.get(rule.name), arguments[0]
                if before is None:
                    continue
                arguments.insert(0, before)
            try:
                result = test(*json.loads(json.dumps(arguments)))  # copies, since the function may change them
            except Exception as error:
                self._problems.report(rule.name, _describe_failure(f"the invariant {rule.name!r}", error))
                continue
            if isinstance(result, bool):
                held[rule.name] = result
            else:  # a function that forgot to return must not blame the system
                self._problems.report(rule.name, f"the invariant {rule.name!r} returned {_quote(result)} instead of True or False")
        return held


def _describe_failure(subject: str, error: Exception) -> str:
    location = locate_in_user_code(error)
    return f"{subject} failed{f' ({location})' if location else ''}: {summarize_error(error)}"


def _quote(value: Any) -> str:
    return shorten(repr(value), MAX_QUOTED_CHARS)
