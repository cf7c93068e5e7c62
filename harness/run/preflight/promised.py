"""Determines which consistency model a running system promises, and records it with the run.

The plan is written before any node is contacted, but the promise can depend on the product and its settings: MySQL is not MariaDB, and a
Galera cluster is not a single server. When the run is checked, the event `promised` overrides the plan's value.
"""

from __future__ import annotations

from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.subject import ClientAssumptions, Overwrites, Promised, SettingsOverridden, SqlPrepared, Waived
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.varied_sql import HasVariedSql
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.store.resolve import get_promise


async def update_promise(setup: Setup, access: Access, emit: Emit) -> Setup:
    """Let the target read its settings from a node that is ready, and return the set-up with the corrected promise.

    Emit `waived` if the user's options give up a guarantee that the workload relies on, `overwrites` if the promise says so, `sql` if
    the run has varied SQL, and `overrides` and `client-assumptions` for an attached system. A UsageError of the target is passed on.
    """
    target = setup.load_target
    # `set_up` may have filled in such options already.
    left_open = {name: value for name, value in setup.plan.target_options.items() if value == ""}
    given = {**target.opt, **left_open}
    if isinstance(target, HasVariedSql) and (catalog := await target.prepare_sql(access)) is not None:
        emit(SqlPrepared(catalog))
        access = access._replace(options=target.opt)  # without the variants that the server lacks
    await call_hook(target.read_settings, access)
    if setup.plan.attach:
        # An option that the user left open, and that the target has now filled in, has the system's own value.
        own = [f"{name}={value}" for name, value in target.opt.items() if given.get(name) in ("", None) and value != given.get(name)]
        report = target.report_settings()
        emit(SettingsOverridden(settings=list(report.overrides), own=own))
        if assumed := list(report.assumptions):
            emit(ClientAssumptions(assumed))
    model = setup.get_promised_model()
    if model != setup.plan.promised:
        emit(Promised(model))
    if (row := target.promise(setup.workload.name)) is not None and row.overwrites:
        emit(Overwrites())
    lossy = [row for row in target.promises if row.loses_writes and row.applies(target.settings())]
    rows = [get_promise(target, setup.workload, setup.options), *lossy]
    for says, loses_writes in {row.says: row.loses_writes for row in rows if row is not None and row.waived}.items():
        emit(Waived(says, loses_writes))
    return setup.revise(promised=model)
