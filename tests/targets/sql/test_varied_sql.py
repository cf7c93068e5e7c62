"""How SQL variants are drawn, stored, simplified and reported, without a server."""

import contextlib
import tomllib

import msgspec
import pytest

from splitbrain.checkers.list_append import ListAppend
from splitbrain.harness.check.explanations.statements import annotate_statements
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.cli.app import main
from splitbrain.harness.cli.commands import run_command
from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.subject import SqlCatalog
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.experiments.reductions import ShrinkCase, simplify_sql
from splitbrain.harness.history.history import History
from splitbrain.harness.report.explain import explain_anomaly
from splitbrain.harness.report.statements import MAX_SUMMARY_STATEMENTS, summarize_sql
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan, format_plan, write_plan
from splitbrain.harness.store.results import Results
from splitbrain.targets.mariadb import topology as mariadb_topology
from splitbrain.targets.postgres import topology
from splitbrain.targets.postgres.dialect import DIALECT
from splitbrain.targets.sql.statements import build_statements
from splitbrain.targets.sql.transactions import decode_values
from splitbrain.targets.sql.variants import KEYS, LOOKUPS, VARIANTS, WRITES


def draw(option="random", seed=1, target="postgres", workload="list-append", **settings):
    return set_up(Plan(target, workload=workload, seed=seed, target_options={"sql": option}, **settings))


def list_drawn(*arguments, **settings):
    return draw(*arguments, **settings).plan.target_options["sql"].split(",")


def test_seeds_draw_every_variant_and_always_a_complete_set():
    draws = [list_drawn(seed=seed) for seed in range(40)]
    assert {variant for drawn in draws for variant in drawn} == set(VARIANTS) and len({tuple(drawn) for drawn in draws}) > 35
    for drawn in map(set, draws):
        assert "select" in drawn and drawn & set(LOOKUPS) and drawn & set(WRITES) and len(drawn & set(KEYS)) == 1


@pytest.mark.parametrize(
    ("target", "workload", "never"),
    [
        ("mariadb", "list-append", {"merge"}),
        ("mariadb", "long-fork", {"for-update", "for-share", *KEYS}),
        ("postgres", "predicate-g2", {"primary-key", "unique-index", *WRITES}),
    ],
)
def test_variants_that_would_change_the_test_are_left_out(target, workload, never):
    for option, seed in [("all", 0), *(("random", seed) for seed in range(10))]:
        assert never.isdisjoint(list_drawn(option, seed, target, workload))


def test_a_stored_plan_keeps_its_variants_under_another_seed():
    stored = tomllib.loads(format_plan(draw(seed=3).plan))["target_options"]["sql"]
    assert list_drawn(stored, seed=4) == stored.split(",") != list_drawn(seed=4)


def test_only_a_command_line_varies_by_default(monkeypatch, tmp_path):
    plans = []
    monkeypatch.setattr(run_command, "run_and_report", lambda plan, *_: plans.append(set_up(plan).plan) or 0)
    write_plan(Plan("postgres", seed=1), tmp_path / "plan.toml")
    for arguments in (["postgres"], [str(tmp_path / "plan.toml")], ["postgres", "--workload", "set"], ["postgres", "-o", "sql=fixed"]):
        assert main(["run", *arguments]) == 0
    assert "select" in plans[0].target_options["sql"]
    assert [plan.target_options for plan in plans[1:]] == [{}, {}, {"sql": "fixed"}]
    assert main(["run", "postgresql://app@127.0.0.1/shop"]) == 0 and "select" in plans[-1].target_options["sql"]


def test_the_key_distribution_reaches_the_workload_unless_the_user_chose_one():
    assert draw("zipf-keys").options["distribution"] == "zipf"
    assert draw("zipf-keys", workload_options={"distribution": "uniform"}).options["distribution"] == "uniform"


@pytest.mark.parametrize(
    ("target", "option", "message"),
    [
        ("postgres", "upsert,marge", "no variant 'marge'"),
        ("mariadb", "merge", "no variant 'merge'"),
        ("postgres", "zipf-keys,uniform-keys", "exclude each other"),
    ],
)
def test_bad_variants_are_refused(target, option, message):
    with pytest.raises(UsageError, match=message):
        draw(option, target=target)


async def test_an_old_server_gets_no_merge(monkeypatch):
    async def ask(access, statement):
        return [("140012",)]

    monkeypatch.setattr(topology, "ask", ask)
    target = draw("merge,partitioned").target
    catalog = await target.prepare_sql(None)
    assert catalog.variants == ["primary-key", "select", "upsert", "geometric-keys", "partitioned"] == target.opt["sql"].split(",")


@pytest.mark.parametrize(("status", "has_savepoints"), [({}, True), ({"wsrep_ready": "ON"}, False), (Definite("no answer"), False)])
async def test_galera_gets_no_savepoints(monkeypatch, status, has_savepoints):
    async def read_galera_status(connection):
        if isinstance(status, Exception):
            raise status
        return status

    monkeypatch.setattr(mariadb_topology, "connect", contextlib.nullcontext)
    monkeypatch.setattr(mariadb_topology, "read_galera_status", read_galera_status)
    catalog = await draw("all", target="mariadb").target.prepare_sql(None)
    assert ("savepoints" in catalog.variants) is has_savepoints


@pytest.mark.parametrize(
    ("workload", "needed", "smallest"),
    [
        ("list-append", {"merge", "savepoints"}, "primary-key,select,merge,geometric-keys,savepoints"),
        ("bank", {"no-index"}, "no-index,select,upsert"),
        ("predicate-g2", set(), "secondary-index,select"),
    ],
)
def test_shrinking_ends_with_the_variants_that_matter(workload, needed, smallest):
    case = ShrinkCase(draw("all", workload=workload).plan, [])
    while simpler := [each.case for each in simplify_sql(case) if needed <= set(each.case.plan.target_options["sql"].split(","))]:
        case = simpler[0]
    assert case.plan.target_options["sql"] == smallest
    assert not [*simplify_sql(ShrinkCase(draw("fixed").plan, []))]


def test_two_rows_of_one_key_are_not_hidden():
    assert [decode_values(texts) for texts in ([], ["3"], [",1,2"])] == [None, 3, [1, 2]]
    assert decode_values([",1", ",1,2"]) == [1, 1, 2] and decode_values(["3", "4"]) == "2 rows: 3 and 4"


def annotate(first, second):
    """Return an anomaly that cites two transactions with these statements, (order, table, action, values...), and their history."""
    variants = ("primary-key", "no-index", "select", "upsert", "merge", "savepoints")
    sql = build_statements(DIALECT, variants)
    event = {"event": "sql", **msgspec.to_builtins(SqlCatalog(list(variants), "isolation=x", sql.list_schema(), sql.templates))}
    ops = [Op(process, 0, process, "invoke", "txn", []) for process in (0, 1)]
    for process, sent in enumerate((first, second)):
        ext = {"sql": [[order, sql.positions[table, action], *values] for order, table, action, *values in sent]}
        ops.append(Op(2 + process, 0, process, "ok", "txn", [], ext=ext))
    anomaly = Anomaly("G2-item", "why", [0, 2, 1], key="k", witness={"txns": [{"name": "T1", "ops": [0, 2]}]})
    history, results = History(ops), Results(1, "run", False, anomalies=[anomaly])
    annotate_statements(history, Events([event]), results)
    assert results.tested["variants"] == list(variants)
    return anomaly, history


def test_an_anomaly_has_the_interleaved_statements_and_only_their_tables():
    anomaly, history = annotate(
        [(1, "", "begin"), (3, "txn1", "select", "k"), (5, "", "commit")], [(2, "", "begin"), (4, "txn1", "upsert put", "o'k", 7, "$1")]
    )
    assert anomaly.sql.variants == ["no-index", "upsert"]
    assert [line.strip() for line in explain_anomaly(anomaly, history).splitlines()[-6:]] == [
        "create table txn1 (id text primary key, name text not null, grp int not null, val text);",
        "T1: begin;",
        "#1: begin;",
        "T1: select id, val from txn1 where name = 'k';",
        "#1: insert into txn1 as t values ('o''k', 'o''k', 7, '$1') on conflict (id) do update set val = '$1';",
        "T1: commit;",
    ]


def test_a_long_example_is_reduced_to_the_key_of_the_anomaly():
    others = [(order, "txn0", "select", "other") for order in range(MAX_SUMMARY_STATEMENTS)]
    anomaly, _ = annotate(others, [(98, "txn0", "select", "k"), (99, "", "commit")])
    heading, *statements, _ = summarize_sql(anomaly)
    assert heading.startswith("2 of the example's 18")
    assert statements == ["  #1: select id, val from txn0 where id = 'k';", "  #1: commit;"]


def test_an_overwritten_append_is_no_write_cycle():
    """The second transaction overwrites the first one's append to y. A real cycle of writes still counts."""

    def check(read_of_y, **options):
        txns = [[["append", "x", 1], ["append", "y", 1]], [["append", "x", 2], ["append", "y", 2]], [["r", "x", [1, 2]], read_of_y]]
        ops = [Op(2 * i + done, 0, i, "ok" if done else "invoke", "txn", txn) for i, txn in enumerate(txns) for done in (0, 1)]
        return ListAppend("read-uncommitted", **options).check(History(ops), CheckContext())

    assert check(["r", "y", [2]]).broken == ["G0"]
    assert check(["r", "y", [2]], overwrites=True).valid is True
    assert check(["r", "y", [2, 1]], overwrites=True).broken == ["G0"]
