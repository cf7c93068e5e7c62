"""Tries every step of a system file on the healthy cluster, before the load. A mistake in the file must never look like the system's.

The order is: set up; read a key that was never written; write through each node, and read each of those keys on each node; overwrite;
compare-and-set; clean up; set up again. Replicas may lag, so an unexpected answer counts only if it lasts.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import NamedTuple, TypeVar

from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.core.errors import Definite, Indefinite, NotLeader, UsageError
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.steps.host_headers import REJECTED
from splitbrain.targets.system_file.acknowledgements import can_notice_errors
from splitbrain.targets.system_file.client import CasFileClient
from splitbrain.targets.system_file.commands import NOT_FOUND_EXIT_CODES
from splitbrain.targets.system_file.housekeeping import Housekeeper
from splitbrain.targets.system_file.item_rehearsal import WrongIds, check_item, check_list
from splitbrain.targets.system_file.item_removal import ForeignItem
from splitbrain.targets.system_file.items import Items
from splitbrain.targets.system_file.replies import OK
from splitbrain.targets.system_file.runner import UndeclaredReply, UnreadableReply, name_node
from splitbrain.targets.system_file.saved_values import list_own_steps
from splitbrain.targets.system_file.sessions import LoginFailed
from splitbrain.targets.system_file.steps import Step
from splitbrain.targets.system_file.web import READ_REDIRECTS, REPEATING_REDIRECTS

T = TypeVar("T")
RETRY_PAUSE_S = 0.25
ANNOUNCE_AFTER_S = 1.0
CONFLICT_STATUS = 409
_EXISTS = re.compile(r"already|duplicate|in.use|\btaken|(?<!not.)exists|unique", re.IGNORECASE)
FIRST_VALUE = 70_001  # unlike the number in a key, a version or a status, which a wrong `value` could find instead


class Written(NamedTuple):
    """A key, its value, and the client that wrote it."""

    key: str
    value: int
    client: CasFileClient


class Rehearsal:
    """One rehearsal. `patience_s` is how long an unexpected answer may last; on a busy machine or behind a queue, up to `limit_s`."""

    def __init__(self, items: Items, accesses: Sequence[Access], patience_s: float, limit_s: float) -> None:
        self._items, self._runner, self._file = items, items.runner, items.runner.file
        self._patience_s, self._limit_s = min(scale_limit(patience_s), limit_s), limit_s
        self._clients = [CasFileClient(access, items) for access in accesses]
        self._housekeeper = Housekeeper(items, accesses)
        self.warning = ""
        self._is_announced = False
        self._has_data = self._is_cleanup_broken = False

    async def run(self, overwrites: bool) -> None:
        """Raise UsageError for the first step that does not do what it is for. `overwrites` is True if the workload reuses keys."""
        if self._file.primary is not None:
            await self._insist("`primary`", self._check_primary)
        await self._set_up()
        if self._file.login:
            await self._insist("`login`", partial(self._runner.sessions.obtain, self._clients[0].access))
        if self._file.client is not None:  # the load has no steps
            return
        written = await self._check_writes()
        for client in self._clients:
            await self._expect(client, f"{self._runner.run_id}-unwritten", None, "for a key that was never written")
        if overwrites:
            await self._check_overwrite(await self._insist("`write`", partial(self._write_new, written[0].client)))
        if self._file.cas is not None:
            await self._check_cas(await self._insist("`write`", partial(self._write_new, written[0].client)))
        if self._file.cleanup:
            await self._check_cleanup(written[0].key)
        # What `setup` made for this run is gone now, unless `cleanup` only removes keys.
        if self._file.setup and not all(step.is_for_one_key for step in self._file.cleanup):
            await self._set_up(only_own=True)
            await self._check_writes()
        self._items.keys.stored.clear()  # the final reads do not ask for these keys

    async def repeat_set_up(self) -> None:
        """Run `setup` on a system that has lost all its data, and with it the sessions. Raise UsageError if a step fails."""
        for client in self._clients:
            self._runner.sessions.discard(client.access, time.monotonic())
        await self._set_up()

    async def abandon(self) -> str:
        """Remove what a failed rehearsal has written. Return what may be left, or ""."""
        if not self._has_data:
            return ""
        if self._file.cleanup and not self._is_cleanup_broken:
            with contextlib.suppress(Definite, Indefinite):
                await self._housekeeper.clean_up()
                # The mistake may also hide an item, or its id, from `cleanup`.
                if not self._file.removes_by_id or self._items.keys.values.keys() <= self._items.keys.removed:
                    return ""
        if self._file.removes_by_id and (left := sorted(self._items.keys.stored - self._items.keys.removed)):
            return f"test items with these keys may be left: {format_name_list(left)}"
        return f"test data with {self._runner.run_id} in its name may be left"

    async def _insist(self, subject: str, attempt: Callable[[], Awaitable[T]], hint: str = "") -> T:
        """Repeat an attempt until it succeeds. When patience ends, raise its last error as UsageError."""
        began = time.monotonic()
        while True:
            try:
                return await attempt()
            except UsageError as error:
                failure = error
            except (Definite, Indefinite) as error:
                failure = self._explain(subject, error, hint)
                if isinstance(error, UnreadableReply) and error.step == "setup":  # each attempt would create another
                    raise failure from error
            waited_s = time.monotonic() - began
            patience_s = self._limit_s if self._items.keys.is_late else self._patience_s
            if waited_s >= patience_s:
                raise self._add_queue_hint(failure)
            if waited_s >= ANNOUNCE_AFTER_S and not self._is_announced:
                print_notices([mask(f"note: {failure.seen}; trying again for up to {patience_s:.0f} s")])
                self._is_announced = True
            await asyncio.sleep(RETRY_PAUSE_S)

    def _add_queue_hint(self, failure: UsageError) -> UsageError:
        if self._file.has_items and self._items.keys.is_late and self._items.keys.unseen:
            failure.way_out += "; if a queue is behind, wait until it is empty, or raise -o ready_timeout"
        return failure

    def _explain(self, subject: str, error: Exception, hint: str) -> UsageError:
        if isinstance(error, UnreadableReply):
            other_way = 'id.header = "Location"' if (error.step, error.part) == ("write", "id") else f"{error.part}.regex = '(...)'"
            ways = f'{error.part} = "JSON.PATH"' + ("" if error.part == "items" else f" or {other_way}")
            return self._file.make_error(str(error), f"the answer was {error.reply.describe()}; set {ways} in `{error.step}`")
        if isinstance(error, ForeignItem):
            return self._file.make_error(str(error), 'correct that path, or name the id that it takes, as in id = "number"')
        if isinstance(error, LoginFailed):
            usual_hint = "check its user and password; a step of `setup` that creates the user needs login = false"
            return self._file.make_error(f"`login` {error.problem}", error.hint or usual_hint)
        if isinstance(error, Definite):
            hint = hint or 'if only the primary serves it, add on = "primary", or declare that answer as `not_leader`'
            return self._file.make_error(f"{subject} was refused: {error}", hint)
        if not isinstance(error, UndeclaredReply):
            return self._file.make_error(f"{subject} got {error}", "check `port` and `tls`, and that the cluster is healthy")
        if error.reply.code in READ_REDIRECTS:
            hint = 'this redirect cannot be followed to a node; correct the path, or add on = "primary" to the step'
            if self._file.listing is not None:
                hint = "use the path to which it leads, or declare it as `ok` if it follows a success; a write is never sent twice"
            elif error.reply.code in REPEATING_REDIRECTS:  # any other may follow a write that took effect
                hint += f", or fail = {error.reply.code} to a write"
        elif error.reply.code in NOT_FOUND_EXIT_CODES:
            hint = "install that program in the image, or correct the step"
        elif error.reply.code in (401, 403):
            header = 'headers.Authorization = "Bearer {token}"' if self._file.login else 'headers.NAME = "{env.VARIABLE}"'
            hint = f"check the login: {header}"
        hint = hint or "correct the step, or declare that answer: as `ok`, or as `fail` if it proves that nothing was done"
        if error.reply.code in REJECTED:
            hint += '; if the server accepts only certain host names (ALLOWED_HOSTS), send one: headers.Host = "localhost"'
        return self._file.make_error(f"{subject} got {error}, which is not one of its declared answers", hint)

    async def _check_primary(self) -> None:
        assert self._file.primary is not None
        access = self._clients[0].access
        count = len(await self._runner.find_primaries(access))
        if count == 1 or 0 < count < len(self._clients):  # each shard may have a primary
            return
        results = [await self._runner.perform(self._file.primary, client.access) for client in self._clients]
        if not count and any(result.outcome == OK for result in results):
            raise self._file.make_error("`primary` answers too slowly to be polled", "use a faster request or command for it")
        reply = results[0].reply
        problem = f"`primary` holds on {'every' if count else 'no'} node; {name_node(access)} answers {reply.describe()}"
        raise self._file.make_error(problem, "let its `ok` match only the primary's answer, or remove the step if there is no primary")

    async def _set_up(self, only_own: bool = False) -> None:
        """Run `setup`. With `only_own`, skip the steps that do not name the run: no `cleanup` can have undone them."""
        for step in list_own_steps(self._file.setup) if only_own else self._file.setup:
            self._has_data = True  # an undeclared answer may be a success
            hint = "correct the step, or list that answer in its `ok`"
            if step.saves:
                hint = "correct the step; if it creates something, put {run} into its name"
            await self._insist("`setup`", partial(self._try_setup, step, []), hint)

    async def _try_setup(self, step: Step, earlier: list[UndeclaredReply]) -> None:
        """Run a step of `setup`. If it fails, raise the first answer that it ever got: later ones may only say "already exists"."""
        try:
            await self._housekeeper.run_step(step)
        except UndeclaredReply as error:
            earlier.append(error)
            if not self._was_done_before(step, earlier[0]):
                raise earlier[0] from None
            print_notices([mask(f"note: {self._file.path.name}: `setup` got {earlier[0]}, so an earlier run seems to have done that step")])

    def _was_done_before(self, step: Step, refusal: UndeclaredReply) -> bool:
        """Return whether a step that all runs share has found its work done. The other checks then show whether it can be used."""
        if step.saves or step in list_own_steps(self._file.setup):
            return False
        reply = refusal.reply
        return reply.code == CONFLICT_STATUS or _EXISTS.search(f"{reply.output} {reply.stderr}") is not None

    async def _write_new(self, client: CasFileClient) -> Written:
        """Write a new key. No attempt reuses one, since an earlier attempt may still take effect."""
        number = next(self._items.trial_numbers)
        written = Written(f"{self._runner.run_id}-t{number}", FIRST_VALUE + 10 * number, client)
        self._has_data = True
        result = await self._items.write(client.access, written.key, written.value)
        self._runner.review_acknowledgement(self._file.write, result)
        if can_notice_errors(result.reply) or "id" in self._file.write.finds:
            return written
        # A healthy cluster cannot show whether errors come with the same code, as those of redis-cli and rqlite do.
        if result.reply.output.strip() and any(each.is_bare for each in self._file.write.outcomes[OK]):
            self.warning = (
                f"`write` got {result.reply.describe()}, but its `ok` checks only the code; "
                "if an error can have that code too, add `text` or `json`, or that error will count as a lost write"
            )
        return written

    async def _write_through_each(self) -> list[Written]:
        written, refusals = [], []
        for client in self._clients:
            try:
                written.append(await self._write_new(client))
            except Definite as error:  # a replica may refuse writes
                refusals.append(error)
            except Indefinite as error:
                raise self._explain(f"`write` on {name_node(client.access)}", error, "") from error
        if not written:
            raise self._file.make_error(f"`write` was refused by every node: {refusals[0]}", "correct the step, or repair the cluster")
        # With a single key, a write that ignores its key would pass.
        return written if len(written) > 1 else [*written, await self._write_new(written[0].client)]

    async def _check_writes(self) -> list[Written]:
        written = await self._insist("`write`", self._write_through_each)
        for client in self._clients:  # the next session must see the same data, or a new login would seem to lose it
            self._runner.sessions.discard(client.access, time.monotonic())
        for each in written:
            for client in sorted(self._clients, key=lambda client: client is not each.client):
                await self._check_item(client.access, each.key)
                await self._expect(client, each.key, each.value, f"after {each.value} was written on {name_node(each.client.access)}")
        return written

    async def _check_item(self, access: Access, key: str) -> None:
        await self._insist(f"`read` on {name_node(access)}", partial(check_item, self._items, access, key))
        try:
            await self._insist(f"`list` on {name_node(access)}", partial(check_list, self._items, access, key), "correct the step")
        except WrongIds:
            self._is_cleanup_broken = not self._file.reads_by_id  # otherwise each id is read before its removal
            raise

    async def _expect(self, client: CasFileClient, key: str, expected: int | None, when: str, hint: str = "") -> None:
        """Wait until a read returns the expected value. `when` completes the sentence of the error."""
        step = "`read`" if self._file.read else "`list`"
        subject = f"{step} on {name_node(client.access)}"
        missing_hint = f"declare that answer as `missing` in {step}"
        usual_hint = "check that `write` and `read` use the same key, that `value` finds the value, and that the nodes replicate"

        async def read() -> None:
            try:
                found = await self._read_or_ask_leader(client, key)
            except UnreadableReply as error:
                if expected is None:
                    raise UndeclaredReply(error.reply) from error
                raise
            if found != expected:
                problem = f"{subject} {'finds no key' if found is None else f'returns {found}'} {when}"
                raise self._file.make_error(problem, hint or (missing_hint if expected is None else usual_hint))

        await self._insist(f"{subject}, {when},", read, missing_hint if expected is None else "")

    async def _read_or_ask_leader(self, client: CasFileClient, key: str) -> object:
        """Read a key with this client or, if its node is a follower that refuses, with the first that is served."""
        try:
            return await client.read(key)
        except NotLeader:
            for other in self._clients:
                with contextlib.suppress(NotLeader):
                    return await other.read(key)
            raise

    async def _check_overwrite(self, written: Written) -> None:
        key, value, client = written
        hint = "the workload register overwrites keys; let `write` do that, or use --workload write-once"
        await self._insist("a second `write` of a key", partial(client.write, key, value + 1), hint)
        await self._expect(client, key, value + 1, f"after it was overwritten with {value + 1}", hint)

    async def _check_cas(self, written: Written) -> None:
        """Send the same comparison twice: it must hold the first time, and not the second."""
        key, value, client = written
        hint = "check the comparison in `cas`, and that `ok` and `conflict` tell its two answers apart"
        await self._expect(client, key, value, f"after {value} was written")
        try:
            condition = await client.prepare_cas(key, value)
            if condition is None or not await client.send_cas(key, value + 1, condition):
                raise self._file.make_error("`cas` reports a conflict although the key has the expected value", hint)
            await self._expect(client, key, value + 1, f"after `cas` has set {value + 1}", hint)
            if await client.send_cas(key, value + 2, condition):
                raise self._file.make_error("`cas` succeeds although the key no longer has the expected value", hint)
        except (Definite, Indefinite) as error:
            raise self._explain("`cas`", error, hint) from error
        await self._expect(client, key, value + 1, "after `cas` has reported a conflict", hint)

    async def _check_cleanup(self, key: str) -> None:
        hint = 'let the step remove what `write` creates; if a removal is not replicated, add on = "all"'

        async def check_gone(client: CasFileClient) -> None:
            try:
                is_left = await self._items.is_shown(client.access, key)
            except (Definite, UndeclaredReply, UnreadableReply):  # the key's table may be gone too
                return
            if is_left:
                raise self._file.make_error(f"`cleanup` succeeds, but {name_node(client.access)} still has the key {key}", hint)

        try:
            await self._insist("`cleanup`", self._housekeeper.clean_up, hint)
            for client in self._clients:
                await self._insist("`read`", partial(check_gone, client))
        except UsageError:
            self._is_cleanup_broken = True
            raise
        self._has_data = False
