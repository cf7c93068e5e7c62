"""Finds the requests that depend on a cache in the application's memory, which no restore reaches.

Such a request does not repeat what it did in the recording, but does so again after a restart. A restart also ends the logins that are kept
in memory, and so this is tried only after all other trials. It costs one restart if the application has no such cache.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.recording.references import Replayer
from splitbrain.harness.apps.recording.unheld import UnheldRunner
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.core.errors import UsageError


class Suspect(NamedTuple):
    """A request whose replay had other values than the recording. Unless it `is_trusted`, it also had another answer or other effects."""

    request: RecordedRequest
    is_trusted: bool


class CacheFinder:
    """Decides for which routes the runner restarts the application."""

    def __init__(self, application: Application, replayer: Replayer, runner: UnheldRunner) -> None:
        self._application, self._replayer, self._runner = application, replayer, runner

    async def find(self, suspects: Sequence[Suspect]) -> dict[str, list[str]]:
        """Return route -> the services that are restarted before each of its trials from now on."""
        suspects = [suspect for suspect in suspects if self._list_containers(suspect.request)]
        if not suspects:
            return {}
        first, *others = suspects
        everything = sorted({name for suspect in suspects for name in self._list_containers(suspect.request)})
        found = [first] if await self._is_cured(first, everything) else []
        # The others still profit from that restart, unless they share a cache. If one does, each is worth a restart of its own.
        if found or any([await self._is_cured(suspect, []) for suspect in others]):
            found += [suspect for suspect in others if await self._is_cured(suspect, self._list_containers(suspect.request))]
        restarted: dict[str, list[str]] = {}
        for request, _ in found:
            self._runner.restart_before(request.route, containers := self._list_containers(request))
            restarted[request.route] = sorted(set(map(self._application.get_service, containers)))
        return restarted

    async def _is_cured(self, suspect: Suspect, containers: Sequence[str]) -> bool:
        """Return True if a request repeats more of the recording than before, after a restart of these containers."""
        request, varying = suspect.request, self._replayer.varying
        before = varying.pop(request.number, set())
        self._runner.restart_before(request.route, containers)
        try:
            problem = await self._replayer.verify(request, anew=True)
        except UsageError as error:
            problem = error.seen
        finally:
            self._runner.restart_before(request.route, [])
        after, varying[request.number] = varying.get(request.number, set()), before
        return not problem and (not suspect.is_trusted or after < before)

    def _list_containers(self, request: RecordedRequest) -> list[str]:
        """Return the containers that have worked on a request and can be restarted, which proxies cannot."""
        application = self._application
        services = {request.service, *(message.point.sender for message in request.messages)}
        # Behind a proxy, an application on SQLite only receives messages.
        services |= {message.point.receiver for message in request.messages if message.point.sender in self._runner.proxies}
        names = [name for name in application.containers if application.get_service(name) in services - self._runner.tracker.stores.keys()]
        return [name for name in names if not application.explain_no_crash(application.get_service(name))]
