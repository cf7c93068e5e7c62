"""A plan: everything that describes a run, from a TOML file or from command line options.

A run is stored with its plan, and can be replayed and checked again from it. All random choices derive from its seed. The keys are the
option names: `--time-limit 30` is `time_limit = 30`. Secrets stay `env:NAME` and are resolved when used.

A command drafts its plan in place. From `decide` on, a plan is a value: code that needs another makes a new one (`./dev lint` checks it).

A run's plan may come from anybody, so `read_plan` marks the code that it names as `Untrusted`, unless it is the user's own. A plan is the
user's own if it is in the trust record, a per-user list of the plans that the user ran (trust.py); any other is called foreign.
"""

from __future__ import annotations

import os
import re
import tomllib
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Literal

import msgspec
import tomli_w

from splitbrain.harness.core.decisions.behind import may_be_application
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.failures import list_failure_names
from splitbrain.harness.core.protocols.cluster import Attach, Ssh
from splitbrain.harness.core.protocols.copies import Copy, CopySource
from splitbrain.harness.core.records.hosts import COMPOSE, STACK
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.compose_option import add_override_file, format_project, join_compose_files, split_compose_files
from splitbrain.harness.core.settings.durations import LIMITS
from splitbrain.harness.core.settings.registry import Untrusted, split_file
from splitbrain.harness.core.settings.set_up_values import open_set_up, seal_set_up
from splitbrain.harness.core.settings.urls import strip_credentials
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.toml_file import load_toml
from splitbrain.harness.store.trust import get_recorded_paths, is_own_file, is_run_folder

ID_LINE = "# plan "  # begins a stored plan; a random number follows, so that equal plans of different projects have different records
MAX_HOSTS = 1000
PROGRAM_OPTIONS = ("bin", "client", "store", "python")  # options of targets that name a program


class Plan(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True):
    """The plan of one run. Durations are in seconds."""

    target: str
    cluster: str = defaults.CLUSTER
    nodes: int = defaults.NODES
    workload: str = ""
    nemesis: list[str] = []
    schedule: str = ""
    own_faults: list[str] = []  # files with faults that the schedule may name; those of `nemesis` are added, for replays
    allowed_faults: list[str] = []  # only in plans of earlier releases: the faults that mixes and episodes may use
    chosen_faults: list[str] = []  # only in plans of earlier releases: the faults that Splitbrain chose, if the user gave none
    excluded_faults: list[str] = []  # the faults, or an assessment's failures, that the user has left out: --nemesis default,-power
    interval: float = defaults.INTERVAL
    rate: float = defaults.RATE
    concurrency: str = defaults.CONCURRENCY
    time_limit: float = defaults.TIME_LIMIT
    round_limit: float = 0.0  # if set, the episodes or the schedule are played once, for at most this long, and not for `time_limit`
    healthy: float = defaults.HEALTHY
    seed: int = 0
    consistency: str = ""
    promised: str = ""  # the model that the target promises for this run; `consistency` overrides it
    op_timeout: float = defaults.OP_TIMEOUT
    final_wait: float = defaults.FINAL_WAIT  # how long final reads wait for replicas
    full_final_wait: bool = False  # the user chose `final_wait`, so the wait goes on even if the replicas make no progress
    max_outage: str = ""  # a time as in schedules, such as "10s" or "2T"; a longer outage is an anomaly
    max_latency: str = ""  # likewise, for the slowest 1 % of the requests under a fault
    max_loss: str = ""  # how many seconds of acknowledged writes a fault may lose
    steps: list[dict[str, Any]] = []  # for a directed run: replaces load and faults (harness/run/planning/steps.py)
    crash: dict[str, Any] = {}  # for a run with one crash of a sweep: replaces load and faults (crashes.py)
    target_options: dict[str, Any] = {}
    frequent_snapshots: bool = True  # if false, so is the default of the target's option of this name
    workload_options: dict[str, Any] = {}
    # "extended" is the load of the default faults (harness/run/planning/default_load.py).
    # "legacy" is that of a plan that an earlier release stored.
    # "row" is that of a row of an assessment, with reads beside it (harness/core/records/row_events.py).
    load_style: Literal["", "extended", "legacy", "row"] = ""
    compose: str = ""  # a running project; `locate_compose_files` moves files from here to the next field
    compose_files: list[str] = []  # this and the next three describe a disposable copy, as in `CopySource`
    profile: list[str] = []
    without: list[str] = []
    set_up: str = ""
    service: list[str] = []
    via: str = ""  # SERVICE[:PORT]: the entry point through which the load goes
    label: str | list[str] = ""
    containers: list[str] = []
    context: str = ""
    namespace: str = ""
    agent_image: str = ""
    agent_namespace: str = ""
    api_server: str = ""  # this and the next are set by a run on pods, and a replay must find the same
    namespace_uid: str = ""
    urls: list[str] = []  # written to files without credentials
    max_connections: int = defaults.MAX_CONNECTIONS
    max_traffic: float = defaults.MAX_TRAFFIC_MB
    ssh_hosts: list[str] = []
    ssh_user: str = ""
    ssh_key: str = ""
    ssh_jump: str = ""
    ssh_password: str = ""
    ssh_accept_new: bool = False
    store: str = defaults.STORE
    keep: bool = False
    keep_data: bool = False
    offline: bool = False
    require_faults: bool = False
    stop_on_anomaly: bool = False
    check_timeout: float = defaults.CHECK_TIMEOUT
    check_memory_mb: int = defaults.CHECK_MEMORY_MB
    admission: Admission = Admission()
    copy: Copy | None = None  # while it is running
    reuse_images: bool = False  # for the runs of a series, whose first copy has built them; never set in a run's folder
    found_data: dict[str, tuple[str, ...]] = {}  # likewise: service -> the data folders that this first copy had on no disk
    env_file: list[str] = []  # this and the next are options of Compose, for a copy
    project_directory: str = ""
    named_path: str = ""  # the folder or single file that `compose` named, for which Compose may choose other `compose_files`
    failure: str = ""  # for a row of an assessment: the only episode of the default (harness/core/failures/)
    crash_places: bool = True  # the default crashes nodes at rare file operations; false in the plans of earlier releases
    apply: str = ""  # an override that the copy starts without; the row `apply` applies it
    tried_places: dict[str, int] = {}  # for a run of a search: how often its earlier runs have crashed a node at each place
    read_as: str = ""  # this and the next are those of `CopySource`
    hosts: int = 0
    is_rate_given: bool = False  # by the user, so the verdict says if it was missed
    moves_subnets: bool = False  # for a copy beside another: it gets other subnets than the project's fixed ones

    @property
    def attach(self) -> Attach:
        label = self.label if isinstance(self.label, str) else tuple(self.label)
        pods = (self.context, self.namespace, self.agent_image, self.agent_namespace, (self.api_server, self.namespace_uid))
        project = self.copy.project if self.copy is not None else self.compose
        urls = tuple(map(strip_credentials, self.urls))
        return Attach(project, tuple(self.service), label, tuple(self.containers), urls, *pods, self.copy_source, self.copy)

    @property
    def has_only_default_faults(self) -> bool:
        """Whether the faults are those of `--nemesis default`, with none added by name."""
        return bool(self.nemesis) and not self.schedule and set(self.nemesis) <= set(defaults.NEMESIS_NAMES)

    @property
    def is_measured_in_episodes(self) -> bool:
        """Whether the faults end after one round of episodes. If the cluster can play none, `time_limit` applies after all."""
        return self.round_limit > 0 and self.has_only_default_faults

    @property
    def may_end_with_schedule(self) -> bool:
        """Whether the faults end when the schedule is done. If that repeats without end, `time_limit` applies after all."""
        return self.round_limit > 0 and bool(self.schedule)

    @property
    def max_fault_phase_s(self) -> float:
        """The longest that the fault phase can last."""
        return max(self.time_limit, self.round_limit) if self.is_measured_in_episodes or self.may_end_with_schedule else self.time_limit

    @property
    def nemesis_words(self) -> list[str]:
        """The values of --nemesis that give this plan."""
        return [*self.nemesis, *(f"-{name}" for name in self.excluded_faults)] if self.nemesis else []

    @property
    def selected_failures(self) -> list[str]:
        """The failures to which the user has limited an assessment: --nemesis assess,reboot. Empty if there is no such limit."""
        return [name for name in self.nemesis if name in list_failure_names()] if defaults.ASSESS in self.nemesis else []

    @property
    def copy_source(self) -> CopySource:
        files, profiles, without, env_files = map(tuple, (self.compose_files, self.profile, self.without, self.env_file))
        set_up = open_set_up(self.set_up)  # that of a stored plan is sealed
        return CopySource(files, profiles, without, set_up, env_files, self.project_directory, self.apply, self.read_as, self.hosts)

    def after_change(self) -> Plan:
        """Return the plan for the project that has the override of `apply` from its start."""
        if not self.apply:
            return self
        return msgspec.structs.replace(self, compose_files=[*self.compose_files, self.apply], apply="", named_path="")

    @property
    def is_borrowed(self) -> bool:
        """Whether the system existed before the run and must outlast it, unlike created nodes and a copy."""
        return bool(self.compose) or (bool(self.attach) and not self.compose_files)

    @property
    def compose_options(self) -> dict[str, str]:
        """The command line options that name the project or its copy; "" for those that are not given."""
        files = join_compose_files([os.path.relpath(file) for file in self.compose_files], is_whole=bool(self.named_path))
        return {
            "--compose": files or format_project(self.compose),
            "--env-file": ",".join(map(os.path.relpath, self.env_file)),
            "--project-directory": self.project_directory and os.path.relpath(self.project_directory),
            "--profile": ",".join(self.profile),
            "--without": ",".join(self.without),
            "--read-as": self.read_as,
            "--hosts": str(self.hosts or ""),
            "--set-up": seal_set_up(self.set_up),  # they are printed and stored
            "--apply": self.apply and os.path.relpath(self.apply),
        }

    @property
    def attached_cluster(self) -> str:
        """The kind of cluster that has the containers or pods to attach to."""
        return "kubernetes" if self.namespace else "docker"

    @property
    def ssh(self) -> Ssh:
        return Ssh(tuple(self.ssh_hosts), self.ssh_user, self.ssh_key, self.ssh_jump, self.ssh_password, self.ssh_accept_new)

    @property
    def expected(self) -> str:
        """The consistency model that the user chose, else the one that the target promises. "" means the workload's own."""
        return self.consistency or self.promised

    @property
    def limits(self) -> dict[str, str]:
        """The limits on the cost of a fault that are set, by name."""
        values = (self.max_outage, self.max_latency, self.max_loss)
        return {name: value for name, value in zip(LIMITS, values, strict=True) if value}

    def threads(self, nodes: int) -> int:
        """Return the number of client threads: `concurrency` is a number, or a multiple of the nodes such as `2n`."""
        text = self.concurrency.strip()
        try:
            count = int(text[:-1] or 1) * nodes if text.endswith("n") else int(text)
        except ValueError:
            count = 0
        if count < 1:
            raise UsageError(f"concurrency {text!r} is not a number of clients", way_out="give a number such as 6, or 2n for two per node")
        return count


UNSTORED_FIELDS = ("admission", "copy", "named_path", "is_rate_given", "moves_subnets")
ANY_FAULT = "*"  # in `chosen_faults`: no fault of the plan counts as named
STORED_FIELDS = tuple(name for name in Plan.__struct_fields__ if name not in UNSTORED_FIELDS)


def check_attach(plan: Plan) -> None:
    """Raise UsageError if the options for attaching conflict or are incomplete, so that one would be ignored."""
    _check_pod_options(plan)
    compose = plan.compose or plan.compose_files
    for option, value in plan.compose_options.items():
        if value and option != "--compose" and not plan.compose_files:
            raise UsageError(f"{option} applies only to a copy", way_out="name the Compose file: --compose compose.yaml")
    if plan.read_as not in ("", STACK, COMPOSE):
        raise UsageError(f"--read-as {plan.read_as} is no kind of file", way_out=f"give {STACK} or {COMPOSE}")
    if not 0 <= plan.hosts <= MAX_HOSTS:
        raise UsageError(f"--hosts {plan.hosts} is not a number of hosts", way_out=f"give one from 1 to {MAX_HOSTS}")
    selectors = {"--compose": compose, "--label": plan.label, "--containers": plan.containers, "a URL": plan.urls}
    given = [option for option, value in selectors.items() if value]
    if len(given) > 1:
        hint = "give one of them; --via SERVICE[:PORT] sends the load through a project's proxy" if plan.urls else "give one of them"
        raise UsageError(f"{' and '.join(given)} both select what to attach to", way_out=hint)
    if plan.service and not compose and not plan.namespace:
        raise UsageError("--service requires --compose or --namespace", way_out="--compose PROJECT --service db")
    if plan.via and (plan.namespace or not (compose or plan.label or plan.containers)):
        hint = "use it with --compose, --containers or --label; to test a proxy without faults on its servers, give its URL alone"
        raise UsageError("--via works only with running Docker containers", way_out=hint)
    if plan.via and (plan.steps or plan.crash):
        raise UsageError("--via applies only to a load, not to steps or crash points", way_out="leave out --via")


def _check_pod_options(plan: Plan) -> None:
    """Raise UsageError unless the options for Kubernetes are absent, or complete and not mixed with other selections."""
    if plan.namespace and not plan.context:
        hint = "add --context NAME; `kubectl config get-contexts` lists the names"
        raise UsageError("--namespace requires --context, because the current context is never used", way_out=hint)
    if plan.context and not plan.namespace:
        raise UsageError("--context requires --namespace, because the context's own is never used", way_out="add --namespace NAME")
    if not plan.namespace and (plan.agent_image or plan.agent_namespace or plan.cluster == "kubernetes"):
        option = "--agent-image" if plan.agent_image else "--agent-namespace" if plan.agent_namespace else "--cluster kubernetes"
        raise UsageError(f"{option} applies only to running pods", way_out="add --context NAME --namespace NAME")
    others = {
        "--compose": plan.compose or plan.compose_files,
        "--containers": plan.containers,
        "a URL": plan.urls,
        "--ssh-hosts": plan.ssh_hosts,
    }
    if plan.namespace and (other := next((option for option, value in others.items() if value), "")):
        raise UsageError(f"--namespace and {other} cannot be combined", way_out="select pods with --service WORKLOAD or --label SELECTOR")


def plan_from_mapping(mapping: dict[str, Any], source: str) -> Plan:
    """Convert TOML data to a plan. Raise UsageError, naming the key, if it is invalid."""
    given = {name: value for name, value in mapping.items() if name not in UNSTORED_FIELDS}
    for name in (
        "nemesis",
        "own_faults",
        "service",
        "containers",
        "ssh_hosts",
        "env_file",
        "profile",
        "without",
    ):  # as on the command line: "partition,kill"
        if isinstance(given.get(name), str):
            given[name] = [part.strip() for part in given[name].split(",") if part.strip()]
    if "check_memory_mb" in given and "promised" in given:  # a stored plan lists every key that its release had
        given.setdefault("load_style", "legacy")
    if "final_wait" in given:
        # The plans that earlier releases stored list every key, so the default value there was not the user's choice.
        is_listed_default = "check_memory_mb" in given and given["final_wait"] == defaults.FINAL_WAIT
        given.setdefault("full_final_wait", not is_listed_default)
    if "check_memory_mb" in given:  # a stored plan lists every key, so one without this key is from before frequent snapshots
        given.setdefault("frequent_snapshots", False)
        given.setdefault("crash_places", False)
    for name in LIMITS:
        if type(given.get(name)) in (int, float):
            given[name] = str(given[name])
    if type(given.get("concurrency")) is int:
        given["concurrency"] = str(given["concurrency"])
    try:
        plan = msgspec.convert(given, Plan, strict=False)  # a number in quotes is a number
    except msgspec.ValidationError as error:
        raise UsageError(f"{source}: {error}", way_out=f"available keys: {', '.join(STORED_FIELDS)}") from error
    if "check_memory_mb" in given and "chosen_faults" not in given and plan.is_borrowed and (plan.nemesis or plan.schedule):
        plan.chosen_faults = [ANY_FAULT]  # that release did not store who chose them
    return plan


def read_plan(path: Path, allow_code: bool = False, *, of_run: bool = False, locate: bool = True) -> Plan:
    """Read a plan from a TOML file. In a run's plan, names of foreign code become `Untrusted`, unless `allow_code` is set.

    of_run  treat it as a run's plan, whatever else its folder contains
    locate  if False, return the names as they are written
    """
    tables, paths = _load(path)
    plan, run = plan_from_mapping(tables, str(path)), path.parent if of_run else find_run_folder(path)
    if run is not None:  # earlier releases took `shop/` for the running project
        plan.compose = re.sub(r"^([^/]+)/+$", r"\1", plan.compose)
    if not locate:
        return plan
    if paths is not None:
        _restore_paths(plan, paths, run or path.parent, allow_code or run is None)
    elif run is not None:
        _mark_foreign(plan, run, allow_code)
    return plan


def _load(path: Path) -> tuple[dict[str, Any], dict[str, str] | None]:
    """Return the file's tables, and the absolute paths that the user's trust record has for it (None if it has no entry)."""
    try:
        tables = load_toml(path)
        with path.open("rb") as file:
            first = file.readline(100).decode(errors="replace").strip()
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error}", way_out="give the path of a plan.toml") from error
    except tomllib.TOMLDecodeError as error:
        raise UsageError(f"{path} is not valid TOML: {error}", way_out="fix that line") from error
    return tables, get_recorded_paths(first.removeprefix(ID_LINE), tables) if first.startswith(ID_LINE) else None


def is_recorded(path: Path) -> bool:
    """Return whether the user's trust record has this plan."""
    try:
        return _load(path)[1] is not None
    except UsageError:
        return False


def find_run_folder(path: Path) -> Path | None:
    """Return the run folder that a plan is in, as the run's own or as the result of `shrink`; None for a standalone plan."""
    folder = path.absolute().parent
    return next((each for each in (folder, *([folder.parent] if folder.name == "shrunk" else [])) if is_run_folder(each)), None)


def is_code(name: str) -> bool:
    """Return whether a name means a Python file or module, as opposed to something registered."""
    return split_file(name) is not None or ":" in name


def list_code_names(plan: Plan) -> list[str]:
    """Return the Python files and modules that a run of this plan imports."""
    return [name for name in (plan.target, plan.workload, plan.cluster, *plan.nemesis, *plan.own_faults) if is_code(name)]


def map_file_names(plan: Plan, transform: Callable[[str], str]) -> None:
    """Apply a function to every name in the plan that may be a file."""
    plan.target, plan.workload, plan.cluster, plan.schedule = map(transform, (plan.target, plan.workload, plan.cluster, plan.schedule))
    plan.nemesis, plan.own_faults = list(map(transform, plan.nemesis)), list(map(transform, plan.own_faults))
    plan.chosen_faults = list(map(transform, plan.chosen_faults))


def map_copy_paths(plan: Plan, transform: Callable[[str], str]) -> None:
    """Apply a function to every path from which the plan's copy is made."""
    plan.compose_files, plan.env_file = list(map(transform, plan.compose_files)), list(map(transform, plan.env_file))
    if plan.project_directory:
        plan.project_directory = transform(plan.project_directory)
    if plan.apply:
        plan.apply = transform(plan.apply)


def _restore_paths(plan: Plan, paths: dict[str, str], run: Path, allow_code: bool) -> None:
    """Replace the relative names in the user's own plan by the absolute paths that were recorded."""

    def restore(name: str) -> str:
        if name not in paths or os.path.exists(_strip_class(paths[name])):
            return paths.get(name, name)
        if not is_code(name):  # the project has moved, or the file is gone
            return name
        return locate_name(name, run) if allow_code else Untrusted(locate_name(name, run))

    map_file_names(plan, restore)
    map_copy_paths(plan, lambda name: paths.get(name, name))
    plan.store = restore(plan.store)
    for option, value in plan.target_options.items():
        if isinstance(value, str) and os.path.exists(paths.get(value, "")):
            plan.target_options[option] = paths[value]


def _mark_foreign(plan: Plan, run: Path, allow_code: bool) -> None:
    """Locate the files of a run that is not in the trust record, and mark those that are not the user's own."""

    def mark(name: str) -> str:
        if not is_code(name) or (split_file(name) and is_own_file(_strip_class(name), run, plan.store)):
            return name
        located = locate_name(_relocate(name), run)
        return located if allow_code else Untrusted(located)

    schedule, plan.schedule = plan.schedule, ""  # a schedule is data, not code
    map_file_names(plan, mark)
    plan.schedule = schedule
    for name in PROGRAM_OPTIONS:
        if isinstance(value := plan.target_options.get(name), str):
            plan.target_options[name] = _relocate(value)


def _strip_class(name: str) -> str:
    return (split_file(name) or (name, ""))[0]


def _relocate(name: str) -> str:
    """Map an absolute path from another machine to its longest suffix that exists below the current folder."""
    file = _strip_class(name)
    if not os.path.isabs(file) or os.path.exists(file):
        return name
    parts = Path(file).parts[-20:]
    suffixes = (os.path.join(".", *parts[start:]) for start in range(1, len(parts)))
    return next((end + name[len(file) :] for end in suffixes if os.path.isfile(end)), name)


def locate_name(name: str, plan_folder: Path) -> str:
    """Return one name as `locate_files` would resolve it."""
    return _locate(name, _list_search_folders(plan_folder))


def _list_search_folders(plan_folder: Path | None) -> list[Path]:
    return [Path.cwd(), *((folder := plan_folder.absolute()), *folder.parents)] if plan_folder is not None else [Path.cwd()]


def locate_files(plan: Plan, plan_folder: Path | None = None) -> None:
    """Make the plan's file names absolute, so that it works from every folder.

    Relative names are searched in the current folder, then next to the plan and in its parent folders (a run's plan is in store/RUN/). A
    link to the folder is resolved, since `latest` points to the new run before store/latest/schedule.toml is read.
    """
    folders = _list_search_folders(plan_folder)
    plan.target, plan.workload, plan.schedule = (_locate(name, folders) for name in (plan.target, plan.workload, plan.schedule))
    plan.nemesis = [_locate(name, folders) for name in plan.nemesis]
    plan.chosen_faults = [_locate(name, folders) for name in plan.chosen_faults]
    fault_files = [*(_locate(name, folders) for name in plan.own_faults), *(name for name in plan.nemesis if ".py" in name)]
    plan.own_faults = list(dict.fromkeys(fault_files))
    verbatim = ("args",) if may_be_application(plan.target) else ()  # a client program's command line is no path
    located = {name: _locate_option(value, folders) for name, value in plan.target_options.items() if name not in verbatim}
    plan.target_options = plan.target_options | located
    if isinstance(store := plan.target_options.get("store"), str) and split_file(store):
        plan.target_options["store"] = _locate(store, folders)
    locate_compose_files(plan, plan_folder)


def locate_compose_files(plan: Plan, plan_folder: Path | None = None) -> None:
    """If `compose` names files or a folder, move them to `compose_files`. Make a copy's paths absolute, as `locate_files` does.

    This runs no program. `settle_project_files` then asks Compose what a folder or a single file stands for.
    """
    given = split_compose_files(plan.compose)
    if plan.compose:
        plan.compose_files, plan.named_path = given, ""
    folders = _list_search_folders(plan_folder)
    if plan.compose_files:  # the other paths belong to the first file, although `.env` or `.` may also be found elsewhere
        first = plan.compose_files[0]
        folders.sort(key=lambda base: not os.path.exists(base / first))
    map_copy_paths(plan, lambda name: os.path.abspath(next((base / name for base in folders if os.path.exists(base / name)), name)))
    if given == [plan.compose]:
        plan.named_path = plan.compose_files[0]
        plan.compose_files = add_override_file(plan.named_path)
    if given:
        plan.compose = ""


def _locate_option(value: Any, folders: Sequence[Path]) -> Any:
    """Make an option's value absolute if it begins with ./ or ../ and names a file in one of the folders."""
    if not isinstance(value, str) or not value.startswith(("./", "../")):
        return value
    located = next((base / value for base in folders if os.path.isfile(base / value)), None)
    return os.path.normpath(located) if located is not None else value


def _locate(name: str, folders: Sequence[Path]) -> str:
    """Make a name of the form FILE.py[:Class] or FILE.toml absolute, using the first folder that has the file."""
    if isinstance(name, Untrusted):  # it was located when it was marked
        return name
    stem, ending, class_suffix = next((parts for ending in (".py", ".toml") if (parts := name.rpartition(ending))[1]), ("", "", ""))
    if class_suffix[:1] not in ("", ":"):
        return name
    located = next((base / (stem + ending) for base in folders if ending and os.path.isfile(base / (stem + ending))), None)
    return f"{os.path.realpath(located.parent)}/{located.name}{class_suffix}" if located is not None else name


def format_plan(plan: Plan) -> str:
    """Format a plan as TOML. Every key is written, so that later changes of defaults do not affect it."""
    full = {name: getattr(plan, name) for name in STORED_FIELDS} | {"urls": plan.attach.urls}
    return tomli_w.dumps(msgspec.to_builtins(full))


def write_plan(plan: Plan, path: Path) -> None:
    """Write a plan unchanged, to pass it to another process. For a run's folder, use `store_plan` instead."""
    replace_file(path, format_plan(plan))
