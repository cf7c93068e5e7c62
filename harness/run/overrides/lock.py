"""Locks an override, so that Compose refuses it until its steps have been run.

`up` removes an old container before the new one starts. So no check in a container could come in time.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from splitbrain.harness.core.verdicts.fix_steps import LOCK_KEY, LOCK_NAME, Step


class Lock(NamedTuple):
    """An external volume that each changed service mounts. `project` is the name that it gets where Compose tells none."""

    digest: str
    project: str

    @property
    def key(self) -> str:
        return f"{LOCK_KEY}{self.digest}"

    @property
    def mount(self) -> dict[str, Any]:
        """Compose 2 ignores a volume that no service mounts."""
        return {"type": "volume", "source": self.key, "target": f"/.{self.key}", "read_only": True}

    @property
    def definition(self) -> dict[str, Any]:
        """Each project that is started from these files has a lock of its own."""
        return {"external": True, "name": f"${{COMPOSE_PROJECT_NAME:-{self.project}}}{self._suffix}"}

    @property
    def step(self) -> Step:
        return Step("unlock", "Create the empty volume without which Compose refuses the override", file=self._suffix)

    @property
    def _suffix(self) -> str:
        return f"_{LOCK_NAME}_{self.digest}"
