"""Writes the fixes of PostgreSQL into a Compose override: as flags, through Patroni, or into a replica's start script."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from splitbrain.harness.core.verdicts.fix_steps import Step
from splitbrain.harness.run.overrides.flags import Flags
from splitbrain.harness.run.overrides.services import Service
from splitbrain.harness.run.overrides.writers import FixWriter
from splitbrain.targets.postgres import base_backup
from splitbrain.targets.postgres.patroni_override import set_in_patroni
from splitbrain.targets.postgres.server_programs import PatroniDaemon, PostgresServer

FSYNC = ("fsync=on", "postgresql.parameters.fsync=on")
STORED_BY_PATRONI = "bootstrap.dcs."
BITNAMI_REPMGR = "/opt/bitnami/scripts/postgresql-repmgr/run.sh"


class PostgresWriter(FixWriter):
    """Changes a server that no manager configures."""

    program = PostgresServer.name
    flags = Flags(
        ("postgres", "postmaster"),
        "-c {}={}",
        other_modes=("--single",),
        bitnami_apps=("postgresql",),
        closed_scripts={BITNAMI_REPMGR: "passes no flags to PostgreSQL; change its postgresql.conf"},
    )

    def list_steps_after(self, services: Sequence[Service], settings: Sequence[str]) -> Iterator[Step]:
        return _sync_disks(services[0], settings)


class PatroniWriter(FixWriter):
    """Changes Patroni's own configuration, and the one that its cluster has stored."""

    program = PatroniDaemon.name

    def write(self, service: Service, settings: Sequence[str]) -> None:
        set_in_patroni(service, settings)

    def list_steps_before(self, services: Sequence[Service], settings: Sequence[str]) -> Iterator[Step]:
        service = services[0]
        config = ["-c", service.launch.config_path] if service.launch.config_path else []
        for setting in settings:
            if setting.startswith(STORED_BY_PATRONI):
                assignment = setting.removeprefix(STORED_BY_PATRONI)
                arguments = ("patronictl", *config, "edit-config", "--force", "--set", assignment)
                yield Step("exec", f"Set {assignment} in the configuration that the cluster has stored", (service.name,), arguments)

    def list_steps_after(self, services: Sequence[Service], settings: Sequence[str]) -> Iterator[Step]:
        return _sync_disks(services[0], settings)


class BaseBackupWriter(FixWriter):
    """Changes a replica's start script. It takes no settings."""

    program = base_backup.PROGRAM

    def write(self, service: Service, settings: Sequence[str]) -> None:
        base_backup.guard_base_backup(service)


FIX_WRITERS = (PostgresWriter(), PatroniWriter(), BaseBackupWriter())


def _sync_disks(service: Service, settings: Sequence[str]) -> Iterator[Step]:
    """One service is enough, since `sync` covers all disks of the host."""
    if any(setting in FSYNC for setting in settings):
        yield Step("exec", "Write to disk what was stored without fsync", (service.name,), ("sync",))
