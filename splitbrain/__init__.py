"""The public API, for extending Splitbrain or calling it from Python: `import splitbrain as sb`.

Only these names are public and stable. Every module below `splitbrain` is private and may move.

    a target     Target, Client, ErrorTable, Result, Definite, Indefinite, Access, Node, Site, Recipe, Wheel, Service, Option, Membership,
                 UnsweptAction,
                 Compacted; its consistency model: Promise, OBJECTS, TRANSACTIONS; detection in containers: Container, Instance, Survey;
                 connection URLs: Url, Server; a store without a server: Embedded; a setting that a verdict can blame: Risk;
                 its replication: NotLeader, Shard, SnapshotLogs, Recycling; a full disk: FullDiskActions;
                 what it says about its settings: Limitations, SettingsReport
    its fixes    ServerProgram, Repair, Change, FixWriter, Flags, Unwritable: what an installed target declares for `fix.yaml`
    invariants   over the status of a target's nodes: NeverDecreases, OneVotePerTerm, OneLeaderPerTerm, SameStateAtIndex; your own: Holds,
                 HoldsOverTime; their base class: StatusInvariant
    a workload   Workload, WorkloadContext, Completion, Require, CheckerSpec, Op, on_every_node, insist; modules: capabilities, generators
    a fault      Fault, Consequence, Impact, Outcome, View, FaultPlane, ClockChange, proved, undone, Unsupported
    conditions   what a run must exercise, for a workload: Overlap, ReadAfterWrite, FinalRead; for a fault: Failover, Recovery, Progress,
                 Interruption
    a checker    Invariant, Act, Anomaly; for full control Checker, CheckContext, Timeline, History, Verdict, Model, Seen
    a format     Format, for histories in your own file format
    a report     Panel, RunData, RunFaults: what a report shows beside the verdict
    tests        run, check: the commands as functions, which return Judged; see docs/guides/pytest-and-ci.md
    scenarios    Scenario, Trial, run_scenarios: tests of an application; see docs/guides/applications.md
    errors       UsageError, SetupError: one sentence for the user, with a hint

Each name is imported when it is first used, so importing this package is fast.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from splitbrain.checkers.acts import Act as Act
    from splitbrain.checkers.invariant import Invariant as Invariant
    from splitbrain.harness.apps.scenarios.scenario import Scenario as Scenario
    from splitbrain.harness.apps.scenarios.scenario import Trial as Trial
    from splitbrain.harness.check.interface.protocol import CheckContext as CheckContext
    from splitbrain.harness.check.interface.protocol import Checker as Checker
    from splitbrain.harness.check.interface.protocol import Model as Model
    from splitbrain.harness.check.timeline.causes import RunFaults as RunFaults
    from splitbrain.harness.check.timeline.timeline import Timeline as Timeline
    from splitbrain.harness.core import generators as generators
    from splitbrain.harness.core.errors import Compacted as Compacted
    from splitbrain.harness.core.errors import Definite as Definite
    from splitbrain.harness.core.errors import Indefinite as Indefinite
    from splitbrain.harness.core.errors import NotLeader as NotLeader
    from splitbrain.harness.core.errors import SetupError as SetupError
    from splitbrain.harness.core.errors import Unsupported as Unsupported
    from splitbrain.harness.core.errors import UsageError as UsageError
    from splitbrain.harness.core.nemesis.fault import Fault as Fault
    from splitbrain.harness.core.nemesis.fault import Outcome as Outcome
    from splitbrain.harness.core.nemesis.fault import View as View
    from splitbrain.harness.core.op import Op as Op
    from splitbrain.harness.core.protocols import capabilities as capabilities
    from splitbrain.harness.core.protocols.capabilities import Client as Client
    from splitbrain.harness.core.protocols.capabilities import ErrorTable as ErrorTable
    from splitbrain.harness.core.protocols.capabilities import Result as Result
    from splitbrain.harness.core.protocols.checker_spec import CheckerSpec as CheckerSpec
    from splitbrain.harness.core.protocols.checker_spec import Require as Require
    from splitbrain.harness.core.protocols.consequences import Consequence as Consequence
    from splitbrain.harness.core.protocols.containers import Container as Container
    from splitbrain.harness.core.protocols.containers import Instance as Instance
    from splitbrain.harness.core.protocols.containers import Survey as Survey
    from splitbrain.harness.core.protocols.fault_backend import ClockChange as ClockChange
    from splitbrain.harness.core.protocols.fault_backend import FaultPlane as FaultPlane
    from splitbrain.harness.core.protocols.full_disk import FullDiskActions as FullDiskActions
    from splitbrain.harness.core.protocols.impact import Impact as Impact
    from splitbrain.harness.core.protocols.log_recycling import Recycling as Recycling
    from splitbrain.harness.core.protocols.maintenance import UnsweptAction as UnsweptAction
    from splitbrain.harness.core.protocols.promise import OBJECTS as OBJECTS
    from splitbrain.harness.core.protocols.promise import TRANSACTIONS as TRANSACTIONS
    from splitbrain.harness.core.protocols.promise import Promise as Promise
    from splitbrain.harness.core.protocols.recipe import Recipe as Recipe
    from splitbrain.harness.core.protocols.recipe import Service as Service
    from splitbrain.harness.core.protocols.recipe import Wheel as Wheel
    from splitbrain.harness.core.protocols.repairs import Repair as Repair
    from splitbrain.harness.core.protocols.server_programs import ServerProgram as ServerProgram
    from splitbrain.harness.core.protocols.shards import Shard as Shard
    from splitbrain.harness.core.protocols.site import Access as Access
    from splitbrain.harness.core.protocols.site import Node as Node
    from splitbrain.harness.core.protocols.site import Site as Site
    from splitbrain.harness.core.protocols.snapshots import SnapshotLogs as SnapshotLogs
    from splitbrain.harness.core.protocols.status import Holds as Holds
    from splitbrain.harness.core.protocols.status import HoldsOverTime as HoldsOverTime
    from splitbrain.harness.core.protocols.status import NeverDecreases as NeverDecreases
    from splitbrain.harness.core.protocols.status import OneLeaderPerTerm as OneLeaderPerTerm
    from splitbrain.harness.core.protocols.status import OneVotePerTerm as OneVotePerTerm
    from splitbrain.harness.core.protocols.status import SameStateAtIndex as SameStateAtIndex
    from splitbrain.harness.core.protocols.status import StatusInvariant as StatusInvariant
    from splitbrain.harness.core.protocols.target import Membership as Membership
    from splitbrain.harness.core.protocols.target import Target as Target
    from splitbrain.harness.core.protocols.target_records import Limitations as Limitations
    from splitbrain.harness.core.protocols.target_records import SettingsReport as SettingsReport
    from splitbrain.harness.core.protocols.workload import Completion as Completion
    from splitbrain.harness.core.protocols.workload import Workload as Workload
    from splitbrain.harness.core.protocols.workload import WorkloadContext as WorkloadContext
    from splitbrain.harness.core.records.conditions import Failover as Failover
    from splitbrain.harness.core.records.conditions import FinalRead as FinalRead
    from splitbrain.harness.core.records.conditions import Interruption as Interruption
    from splitbrain.harness.core.records.conditions import Overlap as Overlap
    from splitbrain.harness.core.records.conditions import Progress as Progress
    from splitbrain.harness.core.records.conditions import ReadAfterWrite as ReadAfterWrite
    from splitbrain.harness.core.records.conditions import Recovery as Recovery
    from splitbrain.harness.core.settings.options import Option as Option
    from splitbrain.harness.core.settings.urls import Server as Server
    from splitbrain.harness.core.settings.urls import Url as Url
    from splitbrain.harness.core.verdicts.fixes import Change as Change
    from splitbrain.harness.core.verdicts.fixes import Risk as Risk
    from splitbrain.harness.core.verdicts.verdict import Anomaly as Anomaly
    from splitbrain.harness.core.verdicts.verdict import Verdict as Verdict
    from splitbrain.harness.history.format import Format as Format
    from splitbrain.harness.history.history import History as History
    from splitbrain.harness.history.seen import Seen as Seen
    from splitbrain.harness.report.panel import Panel as Panel
    from splitbrain.harness.report.panel import RunData as RunData
    from splitbrain.harness.run.overrides.errors import Unwritable as Unwritable
    from splitbrain.harness.run.overrides.flags import Flags as Flags
    from splitbrain.harness.run.overrides.writers import FixWriter as FixWriter
    from splitbrain.harness.testing.calls import Judged as Judged
    from splitbrain.harness.testing.calls import check as check
    from splitbrain.harness.testing.calls import run as run
    from splitbrain.harness.testing.scenarios import run_scenarios as run_scenarios
    from splitbrain.nemeses.shared.outcomes import proved as proved
    from splitbrain.nemeses.shared.outcomes import undone as undone
    from splitbrain.targets.embedded import Embedded as Embedded
    from splitbrain.workloads.final_reads import insist as insist
    from splitbrain.workloads.final_reads import on_every_node as on_every_node


class _Export(NamedTuple):
    """An exported name: the module that defines it, its public members, and its other members without a leading underscore."""

    module: str
    members: str = ""
    internal: str = ""


# This list decides what is public. The reference is generated from it, and a test compares it with the code. A member is listed with the
# first exported class that has it. The imports above repeat the names for type checkers and editors.
_EXPORTS = {
    "Access": _Export(
        "splitbrain.harness.core.protocols.site",
        "node site options timeout_s session workload_options endpoint named_endpoint connection_options",
    ),
    "Act": _Export("splitbrain.checkers.acts", "f process node outcome call ret asked given ext began ended ok ops place"),
    "Anomaly": _Export(
        "splitbrain.harness.core.verdicts.verdict",
        "type message ops kind key rules_out witness faults all_down wrote rests_on failed allowed sql part",
        internal="scene",
    ),
    "capabilities": _Export(
        "splitbrain.harness.core.protocols.capabilities",
        "Register CasRegister Transactions RegisterTransactions OpenTransaction InteractiveTransactions Bank PredicateInserts Set "
        "RemovableSet ElementSet Queue AckQueue Stack PriorityQueue Counter Increments Lock LeasedLock GuardedLock Log TransactionalLog "
        "Watch WatchedKeys UniqueIds Echo Orders Replica ReplicatedRegister Directed methods missing own_name client_of is_blocking",
    ),
    "Change": _Export("splitbrain.harness.core.verdicts.fixes", "program settings caution obstacle"),
    "check": _Export("splitbrain.harness.testing.calls"),
    "CheckContext": _Export(
        "splitbrain.harness.check.interface.protocol",
        "expected nodes phases requires faults events is_run require_faults logs is_printed read_only max_outage statuses assertions "
        "service_lines max_latency max_loss get_timeline servers unfinished",
        internal="log",
    ),
    "Checker": _Export("splitbrain.harness.check.interface.protocol", "name check"),
    "CheckerSpec": _Export("splitbrain.harness.core.protocols.checker_spec", "name options informs"),
    "Client": _Export("splitbrain.harness.core.protocols.capabilities", "errors open close"),
    "ClockChange": _Export("splitbrain.harness.core.protocols.fault_backend", "offset_ns rate strobe_ns strobe_period_ns real"),
    "Compacted": _Export("splitbrain.harness.core.errors", "after"),
    "Completion": _Export("splitbrain.harness.core.protocols.workload", "type value error ext"),
    "Consequence": _Export(
        "splitbrain.harness.core.protocols.consequences",
        "ENDS_PROCESS DROPS_UNSYNCED ISOLATES_NODE CUTS_CLIENTS SKEWS_CLOCK DAMAGES_FILES REPLACES_NODE UNKNOWN",
    ),
    "Container": _Export(
        "splitbrain.harness.core.protocols.containers",
        "name service image command processes ports env files networks volumes state health has_restart_policy no_restart on_restart "
        "sidecars logs started calls host_names data_folders hides_files names_data_by_host mounts mount_sources health_watcher "
        "memory_limit has_fixed_address secrets open_data_files process words filled split",
        internal="generated_host_name host_places uninspected_sharers database_files first_process health_command called_ports",
    ),
    "Definite": _Export("splitbrain.harness.core.errors", "ext"),
    "Embedded": _Export("splitbrain.targets.embedded", "choose_sweep_load classify_op count_spare_bytes pad_next_write describe_load"),
    "ErrorTable": _Export("splitbrain.harness.core.protocols.capabilities", "definite"),
    "Failover": _Export("splitbrain.harness.core.records.conditions", "own essential hint"),
    "Fault": _Export(
        "splitbrain.harness.core.nemesis.fault",
        "name effect title options params draw inject heal consequences impact provokes instant long everywhere of_clients sides fails "
        "extra_heal_s needs nonsense count_extra_seconds in_turn get_impact",
    ),
    "FaultPlane": _Export(
        "splitbrain.harness.core.protocols.fault_backend",
        "points mechanisms cut pause kill stop owe start skew shape flap reset dns limit disk fail_call settle_disks undo heal traces",
    ),
    "FinalRead": _Export("splitbrain.harness.core.records.conditions", "f essential hint"),
    "FixWriter": _Export(
        "splitbrain.harness.run.overrides.writers",
        "program flags write",
        internal="changes_all servers memory_loss storing_setting adopt_data list_checks list_saves list_steps_before list_steps_after",
    ),
    "Flags": _Export(
        "splitbrain.harness.run.overrides.flags",
        "programs form other_modes",
        internal="bitnami_apps bitnami_takes_arguments image_variables last_variable closed_scripts may_lack_shell",
    ),
    "Format": _Export("splitbrain.harness.history.format", "title recognises operations read"),
    "FullDiskActions": _Export("splitbrain.harness.core.protocols.full_disk", "press resume age save"),
    "generators": _Export(
        "splitbrain.harness.core.generators",
        "Chain Drawn Fn Once Repeat lift OnUpdate cycle cycle_times delay filter_ops limit log once process_limit sleep stagger "
        "time_limit until_ok any_of f_map flip_flop map_ops mix shortest_any weighted Context Generator concurrent_keys sequential_keys "
        "Dice clients each_process each_thread is_client is_nemesis nemesis on_threads phases reserve synchronize repeat",
    ),
    "History": _Export(
        "splitbrain.harness.history.history",
        "ops header notes txns table columns operations outline where is_decoded of_nemesis note_interpretation replace_ops by_sessions "
        "calls",
        internal="interpretations is_printed read_ext route shared",
    ),
    "Holds": _Export("splitbrain.harness.core.protocols.status"),
    "HoldsOverTime": _Export("splitbrain.harness.core.protocols.status"),
    "Impact": _Export(
        "splitbrain.harness.core.protocols.impact",
        "state crashes may_crash disconnects disk is_staggered runs_command is_unknown silences cuts_power may_lose_data",
    ),
    "Indefinite": _Export("splitbrain.harness.core.errors", "ext"),
    "insist": _Export("splitbrain.workloads.final_reads"),
    "Instance": _Export(
        "splitbrain.harness.core.protocols.containers",
        "system role serves version ports options addresses helpers logs failover_s host_names keeps_connections syncs member_id settings "
        "is_shared early_exits memory_limit logins",
    ),
    "Interruption": _Export("splitbrain.harness.core.records.conditions", "essential hint"),
    "Invariant": _Export("splitbrain.checkers.invariant", "name anomalies broken unseen facts at_end check"),
    "Judged": _Export("splitbrain.harness.testing.calls", "unknown valid invalid results folder"),
    "Limitations": _Export("splitbrain.harness.core.protocols.target_records", "write_loss manual_restart no_recycling"),
    "Membership": _Export("splitbrain.harness.core.protocols.target", "view leave join"),
    "Model": _Export(
        "splitbrain.harness.check.interface.protocol",
        "consistency checkers by_sessions of_sessions of_models own words reads fits never_guessed reads_alone takes_models rivals "
        "stricter instead specs",
    ),
    "NeverDecreases": _Export("splitbrain.harness.core.protocols.status"),
    "Node": _Export("splitbrain.harness.core.protocols.site", "name index role label also instance port own_ports"),
    "NotLeader": _Export("splitbrain.harness.core.errors"),
    "OBJECTS": _Export("splitbrain.harness.core.protocols.promise"),
    "on_every_node": _Export("splitbrain.workloads.final_reads"),
    "OneLeaderPerTerm": _Export("splitbrain.harness.core.protocols.status"),
    "OneVotePerTerm": _Export("splitbrain.harness.core.protocols.status"),
    "Op": _Export("splitbrain.harness.core.op", "index time process type f value error node ext is_client"),
    "Option": _Export(
        "splitbrain.harness.core.settings.options",
        "default doc choices kind secret is_load bounds is_time follows_project value_type read check shape describe format_default",
    ),
    "Outcome": _Export("splitbrain.harness.core.nemesis.fault", "result why evidence op_type"),
    "Overlap": _Export("splitbrain.harness.core.records.conditions", "first second keys essential hint"),
    "Panel": _Export("splitbrain.harness.report.panel", "title short full after plot unit"),
    "Progress": _Export("splitbrain.harness.core.records.conditions", "essential hint"),
    "Promise": _Export(
        "splitbrain.harness.core.protocols.promise",
        "of model source says when waived overwrites loses_writes ends_at_failover subjects applies format_condition",
    ),
    "proved": _Export("splitbrain.nemeses.shared.outcomes"),
    "ReadAfterWrite": _Export("splitbrain.harness.core.records.conditions", "writes reads keys under_load essential hint"),
    "Recipe": _Export("splitbrain.harness.core.protocols.recipe", "apt wheels files python binaries base packages conda image"),
    "Recovery": _Export("splitbrain.harness.core.records.conditions", "essential hint"),
    "Recycling": _Export("splitbrain.harness.core.protocols.log_recycling", "held_by symptom risk"),
    "Repair": _Export("splitbrain.harness.core.protocols.repairs", "line mechanism says action change cost is_fatal needs"),
    "Require": _Export("splitbrain.harness.core.protocols.checker_spec", "f where min_ok per_node"),
    "Result": _Export("splitbrain.harness.core.protocols.capabilities", "value ext"),
    "Risk": _Export("splitbrain.harness.core.verdicts.fixes", "mechanisms says action options cost change", internal="saved_line"),
    "run": _Export("splitbrain.harness.testing.calls"),
    "run_scenarios": _Export("splitbrain.harness.testing.scenarios"),
    "RunData": _Export("splitbrain.harness.report.panel", "results events folder", internal="log"),
    "RunFaults": _Export("splitbrain.harness.check.timeline.causes", "around", internal="intervals"),
    "SameStateAtIndex": _Export("splitbrain.harness.core.protocols.status"),
    "Scenario": _Export("splitbrain.harness.apps.scenarios.scenario", "name do given see rule within headers ignore accept"),
    "Seen": _Export(
        "splitbrain.harness.history.seen",
        "history clients fs values answers found written changes writes_micro_ops micro_op keyed_txns versioned adds counts",
    ),
    "Server": _Export("splitbrain.harness.core.settings.urls", "host port options socket unapplied label socket_address is_loopback"),
    "ServerProgram": _Export(
        "splitbrain.harness.core.protocols.server_programs",
        "name default_folders data_variable find_config list_config_files",
        internal="images bitnami_apps inner_folder secret_variables starters joining_tools temporary_servers unseen_settings "
        "outside_managers address_advice rollback_advice step_login read_login_files complete_launch is_joining guess_folders",
    ),
    "Service": _Export("splitbrain.harness.core.protocols.recipe", "argv env files user"),
    "SettingsReport": _Export("splitbrain.harness.core.protocols.target_records", "caveats assumptions overrides"),
    "SetupError": _Export("splitbrain.harness.core.errors", "exit_code seen left way_out"),
    "Shard": _Export("splitbrain.harness.core.protocols.shards", "nodes key"),
    "Site": _Export("splitbrain.harness.core.protocols.site", "nodes options run_id address listen endpoint data conf program file"),
    "SnapshotLogs": _Export("splitbrain.harness.core.protocols.snapshots", "taken installed taken_hint installed_hint"),
    "StatusInvariant": _Export("splitbrain.harness.core.protocols.status", "rule test"),
    "Survey": _Export(
        "splitbrain.harness.core.protocols.containers",
        "roles versions failover_s holds losing trouble workload faults schedule warnings unsafe way_out reaches hidden risk "
        "free_connections connections_per_client endangered_by safe_on_copy unsuitable fails_over may_be_starting manager absent_members "
        "data_folders cache without_data controller coordination replicas without_replica",
        internal="data_paths stored_hosts retry_s is_retrying",
    ),
    "Target": _Export(
        "splitbrain.harness.core.protocols.target",
        "name title options workloads workload_options ports failover_s elections settle_s retry_s majority_outage_s identical_replicas "
        "replicas_catch_up passive_reads is_current_when_ready routes_to_leaders min_nodes spread versions levels promises url_schemes "
        "planned_load shards reforms opt access recipe node_names service role serves holds_data recognise read_url list_writes "
        "list_statements find_runs keeps_idle_connection check_login survey preflight form_cluster set_up tidy judges client_class client "
        "ready in_sync primaries snapshot_logs node_status status_invariants figures holders at version membership maintenance "
        "recycle_log full_disk_actions read_clock unpromised limitations settings read_settings read_server_risks read_client_risks "
        "read_standing_risks report_settings promise model",
        internal="run_facts",
    ),
    "Timeline": _Export(
        "splitbrain.harness.check.timeline.timeline",
        "roles serving history events is_built_from warm node_count faults plays all_down suspects list_all_down polls terms failovers "
        "failover_times overlaps may_hide_failovers list_primaries_at find_deposed list_hit_primaries absences states get_state "
        "list_absences find_last_rejoin",
        internal="log",
    ),
    "TRANSACTIONS": _Export("splitbrain.harness.core.protocols.promise"),
    "Trial": _Export("splitbrain.harness.apps.scenarios.scenario", "unique address url", internal="values"),
    "undone": _Export("splitbrain.nemeses.shared.outcomes"),
    "Unsupported": _Export("splitbrain.harness.core.errors"),
    "UnsweptAction": _Export("splitbrain.harness.core.protocols.maintenance", "action"),
    "Unwritable": _Export("splitbrain.harness.run.overrides.errors"),
    "Url": _Export(
        "splitbrain.harness.core.settings.urls",
        "scheme user password hosts path parameters has_password driver check_parameters select_parameters",
    ),
    "UsageError": _Export("splitbrain.harness.core.errors", "exit_code seen left way_out"),
    "Verdict": _Export(
        "splitbrain.harness.core.verdicts.verdict",
        "valid reason anomalies counts not_models holds facts broken at_end reasons unknown from_error list_reasons set_reasons",
        internal="spans",
    ),
    "View": _Export(
        "splitbrain.harness.core.nemesis.fault",
        "nodes roles primaries rng failover_s struck running together linkless apart cluster backends hit claim_ranks poll_problem "
        "stopped logs report_under_way spared controllers proxies of",
    ),
    "Wheel": _Export("splitbrain.harness.core.protocols.recipe", "requirement binaries"),
    "Workload": _Export(
        "splitbrain.harness.core.protocols.workload",
        "name title options read_only streams grows model may_reconnect keeps_processes sparse_prefix has_readers context needs "
        "list_planned_keys load final estimate_final_s apply complete judges requires conditions",
    ),
    "WorkloadContext": _Export(
        "splitbrain.harness.core.protocols.workload", "nodes concurrency prefix options consistency seed shard_keys is_promised may_remove"
    ),
}
_MODULES = ("capabilities", "generators")

__all__ = sorted(_EXPORTS)  # noqa: PLE0605


def __getattr__(name: str) -> Any:
    if name not in _EXPORTS:
        raise AttributeError(f"splitbrain has no public name {name!r}; it has {', '.join(__all__)}")
    module = import_module(_EXPORTS[name].module)
    return module if name in _MODULES else getattr(module, name)


def __dir__() -> list[str]:
    return __all__
