"""Consul: its key-value store and its locks, one server on each node.

Runs       Consul servers with raft_multiplier=1 (an election timeout of 1 s)
Ready      a consistent read through the agent succeeds, so there is a leader with a quorum
Primary    the server that describes itself as the leader; a partitioned one does so until its lease ends
Options    reads=consistent | default | stale; image (for servers that the run starts); token and TLS (for a running cluster)
Promises   see PROMISES
Log        stdout
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.promise import OBJECTS, Promise
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.snapshots import SnapshotLogs
from splitbrain.harness.core.protocols.target_records import SettingsReport
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.consul import detect, fixes, preflight, start
from splitbrain.targets.consul.client import ConsulClient
from splitbrain.targets.consul.connection import ROOT, get_run_folder, load_library, use_agent
from splitbrain.targets.consul.url import read_consul_url
from splitbrain.targets.database import (
    IMAGE_OPTION,
    TIDY_TIMEOUT_S,
    Database,
    build_snapshot_option,
    choose_recipe,
    filter_servers,
    find_run_ids,
)
from splitbrain.targets.tls import TLS_OPTIONS

STATUS_TIMEOUT_S = 0.5  # a paused or partitioned server does not count as primary, so there is no need to wait for it
READ_MODES = ("consistent", "default", "stale")
MODES_URL = "https://developer.hashicorp.com/consul/api-docs/v1.9.x/features/consistency"
COST_NOTE = "A run reports that as invalid, to show what this option costs; -o reads=consistent prevents it."
PROMISES = (
    Promise(
        ("register", "write-once", "visibility", "set", "set-object", "sequential", "causal", "causal-chain", "causal-reverse"),
        "eventual-consistency",
        MODES_URL,
        'A Compose project gets the default mode, in which "the old leader may service stale values" just after an election.',
        {"reads": ""},
    ),
    Promise(OBJECTS, "linearizable", MODES_URL, f'In stale mode, "reads can be arbitrarily stale". {COST_NOTE}', {"reads": "stale"}, True),
    Promise(
        OBJECTS,
        "linearizable",
        MODES_URL,
        f'In default mode, "the old leader may service stale values" just after an election. {COST_NOTE}',
        {"reads": "default"},
        waived=True,
    ),
    Promise(
        OBJECTS,
        "linearizable",
        MODES_URL,
        'The consistent mode "is strongly consistent without caveats". Acquiring and releasing a lock are check-and-set operations.',
    ),
)


class Consul(Database):
    """The target for Consul, either started by the run or already running."""

    name: ClassVar[str] = "consul"
    title: ClassVar[str] = "Consul's key-value store: registers, sets, locks with sessions; optional stale reads"
    options: ClassVar[Mapping[str, Option]] = {
        "reads": Option(
            "consistent",
            "consistency mode of reads. default: a deposed leader may answer; stale: any server answers. A Compose project gets default",
            READ_MODES,
            follows_project=True,
        ),
        "image": IMAGE_OPTION,
        "frequent_snapshots": build_snapshot_option("take a snapshot every 100 entries, and keep 100 for followers"),
        "token": Option("", "ACL token, as env:NAME (read from the environment variable NAME)", secret=True),
        **TLS_OPTIONS,
        "ready_timeout": Option(60.0, "timeout in seconds for the whole cluster to become ready"),
    }
    workloads: ClassVar[Sequence[str]] = ("register", "lock", "set")
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {"register": {"cas": True, "create": True}}
    ports: ClassVar[Mapping[str, int]] = start.PORTS
    url_schemes: ClassVar[Sequence[str]] = ("consul",)
    levels: ClassVar[Mapping[str, Mapping[str, str]]] = {reads: {"reads": reads} for reads in reversed(READ_MODES)}
    failover_s: ClassVar[float] = 2.5
    promises: ClassVar[Sequence[Promise]] = PROMISES

    client_type = ConsulClient
    load_library = staticmethod(load_library)
    detect_instance = staticmethod(detect.detect_consul)
    check_login = staticmethod(preflight.check_login)
    build_service = staticmethod(start.build_service)
    inspect_system = staticmethod(preflight.inspect_consul)
    read_client_risks = staticmethod(fixes.read_client_risks)

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        if not re.fullmatch(r"[!-~]*", options.get("token", "")):  # the library's error would quote it
            raise UsageError("the token contains a space or a character that is not ASCII", way_out="give only the token's SecretID")
        if options.get("reads") == "":  # only the checker of linearizability takes a compare-and-set
            self.workload_options = {}  # type: ignore[misc]

    def recipe(self) -> Recipe:
        """Return the recipe for conda-forge's build, or for the chosen image."""
        return choose_recipe(self.opt, start.RECIPE)

    @classmethod
    def read_url(cls, url: Url, options: Mapping[str, Any]) -> list[Server]:
        """Return the agents of a consul:// URL."""
        return read_consul_url(url)

    def list_writes(self, prefix: str) -> list[str]:
        """Describe the run's keys and sessions."""
        folder = f"{self.opt.get('folder', '')}{ROOT}{prefix.rstrip('-')}/"
        return [f"keys below {folder}", f"sessions named {folder}, if the workload takes locks"]

    def list_statements(self, prefix: str) -> list[str]:
        """Return the requests that change something."""
        folder = f"{self.opt.get('folder', '')}{ROOT}{prefix.rstrip('-')}/"
        return [
            f"PUT /v1/kv/{folder}KEY, also with ?cas=, ?acquire= or ?release=",
            f"DELETE /v1/kv/{folder}KEY",
            f"for locks: PUT /v1/session/create (named {folder}), renew and destroy, and PUT /v1/txn on those keys",
            f"DELETE /v1/kv/{folder}?recurse",
        ]

    def report_settings(self) -> SettingsReport:
        """Report the consistent mode, which a client must ask for in each read."""
        consistent_reads = "?consistent for reads (in the default mode, a deposed leader may answer)"
        return SettingsReport(assumptions=[consistent_reads] if self.opt["reads"] == "consistent" else [])

    def snapshot_logs(self) -> SnapshotLogs:
        """Return the messages of its Raft library, in snapshot.go and raft.go."""
        return SnapshotLogs(
            taken="snapshot complete up to",
            installed="Installed remote snapshot",
            taken_hint="lower raft_snapshot_threshold and raft_snapshot_interval",
            installed_hint="let a node miss more writes than raft_trailing_logs",
        )

    async def check_ready(self, access: Access) -> str | None:
        """Return None if a consistent read succeeds."""
        await use_agent(access, lambda agent: agent.kv.get(f"{get_run_folder(access)}ready"))
        return None

    async def in_sync(self, access: Access) -> str | None:
        """Return None if the node's own copy of the run's keys is as new as the leader's, else how far it lags."""

        def measure_lag(agent: Any) -> int:
            leader, own = (int(agent.kv.get(get_run_folder(access), keys=True, consistency=mode)[0]) for mode in ("consistent", "stale"))
            return leader - own

        lag = await use_agent(access, measure_lag)
        return f"{lag} log entries behind the leader" if lag > 0 else None

    async def version(self, access: Access) -> str:
        """Return the agent's version."""
        return str((await use_agent(access, _describe_agent))["Config"]["Version"])

    @staticmethod
    async def find_primaries(site: Site, options: Mapping[str, Any]) -> list[Node]:
        """Return the servers that claim to be the leader."""

        async def claims_leadership(access: Access) -> bool:
            return preflight.is_leader(await use_agent(access, _describe_agent))

        return await filter_servers(site, options, STATUS_TIMEOUT_S, claims_leadership)

    async def find_runs(self, site: Site) -> Sequence[str]:
        """Return the ids of the runs that have keys."""
        root = self.opt.get("folder", "") + ROOT
        access = self.access(site.nodes[0], site, scale_limit(TIDY_TIMEOUT_S))
        return find_run_ids(await use_agent(access, lambda agent: agent.kv.get(root, keys=True, separator="/")[1] or []), root)

    async def tidy(self, site: Site, prefix: str) -> int:
        """Remove the run's data through the first agent that answers."""
        return await self.tidy_on_any_server(site, prefix, "no agent answers")

    async def remove_run(self, access: Access, prefix: str) -> int:
        """Destroy the run's sessions and delete its keys. Return the number of keys."""
        folder = get_run_folder(access, prefix.rstrip("-"))

        def remove(agent: Any) -> int:
            for session in agent.session.list()[1] or ():
                if session["Name"] == folder:
                    agent.session.destroy(session["ID"])
            keys = agent.kv.get(folder, keys=True)[1] or ()
            agent.kv.delete(folder, recurse=True)
            return len(keys)

        return await use_agent(access, remove)


def _describe_agent(agent: Any) -> Any:
    return agent.agent.self()
