"""The records that the harness gives a target, and those in which a target reports on its system."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.protocols.containers import OfferedLogin
from splitbrain.harness.core.settings.urls import Server


class PlannedLoad(NamedTuple):
    """The load that a target is about to get.

    workload  its name; "" outside a run, as in `look` and `heal`
    options   all of the workload's options (-w)
    keys      its topics or sets, each without the prefix of `site.run_id` and a hyphen; None if it does not name them in advance
    replicas  the `replicas` of the survey for which the run's faults were chosen; 0 if there was none
    """

    workload: str = ""
    options: Mapping[str, Any] = {}
    keys: Sequence[str] | None = None
    replicas: int = 0


class RunFacts(NamedTuple):
    """What the harness knows about the run that a target is part of. It replaces the record when it learns more.

    servers            the servers that the user's URLs name
    url_arguments      in a run by URL: the arguments that lead `heal` to the same data, without secrets
    variables          option -> the `env:NAME` that its value came from
    untried_logins     the logins that the containers offer, until `check_login` has chosen one
    follower_refusals  the `Definite` errors that `ready` raised on the followers of the healthy system
    workload_name      in a run on created nodes: the workload, so that `set_up` can prepare just what that needs
    is_on_copy         the system is removed after the run, so nothing is left in it
    """

    servers: Sequence[Server] = ()
    url_arguments: Sequence[str] = ()
    variables: Mapping[str, str] = {}
    untried_logins: Sequence[OfferedLogin] = ()
    follower_refusals: frozenset[str] = frozenset()
    workload_name: str = ""
    is_on_copy: bool = False


class Limitations(NamedTuple):
    """What a system cannot do with its settings. Each field is the reason, or "".

    write_loss      it may lose acknowledged writes, which a sweep notes; if empty, a `Promise` with `loses_writes` gives the reason
    manual_restart  it may need an operator after its nodes have left one by one; the default faults then avoid that
    no_recycling    no primary can be made to recycle its log; if empty, that holds for a target without a `recycle_log`
    """

    write_loss: str = ""
    manual_restart: str = ""
    no_recycling: str = ""


class SettingsReport(NamedTuple):
    """How the run's settings differ from those of the system's owner. The verdict repeats it.

    caveats      warnings on how the owner's data is less safe than the run's
    assumptions  on an attached system: the safe settings of the run's clients that an application's driver may lack, such as `acks=all`
    overrides    on an attached system: its settings that the run's sessions replace, each as `name=value`
    """

    caveats: Sequence[str] = ()
    assumptions: Sequence[str] = ()
    overrides: Sequence[str] = ()
