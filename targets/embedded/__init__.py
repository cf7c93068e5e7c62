"""One process with a data folder: an embedded store or a command-line program, given as a Python class or a program in any language.

Runs       one node, on which a small host process opens the store and calls its methods, one at a time (docs/guides/crash-points.md)
Ready      the store has been opened; if that raises an exception, the process exits with it
Primary    none
Options    store, python, settings, survives, keys, per_key, value_size
Log        what the store prints, and its exceptions
"""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import Any, ClassVar

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.protocols.promise import OBJECTS, Promise
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.options import Option
from splitbrain.targets.database import REQUEST_ERRORS, opening
from splitbrain.targets.embedded.client import PORT, HostClient, build_client_class, list_workloads
from splitbrain.targets.embedded.description import DOCS_PAGE, Description, describe_store

HOST, CONFIG = "splitbrain_host.py", "store.json"
SURVIVED = ("kill", "power")
DEFAULT_KEYS, SWEEP_REMOVES = 16, 0.4
MAX_VALUE_BYTES = 16 << 20


class Embedded(Target):
    """The target for a store without a server. Subclass it to change how its node is built (`recipe`) or started (`service`)."""

    name: ClassVar[str] = "embedded"
    title: ClassVar[str] = "one process with a data folder, such as an embedded store: -o store=FILE.py"
    options: ClassVar[Mapping[str, Option]] = {
        "store": Option("", "the store: FILE.py, FILE.py:Class, or a program in any language"),
        "python": Option("", "interpreter that runs the store, such as that of a virtual environment (default: Splitbrain's own)"),
        "settings": Option("{}", "keyword arguments for the store's constructor, as a JSON object"),
        "survives": Option("", "what acknowledged writes must survive (default: as the store declares)", ("", *SURVIVED)),
        "keys": Option(
            0, f"keep the set in this many keys that are overwritten (default: {DEFAULT_KEYS} if the store has only `get`)", is_load=True
        ),
        "per_key": Option(
            1, "elements that share a key, which is overwritten; needs `get` and `items` (a sweep uses 2)", bounds=(1, 1000), is_load=True
        ),
        "value_size": Option("5000..10000", "size of the values in bytes, or a range", is_load=True),
    }
    workloads: ClassVar[Sequence[str]] = ("set", "register", "ack-queue", "total-queue")
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {"ack-queue": {"abandoned": 0.0}, "set": {"readers": False}}
    ports: ClassVar[Mapping[str, int]] = {"client": PORT}
    failover_s: ClassVar[float] = 0.5
    elections: ClassVar[bool] = False
    promises: ClassVar[Sequence[Promise]] = (
        Promise(
            OBJECTS,
            "",
            "the store's attributes `survives` and `source`",
            "Each write is atomic. Acknowledged writes survive a kill, and with survives = power also a power loss; otherwise no run "
            "cuts the power.",
        ),
    )

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        self._sizes, self._settings = _parse_sizes(str(options["value_size"])), _parse_settings(str(options["settings"]))
        if options["store"]:
            self.workloads = list_workloads(self._store.declared.methods)  # type: ignore[misc]
            self._check_store()

    @cached_property
    def _store(self) -> Description:
        return describe_store(str(self.opt["store"]))

    def _check_store(self) -> None:
        file, keys = self._store.file, self.opt["keys"]
        if not self.workloads:
            hint = f"give it put and get, put and items, append and values, or enqueue and dequeue: {DOCS_PAGE}"
            raise UsageError(f"the store in {file} has no pair of methods to write and to read", way_out=hint)
        if keys < 0 or (keys and "register" not in self.workloads):
            raise UsageError(f"option keys={keys} needs a positive number, and a store with put and get", way_out="leave it out")
        if self.opt["per_key"] > 1 and (keys or not self._is_table()):
            raise UsageError("option per_key needs a store with put, get and items, and no option keys", way_out="leave it out")
        if (self.opt["survives"] or self._store.declared.survives) not in SURVIVED:
            hint = 'give it survives = "kill" or survives = "power", as its manual promises; or add -o survives=kill'
            raise UsageError(f"the store in {file} does not say whether its writes survive a kill or a power loss", way_out=hint)
        if self.opt["python"] and not shutil.which(self.opt["python"]):
            raise UsageError(f"the interpreter {self.opt['python']} is not an executable file", way_out="use -o python=VENV/bin/python")

    def _count_keys(self) -> int:
        """Return the number of keys that hold the set, or 0 if each element is a record of its own."""
        has = {method.removesuffix("_many") for method in self._store.declared.methods}
        return int(self.opt["keys"]) or (0 if {"put", "items"} <= has or {"append", "values"} <= has else DEFAULT_KEYS)

    def _is_table(self) -> bool:
        return {"put", "get", "items"} <= {method.removesuffix("_many") for method in self._store.declared.methods}

    def choose_sweep_load(self, workload: str) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
        """Return the options with which the set's keys are inserted, overwritten and deleted, as far as the store's methods allow."""
        if workload != "set":
            return {}, {}
        shares = self._is_table() and not self.opt["keys"]
        deletes = hasattr(self.client_class(), "remove")
        return {"per_key": 2} if shares else {}, {"removes": SWEEP_REMOVES, "even": True} if deletes else {}

    def classify_op(self, op: Op) -> str:
        """Return what an operation does to its key, if elements share one. They are removed in the order in which they were added."""
        if (per_key := self.opt["per_key"]) == 1 or op.f not in ("add", "remove"):
            return str(op.f)
        return {("add", 0): "insert", ("remove", per_key - 1): "delete"}.get((op.f, op.value % per_key), "overwrite")

    def count_spare_bytes(self) -> int:
        """Return how much longer than the shortest value the longest one may be."""
        return self._sizes[1] - self._sizes[0]

    async def pad_next_write(self, access: Access, count: int) -> None:
        """Make the next write this many bytes longer than the shortest one."""
        await _ask(access, "pad", count=count)

    def describe_load(self, done: Mapping[str, int]) -> str:
        """Say whether keys were overwritten and deleted. `done` counts the writes that succeeded, by operation."""
        methods = {method.removesuffix("_many") for method in self._store.declared.methods}
        if "put" not in methods or not {"add", "write"} & set(done):
            return ""
        is_overwritten = "write" in done or self._count_keys() or self.opt["per_key"] > 1
        overwritten = (
            "keys were overwritten" if is_overwritten else "no key was overwritten" + " (that needs `get`)" * ("get" not in methods)
        )
        needs = "" if hasattr(self.client_class(), "remove") else " (that needs `put`, `items` and `delete`, without `put_many` or -o keys)"
        return f"{overwritten}, and {'keys were deleted' if 'remove' in done else f'no key was deleted{needs}'}"

    def node_names(self, count: int) -> list[str]:
        """Return one name, whatever the count: a store has no peers."""
        return ["n1"]

    def unpromised(self) -> Mapping[str, str]:
        """Return the faults that lose unsynced writes, unless the store promises to survive a power loss."""
        if (self.opt["survives"] or self._store.declared.survives) == "power":
            return {}
        why = "the store promises to survive only a kill; -o survives=power holds it to more"
        return dict.fromkeys(("disk:power", "disk:eio", "disk:call"), why)

    def maintenance(self) -> Mapping[str, Callable[[Access], Any]]:
        """Return the methods that the store lists under `maintenance`, or else its method `compact`."""
        actions = self._store.declared.maintenance or {"compact"} & set(self._store.declared.methods)
        return {action: partial(_ask, do="maintain", action=action) for action in actions}

    def recipe(self) -> Recipe:
        """Return Python, the host, the store's file, and the packages that it declares."""
        declared = self._store.declared
        files = {HOST: Path(__file__).with_name("host.py"), self._store.file.name: self._store.file}
        return Recipe(apt=tuple(declared.apt), files=files, python=True, packages=tuple(declared.packages))

    def service(self, node: Node, site: Site) -> Service:
        """Return the host process."""
        python = os.path.abspath(shutil.which(self.opt["python"]) or "") if self.opt["python"] else site.program("python3")
        config = {
            "file": site.file(self._store.file.name),
            "class": self._store.class_name,
            "methods": self._store.declared.methods,
            "folder": site.data(node),
            "settings": self._settings,
            "keys": self._count_keys(),
            "per_key": self.opt["per_key"],
            "sizes": self._sizes,
            "address": [site.listen(node), PORT],
        }
        return Service([python, "-B", "-u", site.file(HOST), f"{site.conf(node)}/{CONFIG}"], files={CONFIG: json.dumps(config)})

    def client_class(self) -> type:
        """Return a client class with the operations that the store's methods support."""
        return build_client_class(self._store.declared.methods, self._count_keys() > 0)

    @classmethod
    def judges(cls, options: Mapping[str, Any]) -> list[CheckerSpec]:
        """Return the checker for values that the host could not verify or read."""
        return [CheckerSpec("stored-values")]

    async def ready(self, access: Access) -> str | None:
        """Return None if the store is open, else the reason."""
        try:
            await _ask(access, "ping")
        except REQUEST_ERRORS:
            return "the store is not open"
        return None


async def _ask(access: Access, do: str, **fields: Any) -> Any:
    async with opening(HostClient(access)) as client:
        return await client.ask(do, **fields)


def _parse_sizes(text: str) -> tuple[int, int]:
    match = re.fullmatch(r"([0-9]{1,9})(?:\.\.([0-9]{1,9}))?", text)
    if match is None or not 0 < int(match[1]) <= int(match[2] or match[1]) <= MAX_VALUE_BYTES:
        raise UsageError(f"option value_size={text!r} is not a size or range of up to 16 MiB", way_out="use -o value_size=100..5000")
    return int(match[1]), int(match[2] or match[1])


def _parse_settings(text: str) -> dict[str, Any]:
    try:
        settings = json.loads(text)
    except ValueError:
        settings = None
    if not isinstance(settings, dict):
        raise UsageError(f"option settings={text!r} is not a JSON object", way_out="""use -o settings='{"sync": true}'""")
    return settings
