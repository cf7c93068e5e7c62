"""The part of the Docker cluster that works without a run: `splitbrain doctor`, `prepare` and `heal`."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from splitbrain.harness.clusters.docker.cleanup import leftovers
from splitbrain.harness.clusters.docker.engine import images
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.protocols.cluster import ClusterDefaults, Diagnosis, Say
from splitbrain.harness.core.protocols.target import Target


class DockerMaintenance(ClusterDefaults):
    """The class methods of `DockerCluster` that check the Engine, build images and remove leftovers."""

    @classmethod
    def diagnose(cls) -> Sequence[Diagnosis]:
        """Return Docker's lines for `splitbrain doctor`."""
        return leftovers.diagnose()

    @classmethod
    def prepare(cls, target: Target, offline: bool, say: Say, attach: bool = False) -> None:
        """Build the helper's image, and the nodes' unless the run attaches to existing containers."""
        engine = Engine()
        try:
            images.ensure_images(engine, None if attach else target, offline, say)
        finally:
            engine.close()

    @classmethod
    def heal_leftovers(cls, everyone: bool, say: Say) -> tuple[int, int]:
        """Remove leftovers of dead runs, and undo their faults."""
        return leftovers.heal_until_clean(everyone, say)

    @classmethod
    def list_live_runs(cls) -> list[str]:
        """Describe the runs in progress on the Engine."""
        return leftovers.list_live_runs()

    @classmethod
    def heal_named_run(cls, run_id: str, even_if_live: bool, say: Say) -> tuple[int, int]:
        """Undo the faults and remove the leftovers of one run."""
        return cls.heal_named_runs([run_id], even_if_live, say)

    @classmethod
    def heal_named_runs(cls, run_ids: Collection[str], even_if_live: bool, say: Say) -> tuple[int, int]:
        """Undo the faults and remove the leftovers of these runs, and then of these copies."""
        return leftovers.heal_until_clean(even_if_live, say, only=run_ids) if run_ids else (0, 0)

    @classmethod
    def heal_run(cls, run_id: str, say: Say) -> tuple[int, int]:
        """Undo the faults and remove the leftovers of one run whose process has died."""
        return leftovers.heal_crashed(run_id, say)
