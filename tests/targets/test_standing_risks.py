"""Settings that do harm in a way that no run provokes are found, and their repaired twins are not."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

import splitbrain as sb
from splitbrain.harness.clusters.survey.detection import instance_for_node
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.targets.etcd.client import EtcdClient
from splitbrain.targets.mariadb.standing_risks import REPLICAS_NEEDED
from splitbrain.targets.memory_limit import MIB, MemoryBudget, list_limit_risks
from splitbrain.targets.redis import standing_risks, topology
from splitbrain.targets.redis.memory import Memory, assess_memory
from tests.targets.accesses import make_accesses

SENTINEL = sb.Instance("Redis", "sentinel", serves=False, ports={"sentinel": 26379}, memory_limit=48 * MIB)


def read_risks(name, instance, is_copy=True):
    target_class = load_target_class(name)
    target = target_class({key: option.default for key, option in get_declared_options(target_class).items()})
    access = make_accesses(instance, **target.opt)[0]
    access.site.is_copy = is_copy
    risks = asyncio.run(target.read_standing_risks(access))
    assert all(risk.action and risk.cost for risk in risks)
    return risks


def imitate_server(monkeypatch, maxmemory, policy, aof="1", save=""):
    async def ask(access, *words):
        if words[0] == "INFO":
            fields = {"role": "master", "redis_version": "7.0.15", "aof_enabled": aof, "maxmemory": maxmemory, "maxmemory_policy": policy}
            return "\r\n".join(f"{name}:{value}" for name, value in fields.items())
        return ["save", save] if words == ("CONFIG", "GET", "save") else []

    monkeypatch.setattr(topology, "ask", ask)
    monkeypatch.setattr("splitbrain.targets.redis.reach.ask", ask)


@pytest.mark.parametrize(
    ("maxmemory", "policy", "aof", "save", "is_risk"),
    [
        (16 * MIB, "allkeys-lru", "1", "", True),
        (16 * MIB, "allkeys-random", "0", "3600 1", True),
        (16 * MIB, "allkeys-lru", "0", "", False),  # a cache
        (16 * MIB, "volatile-lru", "1", "", False),
        (16 * MIB, "noeviction", "1", "", False),
        (0, "allkeys-lru", "1", "", False),
    ],
)
def test_eviction_of_kept_data(monkeypatch, maxmemory, policy, aof, save, is_risk):
    imitate_server(monkeypatch, maxmemory, policy, aof, save)
    assert ["noeviction" in risk.action for risk in read_risks("redis", sb.Instance("Redis"))] == ([True] if is_risk else [])


@pytest.mark.parametrize(("limit", "maxmemory", "is_risk"), [(48, 0, True), (48, 48, True), (48, 64, True), (48, 24, False), (0, 0, False)])
def test_redis_that_grows_to_its_containers_limit(monkeypatch, limit, maxmemory, is_risk):
    imitate_server(monkeypatch, maxmemory * MIB, "noeviction")
    instance = instance_for_node(sb.Instance("Redis"), sb.Container(name="jobs", memory_limit=limit * MIB))
    assert ["48 MiB" in risk.says for risk in read_risks("redis", instance)] == ([True] if is_risk else [])


def test_a_budget_without_a_limit_is_no_risk():
    assert list_limit_risks(MemoryBudget("maxmemory", 0, "cost"), 0) == []


@pytest.mark.parametrize(("options", "is_risk"), [(["-Xmx1G"], True), (["-Xmx1G", "-Xmx256m"], False), (["-Xms1G"], False)])
def test_a_java_heap_that_outgrows_its_container(options, is_risk):
    process = ("/usr/bin/java", *options, "org.apache.zookeeper.server.quorum.QuorumPeerMain", "zoo.cfg")
    container = sb.Container(name="zk", processes=(process,), ports=(2181,), memory_limit=512 * MIB)
    instance = instance_for_node(load_target_class("zookeeper").recognise(container), container)
    assert ["-Xmx is 1024 MiB" in risk.says for risk in read_risks("zookeeper", instance)] == ([True] if is_risk else [])


@pytest.mark.parametrize(
    ("resolves", "announces", "shown", "is_copy", "expected"),
    [
        ("yes", "yes", "first", True, [standing_risks.NAMED_PRIMARY]),
        ("yes", "no", "10.0.0.2", True, [standing_risks.PERHAPS_NAMED_PRIMARY]),
        ("yes", "yes", "10.0.0.2", True, []),
        ("no", "no", "10.0.0.2", True, []),
        (None, None, "10.0.0.2", True, []),  # Redis 6.0
        ("yes", "yes", "first", False, []),
    ],
)
def test_a_sentinel_that_looks_up_its_primary(monkeypatch, resolves, announces, shown, is_copy, expected):
    async def ask(access, *words, sentinel):
        value = {"resolve-hostnames": resolves, "announce-hostnames": announces}[words[-1]]
        if value is None:
            raise sb.Definite("ERR Unknown sentinel subcommand")
        return [words[-1], value]

    async def read_monitored_primary(site, options, node):
        return {"ip": shown}

    monkeypatch.setattr(topology, "ask", ask)
    monkeypatch.setattr(topology, "read_monitored_primary", read_monitored_primary)
    assert read_risks("redis", SENTINEL, is_copy) == expected


def detect(name, **facts):
    container = sb.Container(name="db", **facts)
    return instance_for_node(load_target_class(name).recognise(container), container)


@pytest.mark.parametrize(
    ("flags", "facts", "compacted", "is_risk"),
    [
        ([], {}, 0, True),
        (["--auto-compaction-retention", "0"], {}, 0, True),
        (["--auto-compaction-mode=periodic"], {}, 0, True),
        (["--auto-compaction-retention=1h"], {}, 0, False),
        (["--auto-compaction-retention=0.5h"], {}, 0, False),
        ([], {"env": {"ETCD_AUTO_COMPACTION_RETENTION": "1000"}}, 0, False),
        ([], {"command": ("sh", "-c", "ETCD_AUTO_COMPACTION_RETENTION=1h etcd")}, 0, False),
        ([], {}, 57, False),  # a client compacts
        ([], {}, None, False),  # it serves no metrics
        (["--config-file=/e.yml"], {}, 0, False),
        (["--config-file=/e.yml"], {"files": {"/e.yml": "auto-compaction-retention: '1'"}}, 0, False),
        (["--config-file=/e.yml"], {"files": {"/e.yml": "# auto-compaction-retention: '1'"}}, 0, True),
    ],
)
def test_an_etcd_that_never_compacts(monkeypatch, flags, facts, compacted, is_risk):
    async def read_metrics(self):
        return {} if compacted is None else {"etcd_debugging_mvcc_compact_revision": compacted}

    monkeypatch.setattr(EtcdClient, "read_metrics", read_metrics)
    risks = read_risks("etcd", detect("etcd", processes=(("etcd", *flags),), **facts))
    assert ["--auto-compaction-retention" in risk.action for risk in risks] == ([True] if is_risk else [])


def imitate_postgres(monkeypatch, slots=(), limits=("-1", None), lacks_archiver=False):
    async def ask(statement):
        if "archive_command" in statement:
            return [(lacks_archiver,)]
        return list(slots) if "pg_replication_slots" in statement else [limits]

    monkeypatch.setattr("splitbrain.targets.postgres.topology.connect", lambda access: contextlib.nullcontext(SimpleNamespace(ask=ask)))


@pytest.mark.parametrize(
    ("kind", "manager", "limits", "is_risk"),
    [
        ("physical", "", ("-1", None), True),
        ("physical", "", (None, None), True),  # PostgreSQL 12
        ("logical", "patroni", ("-1", "0"), True),
        ("physical", "patroni", ("-1", None), False),
        ("logical", "", ("10GB", None), False),
        ("logical", "", ("-1", "1d"), False),
    ],
)
def test_a_slot_that_nothing_reads(monkeypatch, kind, manager, limits, is_risk):
    imitate_postgres(monkeypatch, [("orders", kind)], limits)
    assert ["orders" in risk.says for risk in read_risks("postgres", sb.Instance("PostgreSQL", manager))] == ([True] if is_risk else [])


@pytest.mark.parametrize(
    ("first", "check", "is_risk"),
    [
        ("postgres", ("/bin/sh", "-c", "pg_isready -U postgres && psql -c 'select 1'"), True),
        ("/usr/bin/postgres", ("bash", "-ec", "psql -tc 'select 1' | grep -q 1"), True),
        ("/sbin/docker-init", ("/bin/sh", "-c", "pg_isready -U postgres && psql -c 'select 1'"), False),
        ("postgres", ("/bin/sh", "-c", "pg_isready -U $POSTGRES_USER || exit 1"), False),
        ("postgres", ("psql", "-c", "select 1; select 2"), False),
        ("postgres", (), False),
    ],
)
def test_a_postgres_that_adopts_its_health_check(monkeypatch, first, check, is_risk):
    imitate_postgres(monkeypatch)
    instance = detect("postgres", processes=(("postgres",),), first_process=(first,), health_command=check)
    assert ["init: true" in risk.action for risk in read_risks("postgres", instance)] == ([True] if is_risk else [])


def test_an_archive_without_a_command(monkeypatch):
    imitate_postgres(monkeypatch, lacks_archiver=True)
    assert ["archive_command" in risk.action for risk in read_risks("postgres", sb.Instance("PostgreSQL"))] == [True]


@pytest.mark.parametrize(
    ("settings", "is_risk"),
    [
        ({"log_bin": "ON", "expire_logs_days": "0.000000", "binlog_expire_logs_seconds": "0"}, True),
        ({"log_bin": "ON", "expire_logs_days": "0", "binlog_expire_logs_seconds": "2592000"}, False),
        ({"log_bin": "ON", "expire_logs_days": "0.000000", "max_binlog_total_size": "1073741824"}, False),
        ({"log_bin": "OFF", "expire_logs_days": "0"}, False),
    ],
)
def test_a_binary_log_that_nothing_purges(monkeypatch, settings, is_risk):
    async def ask(*_):
        return list(settings.items())

    monkeypatch.setattr("splitbrain.targets.mariadb.topology.connect", lambda access: contextlib.nullcontext(SimpleNamespace(ask=ask)))
    assert len(read_risks("mariadb", sb.Instance("MariaDB"))) == is_risk


@pytest.mark.parametrize(
    ("expiry_s", "needed", "connected", "advised"),
    [
        (864000, 1, 0, {REPLICAS_NEEDED}),
        (864000, 2, 1, {REPLICAS_NEEDED}),
        (864000, 1, 1, set()),
        (864000, 0, 0, set()),
        (0, 1, 0, {REPLICAS_NEEDED, "binlog_expire_logs_seconds"}),
        (0, 1, 1, {"binlog_expire_logs_seconds"}),
    ],
)
def test_a_binary_log_that_expires_only_with_replicas(monkeypatch, expiry_s, needed, connected, advised):
    variables = {"log_bin": "ON", "binlog_expire_logs_seconds": expiry_s, REPLICAS_NEEDED: needed}

    async def ask(statement, names):
        values = {"Slaves_connected": connected} if "status" in statement else variables
        return [(name, str(value)) for name, value in values.items() if name.lower() in names]

    monkeypatch.setattr("splitbrain.targets.mariadb.topology.connect", lambda access: contextlib.nullcontext(SimpleNamespace(ask=ask)))
    risks = read_risks("mariadb", sb.Instance("MariaDB"))
    assert {name for risk in risks for name in variables if name in risk.action} == advised


def test_the_warning_about_maxmemory_is_the_same_in_each_run():
    first = assess_memory({"copy1_db_1": Memory(1 * MIB, 64 * MIB, "allkeys-lru")}, may_evict=False)
    later = assess_memory({"copy2_db_1": Memory(2 * MIB, 64 * MIB, "allkeys-lru")}, may_evict=False)
    assert first == later
    assert len(first[1]) == 1
