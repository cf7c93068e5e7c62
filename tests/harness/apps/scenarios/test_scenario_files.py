"""Scenario files: what is refused when one is loaded, how placeholders are filled, and what rules mean."""

import json
import re

import pytest

from splitbrain.harness.apps.scenarios.file import is_scenario_file, load_suite
from splitbrain.harness.apps.scenarios.rules import evaluate_rule, parse_rule
from splitbrain.harness.cli.app import main
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.steps import templates
from splitbrain.harness.steps.templates import Service, StepError, parse_step

GOOD = """service = "nginx:80"
ready = "GET /health"
within = 10

[checkout]
given.product = 'POST /products {"price": 10, "stock": 1}'
do.ann = 'POST /products/{product.id}/orders {"customer": "ann"}'
do.raise = 'PUT /products/{product.id}/price {"price": 20}'
see.orders = "GET /products/{product.id}/orders"
rule."no more orders than stock" = "len(orders) <= 1"
"""
MISTAKES = [  # text to replace, its replacement, the message, the hint
    ("within = 10", "witin = 10", "witin is not a known key", "the closest name is within"),
    ("see.orders", "se.orders", "checkout.se is not a known key", "the closest name is see"),
    ("rule.", "rules.", "checkout.rules is not a known key", "the closest name is rule"),
    ("within = 10", 'within = "10"', "within must be a number", "within = 10"),
    ("within = 10", 'ignore = "log"', "ignore must be a list of strings", 'ignore = ["..."]'),
    ("see.orders", "ignore = [1]\nsee.orders", "checkout.ignore has 1, which names no table", "table.column"),
    ("see.orders", 'accept.x = " "\nsee.orders', 'checkout.accept."x" gives no reason', "why it is acceptable"),
    ("within = 10", "within = nan", "within is nan", "above 0"),
    ("within = 10", 'allow = ["https://x.test/a"]', "allow has 'https://x.test/a', which is not a host", "without a port"),
    ("len(orders)", "len(order)", 'checkout.rule."no more orders than stock" uses the unknown name order', "the closest name is orders"),
    ("len(orders) <= 1", "did['bob']", "names bob, which is not a `do` step", "available: ann, raise"),
    ("len(orders) <= 1", "did.raise", "is not an expression", "did['raise']"),
    ("len(orders) <= 1", "__import__('os')", "calls __import__, which a rule cannot", "len"),
    ("len(orders) <= 1", "orders.clear()", "calls orders.clear", "len"),
    ("len(orders) <= 1", "9 ** 9 ** 9 > 1", "which a rule cannot", "comparisons"),
    ("len(orders) <= 1", "(lambda: 1) == 1", "which a rule cannot", "comparisons"),
    ("GET /products/{product.id}", "GET /products/{prodcut.id}", "checkout.see.orders uses {prodcut.id}", "the closest name is product"),
    ("GET /products/{product.id}", "GET /products/{ann.id}", "no earlier `given` step is named ann", "available: product"),
    ("GET /products/{product.id}", "GET /products/{product}", "checkout.see.orders has an incomplete placeholder", "{product.id}"),
    ("GET /products/{product.id}", "GET /products/{env.SB_UNSET}", "needs the environment variable SB_UNSET", "export SB_UNSET"),
    ("GET /products/", "FETCH /products/", "checkout.see.orders is not a request", "POST /orders"),
    ('{"customer": "ann"}', '{"customer": ann}', "checkout.do.ann has a body that is not JSON", "Content-Type"),
    (
        "'PUT /products/{product.id}/price {\"price\": 20}'",
        "'SQL db: DELETE FROM orders'",
        "is a query, which only `given` and `see` can be",
        "Python",
    ),
    ("see.orders", "see.ok", "checkout.see.ok has a name that is taken", "another name"),
    ('service = "nginx:80"', "", "ready names no service", 'service = "api:8000"'),
    ("nginx:80", "nginx:99999", "service names the service as 'nginx:99999'", "api:8000"),
    ("do.ann = '", "do.ann = ", "is not TOML", "single quotes"),
]


@pytest.fixture
def file(tmp_path):
    (tmp_path / "shop.toml").write_text(GOOD)
    return tmp_path / "shop.toml"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_is_read_in_the_usual_encodings(file, encoding):
    file.write_bytes(GOOD.replace("\n", "\r\n").encode(encoding))
    assert is_scenario_file(str(file))
    [scenario] = load_suite(file).scenarios
    assert (scenario.name, list(scenario.do), dict(scenario.rule)) == (
        "checkout",
        ["ann", "raise"],
        {"no more orders than stock": "len(orders) <= 1"},
    )


def test_a_plan_is_not_a_scenario_file(file):
    file.write_text('target = "etcd"\nservice = ["db"]\n[target_options]\ndo = 1\n')
    assert not is_scenario_file(str(file))


@pytest.mark.parametrize(("old", "new", "message", "hint"), MISTAKES, ids=[each[2] for each in MISTAKES])
def test_a_mistake_is_refused_with_the_file_and_the_key(file, capsys, old, new, message, hint):
    file.write_text(GOOD.replace(old, new, 1))
    assert main(["run", str(file), "--compose", "nowhere", "--store", str(file.parent / "store")]) == 254
    sentence, _, given = capsys.readouterr().err.partition("\nhint: ")
    assert sentence.startswith(f"error: {file}") and message in sentence and "\n" not in sentence
    assert hint in given and not (file.parent / "store").exists()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ([], "scenarios need an application"),
        (["--compose", "x", "--nemesis", "kill"], "--nemesis does not apply to the scenario file"),
        (["--compose", "x", "--yes-outside", "--allow-faults=kill", "--trial", "chekout.123456"], "the closest name is checkout"),
        (["--compose", "x", "--time-limit", "0"], "--time-limit 0.0 is not a number from 1 up"),
    ],
)
def test_options_that_do_not_fit_are_refused(file, capsys, options, message):
    assert main(["run", str(file), *options]) == 254
    assert message in capsys.readouterr().err


def test_a_scenario_needs_only_do(file):
    file.write_text('service = "api:80"\nignore = ["log_*"]\n[a]\ndo.x = "POST /x"\nignore = ["t.c"]\naccept."lost mail" = "rare"\n')
    suite = load_suite(file)
    assert (suite.ignore, suite.scenarios[0].ignore, suite.scenarios[0].accept) == (["log_*"], ["t.c"], {"lost mail": "rare"})
    file.write_text('service = "api:80"\n[a]\nsee.x = "GET /x"\n')
    with pytest.raises(UsageError, match="a has 0 `do` steps"):
        load_suite(file)


def test_a_scenario_may_still_be_called_ignore(file):
    file.write_text(GOOD.replace("[checkout]", "[ignore]"))
    suite = load_suite(file)
    assert [each.name for each in suite.scenarios] == ["ignore"] and not suite.ignore


def test_a_request_has_a_service_a_body_and_headers():
    step = parse_step('put https://api:8443/a/{x.id}?q=1 {"t": "a | B: c"} | If-Match: "{x.tag}" | x-key: 1')
    assert step == ("PUT", Service("api", 8443, True), "/a/{x.id}?q=1", '{"t": "a | B: c"}', {"If-Match": '"{x.tag}"', "X-Key": "1"}, "")
    assert parse_step("GET /a | Accept: text/plain") == ("GET", None, "/a", "", {"Accept": "text/plain"}, "")
    assert parse_step("SQL db/shop: SELECT a || b") == ("SQL", "db", "shop", "SELECT a || b")


def test_a_value_stays_a_value_wherever_it_lands():
    text = "a/b\"; DROP 'x' --\n&é%"
    lookup = {"x.text": text, "x.n": 7}.get
    assert json.loads(templates.fill_json('{"a": "<{x.text}>", "b": {x.text}, "c": {x.n}}', lookup)) == {
        "a": f"<{text}>",
        "b": text,
        "c": 7,
    }
    assert re.fullmatch(r"/p/[\w%-]+\?n=7", templates.fill_url("/p/{x.text}?n={x.n}", lookup))
    statement = "SELECT n % 2 FROM t WHERE a LIKE 'it''s {x.text}%' AND b = {x.n} AND c LIKE 'k%'"
    assert templates.fill_sql(statement, lookup) == (
        "SELECT n %% 2 FROM t WHERE a LIKE %s AND b = %s AND c LIKE 'k%%'",
        [f"it's {text}%", 7],
    )
    assert templates.fill_words("GET 'a b:{x.text}'", lookup) == ["GET", f"a b:{text}"]


NAMES = {
    "now": {"balance": 1, "items": [1, 2]},
    "orders": [{"paid": True}, {"paid": False}],
    "gone": None,
    "ok": 2,
    "unsure": 0,
    "did": {"a": True},
}


@pytest.mark.parametrize(
    ("rule", "values"),
    [
        ("len(now.items) == 2 and gone == null", ""),
        ("sum(1 for each in orders if each.paid) == 1", ""),
        ("not did['a'] or now['balance'] == 1", ""),
        ("ok <= now.balance <= ok + unsure", "ok = 2, now.balance = 1, unsure = 0"),
        ("len(orders) <= 1", "len(orders) = 2"),
        ("all(each.paid for each in orders)", 'orders = [{"paid": true}, {"paid": false}]'),
        ("gone != None and gone.price == 1", "gone = null"),
    ],
)
def test_a_broken_rule_gives_the_values_that_broke_it(rule, values):
    assert evaluate_rule(parse_rule(rule, NAMES, ["a"]), NAMES) == values


@pytest.mark.parametrize(
    ("rule", "problem"),
    [
        ("now.total == 1", "needs now.total, but now has no such field"),
        ("now.__class__ == 1", "needs now.__class__, but now has no such field"),
        ("gone.price == 1", "needs gone.price, but gone is empty or was not found"),
        ("len(orders)", "gives 2, not true or false"),
        ("orders < 1", "cannot be evaluated"),
        ("orders[5].paid", "cannot be evaluated"),
    ],
)
def test_a_rule_that_cannot_be_evaluated_is_neither_true_nor_false(rule, problem):
    with pytest.raises(StepError, match=re.escape(problem)):
        evaluate_rule(parse_rule(rule, NAMES, ["a"]), NAMES)
