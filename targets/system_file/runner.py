"""Carries out the steps of a system file on a node, and gives each reply its declared outcome."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import ssl
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, NamedTuple

from splitbrain.harness.core.decisions.role_poll import extend_role_timeout, note_role_answer
from splitbrain.harness.core.errors import Definite, Indefinite, NotLeader
from splitbrain.harness.core.protocols.entry_point import get_entry_point
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.steps.sending import SECRET_HEADER, create_tls_context
from splitbrain.harness.steps.templates import HttpTemplate, StepError
from splitbrain.targets.system_file.acknowledgements import UsualReplies
from splitbrain.targets.system_file.commands import FOREIGN_EXIT_CODES, Command, run_command
from splitbrain.targets.system_file.file import SystemFile
from splitbrain.targets.system_file.key_log import KeyLog
from splitbrain.targets.system_file.placeholders import OPTION, SAVED, encode_base64, look_up
from splitbrain.targets.system_file.ports import select_port
from splitbrain.targets.system_file.replies import FAIL, NOT_LEADER, OK, UNDECLARED, ItemId, Reply, classify, to_id
from splitbrain.targets.system_file.saved_values import may_be_secret, select_saved
from splitbrain.targets.system_file.sessions import LoginFailed, Session, Sessions, is_session_refused
from splitbrain.targets.system_file.steps import PRIMARY, Step
from splitbrain.targets.system_file.web import fill_request, redirect_request, send_request

MAX_REDIRECTS = 3
SESSION_ATTEMPTS = 3  # with the node's session, the latest of any node, and a new one
WRITING_STEPS = ("write", "cas")
_PASSWORD_FIELD = re.compile(r"""(?i)(?:pass|pwd|secret)\w*(?:"\s*:\s*"([^"{]+)"|\]?=([^&{]+))""")  # in JSON or in a form
HTTP_ROLE_TIMEOUT_S, COMMAND_ROLE_TIMEOUT_S = 0.5, 1.2  # a paused node must not use up the 2 s in which a run wants all answers


class StepResult(NamedTuple):
    """A step's reply, its declared outcome, and the values of the placeholders that it was sent with."""

    outcome: str
    reply: Reply
    values: Mapping[str, Any]

    def require(self, *outcomes: str) -> None:
        """Unless the outcome is one of these, raise Definite for a declared refusal, and Indefinite for anything else."""
        if self.outcome in outcomes:
            return
        if self.outcome == NOT_LEADER:
            raise NotLeader(self.reply.describe())
        if self.outcome == FAIL:
            raise Definite(self.reply.describe())
        raise UndeclaredReply(self.reply)

    def extract(self, step: Step, part: str, convert: Callable[[Any], Any] = lambda found: found) -> Any:
        """Return a part of the reply, such as its value. Raise UnreadableReply if it is not where the step says."""
        try:
            return convert(step.finds[part].extract(self.reply, self.values))
        except StepError as error:
            for fallback in step.fallbacks.get(part, ()):
                with contextlib.suppress(StepError):
                    return convert(fallback.extract(self.reply, self.values))
            raise UnreadableReply(step.name, part, error, self.reply) from error


class UnreadableReply(Indefinite):
    """A step succeeded, but a part of its answer is not where the file says. That never counts as a missing key."""

    def __init__(self, step: str, part: str, error: StepError, reply: Reply) -> None:
        super().__init__(f"`{step}.{part}` {error}")
        self.step, self.part, self.reply = step, part, reply


class UndeclaredReply(Indefinite):
    """The node answered, but the file does not say what that answer means."""

    def __init__(self, reply: Reply) -> None:
        super().__init__(reply.describe())
        self.reply = reply


class Runner:
    """Runs one file's steps. Creating it raises UsageError if a variable or a TLS file is missing."""

    def __init__(self, file: SystemFile, options: Mapping[str, Any]) -> None:
        self.file, self.run_id = file, ""
        self.options = {OPTION + name: value for name, value in options.items()}  # by placeholder
        self.key_log: KeyLog | None = None
        self._saved: dict[str, ItemId] = {}  # by placeholder
        self._primary: Node | None = None  # where steps with on = "primary" go, until one does not succeed
        self._claimants: list[Node] = []  # the result of the latest search or poll
        self._search: asyncio.Task[list[Node]] | None = None
        self.is_rehearsing = False
        self._usual_replies: dict[str, UsualReplies] = defaultdict(UsualReplies)  # by step
        _register_variables(file)
        self._tls = _load_tls(file)
        self.sessions = Sessions(self._log_in)

    def begin(self, run_id: str) -> None:
        """Name the run whose data the next steps write or remove."""
        self.run_id = run_id
        if self.file.cleanup:
            self.key_log = KeyLog(run_id)
            self._saved = {name: self.key_log.ids[name] for name in select_saved(self.key_log.ids)}

    def save_values(self, step: Step, result: StepResult) -> None:
        """Keep what a step of `setup` passes on. Only what is no secret is stored for `heal`."""
        for name, extractor in step.saves.items():
            is_secret = may_be_secret(name, self.file.steps)
            try:
                found = extractor.extract(result.reply, result.values)
                self._saved[name] = str(found) if is_secret else to_id(found)
            except StepError as error:
                raise UnreadableReply(step.name, f"save.{name.removeprefix(SAVED)}", error, result.reply) from error
            if is_secret:
                register_secrets([str(found)])
            elif self.key_log is not None:
                self.key_log.add_id(name, self._saved[name])

    async def perform(self, step: Step, access: Access, **given: Any) -> StepResult:
        """Carry out a step with the given values of its placeholders. Raise Indefinite if there is no reply."""
        if self.key_log is not None and step.name in WRITING_STEPS:
            self.key_log.add(given["key"])
        # Behind --via, the entry point chooses the node.
        if step.on != PRIMARY or get_entry_point(access.options) is not None:
            return await self._perform_here(step, access, given)
        # While several nodes claim the role, each is used by its own clients. Otherwise all might stay with a deposed primary.
        if len(self._claimants) > 1 and access.node in self._claimants:
            return await self._perform_here(step, access, given)
        primary = self._primary = self._primary or await self._choose_primary(access)
        has_served = False
        try:
            result = await self._perform_here(step, access._replace(node=primary), given)
            has_served = result.outcome not in (FAIL, NOT_LEADER, UNDECLARED)
            return result
        finally:
            if not has_served:
                self._primary = None

    def review_acknowledgement(self, step: Step, result: StepResult) -> str:
        """Return the reply if only its code makes it a success, and it looks like an error. Otherwise return ""."""
        if result.outcome != OK or any(not each.is_bare and each.matches(result.reply, result.values) for each in step.outcomes[OK]):
            return ""
        usual = self._usual_replies[step.name]
        if self.is_rehearsing:
            usual.add(result.reply)
        return result.reply.describe() if usual.is_doubtful(result.reply) else ""

    async def find_primaries(self, access: Access) -> list[Node]:
        """Return the nodes of the site that claim to be primary. One that does not answer in time claims nothing."""
        if (step := self.file.primary) is None:
            return []
        usual_s = COMMAND_ROLE_TIMEOUT_S if isinstance(step.action, Command) else HTTP_ROLE_TIMEOUT_S
        timeout_s = max(extend_role_timeout(usual_s), scale_limit(usual_s))

        async def claims(node: Node) -> bool:
            try:
                result = await self._perform_here(step, access._replace(node=node, timeout_s=timeout_s), {})
            except (Indefinite, LoginFailed):
                note_role_answer(node.name, False)
                return False
            note_role_answer(node.name, result.reply.code not in FOREIGN_EXIT_CODES)
            return result.outcome == OK

        # Ending a command in a frozen container takes seconds, which the others' answers must not wait for.
        questions = {node: asyncio.create_task(claims(node)) for node in access.site.nodes}
        try:
            await asyncio.wait(questions.values(), timeout=timeout_s)
            self._claimants = [node for node, question in questions.items() if question.done() and question.result()]
            return self._claimants
        finally:
            for node, question in questions.items():
                if question.cancel():
                    note_role_answer(node.name, False)

    async def _choose_primary(self, access: Access) -> Node:
        # While there is no primary every operation asks, so they share one search.
        if self._search is None or self._search.done():
            self._search = asyncio.create_task(self.find_primaries(access))
        if not (primaries := await asyncio.shield(self._search)):
            raise Indefinite("no answer (no node is primary)")
        return access.node if access.node in primaries else primaries[0]

    async def _perform_here(self, step: Step, access: Access, given: Mapping[str, Any]) -> StepResult:
        if not step.needs_login:
            return await self._send(step, access, given, Session())
        # A write is never sent twice, not even after a refusal. Otherwise a doubled write might be Splitbrain's own.
        for _ in range(1 if step.name in WRITING_STEPS else SESSION_ATTEMPTS):
            session = await self.sessions.obtain(access)
            result = await self._send(step, access, given, session)
            if not any(is_session_refused(login, *result) for login in self.file.login):
                return result
            self.sessions.discard(access, session.began)
        # A redirect to the login page may have the status of a success.
        return result if result.outcome == FAIL else result._replace(outcome=UNDECLARED)

    async def _log_in(self, access: Access) -> Session:
        session, given = Session(), {"unique": f"{self.run_id or access.site.run_id}-{uuid.uuid4().hex[:8]}"}
        for step in self.file.login:
            try:
                result = await self._send(step._replace(outcomes={OK: step.outcomes[OK]}), access, given, session)
            except Indefinite as error:
                raise LoginFailed(f"got {error}", "check `port` and `tls`, and that the application is healthy") from error
            session.take_reply(step, *result)
        if not session.token and not session.cookies:
            raise LoginFailed("gets no cookie, and has no `token`", 'add token = "JSON.PATH", and headers.Authorization = "Bearer {token}"')
        return session

    async def _send(self, step: Step, access: Access, given: Mapping[str, Any], session: Session) -> StepResult:
        run_id = self.run_id or access.site.run_id
        if unknown := select_saved(step.uses) - self._saved.keys():
            raise Definite(f"not sent: `{step.name}` needs {{{min(unknown)}}}, which only the run's own `setup` can give")
        values = {**given, **self.options, **self._saved}
        values |= {"run": run_id, "prefix": f"{run_id}-", "node": name_node(access), "token": session.token}
        if "address" in step.uses:
            values["address"] = access.site.address(access.node)
        if isinstance(step.action, HttpTemplate):
            return await self._request(step, step.action, access, values, session)
        reply = await run_command(step.action, access, partial(look_up, values))
        return StepResult(classify(step.outcomes, reply, values), reply, values)

    async def _request(self, step: Step, template: HttpTemplate, access: Access, values: Mapping[str, Any], session: Session) -> StepResult:
        get_port = partial(self._get_port, step)
        request = fill_request(template, access.node, get_port(access.node), partial(look_up, values), self.file.path.parent)
        request = request._replace(headers=session.add_cookies(request.headers))
        uses_tls = self.file.tls is not None if step.tls is None else step.tls
        redirects_left = MAX_REDIRECTS if self._may_follow_redirects(step) else 0
        while True:
            reply = await send_request(request, access, self._tls if uses_tls else None, self.file.tls_name)
            result = StepResult(classify(step.outcomes, reply, values), reply, values)
            if result.outcome != UNDECLARED or not redirects_left:
                return result
            if step.needs_login and any(is_session_refused(login, *result) for login in self.file.login):
                return result
            if (redirected := redirect_request(request, reply, access, get_port)) is None:
                return result
            request, redirects_left = redirected, redirects_left - 1

    def _may_follow_redirects(self, step: Step) -> bool:
        if step.name in ("primary", "ready"):  # a question about a node itself must not be answered by the leader
            return False
        return step.name != "write" or self.file.listing is None  # where doubled writes are counted, each is sent exactly once

    def _get_port(self, step: Step, node: Node) -> int:
        usual = select_port(self.file.ports, node.role, node.label) or self.file.port
        return select_port(step.ports, node.role, node.label) or node.port("client", usual)


def name_node(access: Access) -> str:
    """Return the node's service, or its container if it has no service to itself."""
    node = access.node
    is_shared = any(other.role == node.role and other.name != node.name for other in access.site.nodes)
    return node.label or node.name if is_shared or node.role == "node" else node.role


def _register_variables(file: SystemFile) -> None:
    """Mask the value of each variable that the file uses, in both forms in which it can be sent, and logins that it spells out."""
    for step in file.steps:
        if isinstance(step.action, HttpTemplate):
            logins = (text for name, text in step.action.headers.items() if SECRET_HEADER.search(name) and "{" not in text)
            register_secrets(text.rpartition(" ")[2] for text in logins)
            if step.name == "login":
                register_secrets(in_json or in_form for in_json, in_form in _PASSWORD_FIELD.findall(step.action.body))
        require_variables(file, step.name, step.uses)


def require_variables(file: SystemFile, key: str, placeholders: Iterable[str]) -> None:
    """Mask the variables among the placeholders of one of the file's keys. Raise UsageError if one is not set."""
    for name in sorted(each.removeprefix("env.") for each in placeholders if each.startswith("env.")):
        if name not in os.environ:
            raise file.make_error(f"`{key}` needs the environment variable {name}, which is not set", f"export {name}=...")
        register_secrets([os.environ[name], encode_base64(os.environ[name])])


def _load_tls(file: SystemFile) -> ssl.SSLContext:
    context = create_tls_context()
    if file.tls is None:
        return context
    try:
        if "ca" in file.tls:
            context.load_verify_locations(file.tls["ca"])
            context.verify_mode = ssl.CERT_REQUIRED
        if "cert" in file.tls:
            context.load_cert_chain(file.tls["cert"], file.tls.get("key"), password="")  # without a password, OpenSSL would prompt
    except (OSError, ValueError) as error:
        hint = "give PEM files without a password, by their paths from this file's folder"
        raise file.make_error(f"the files of `tls` cannot be loaded: {error}", hint) from error
    return context
