"""The client of a system file. Only a declared success returns, only a declared refusal is Definite, and all else is Indefinite."""

from __future__ import annotations

from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.op import DOUBTFUL_REPLY
from splitbrain.harness.core.protocols.capabilities import ErrorTable, Ext, Result
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.records.write_samples import IS_SAMPLING
from splitbrain.targets.system_file.items import Items
from splitbrain.targets.system_file.listing import Listing
from splitbrain.targets.system_file.replies import CONFLICT, MISSING, OK, to_number
from splitbrain.targets.system_file.runner import StepResult
from splitbrain.targets.system_file.steps import Step


class FileClient:
    """A register. It keeps no connection."""

    errors: ClassVar[ErrorTable] = ErrorTable(())

    def __init__(self, access: Access, items: Items) -> None:
        self.access, self._items = access, items
        self._runner, self._file = items.runner, items.runner.file
        self._sampled: Listing | None = None

    async def open(self) -> None:
        """Do nothing: each step connects by itself."""

    async def close(self) -> None:
        """Do nothing: a step that is cancelled ends its own connection or command."""

    async def write(self, key: str, value: Any, ext: Ext = None) -> Result | None:
        """Write the key."""
        result = await self._items.write(self.access, key, value)
        return self._report_doubt(self._file.write, result)

    def _report_doubt(self, step: Step, result: StepResult) -> Result | None:
        """Return a success that carries its reply into the history, if that looks like an error."""
        reply = self._runner.review_acknowledgement(step, result)
        return Result(True, {DOUBTFUL_REPLY: reply}) if reply else None

    async def read(self, key: str, ext: Ext = None) -> int | list[int | None] | None:
        """Return the key's value, None if it is missing, or a list if it is there more than once."""
        if self._file.reads_whole_list and IS_SAMPLING in (self.access.session or {}):
            values = await self._sample(key)
        else:
            values = await self._items.find(self.access, key)
        return values if len(values) > 1 else next(iter(values), None)

    async def _sample(self, key: str) -> list[int | None]:
        """Answer all reads of a sample from one listing. It need not be proved complete, since a sample only dates a loss."""
        assert self._items.list_reader is not None
        if self._sampled is None:
            self._sampled = await self._items.list_reader.read(self.access)
        return [item.value for item in self._sampled.by_key.get(key, [])]


class CasFileClient(FileClient):
    """A register with compare-and-set, by value or by version."""

    async def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool | Result:
        """Write `new` if the key has the value `old`, and return whether it had."""
        if old is None:
            raise Definite("not sent: a system file's `cas` does not create keys")
        condition = await self.prepare_cas(key, old)
        return condition is not None and await self.send_cas(key, new, condition)

    async def prepare_cas(self, key: str, old: int) -> dict[str, Any] | None:
        """Return the placeholders of the comparison. A version takes a read; return None if that finds another value."""
        assert self._file.cas is not None
        if "version" not in self._file.cas.uses:
            return {"old": old}
        read = self._file.read
        assert read is not None
        result = await self._runner.perform(read, self.access, key=key)
        result.require(OK, MISSING)
        if result.outcome == MISSING or result.extract(read, "value", to_number) != old:
            return None
        return {"old": old, "version": result.extract(read, "version")}

    async def send_cas(self, key: str, new: int, condition: dict[str, Any]) -> bool | Result:
        """Send the conditional write, and return whether its comparison held."""
        assert self._file.cas is not None
        result = await self._runner.perform(self._file.cas, self.access, key=key, value=new, **condition)
        result.require(OK, CONFLICT)
        return self._report_doubt(self._file.cas, result) or result.outcome == OK
