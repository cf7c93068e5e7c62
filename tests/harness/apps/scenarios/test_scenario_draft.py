"""Tests drafting scenarios from OpenAPI documents: the draft loads, its values fit, and nothing in a document is more than data."""

import copy
import json
import random
import re
import tomllib

import pytest

from splitbrain.harness.apps.scenarios.file import load_suite
from splitbrain.harness.cli.diagnostics.scenario_draft import draft_scenarios
from splitbrain.harness.run.preparation.application import Api
from splitbrain.harness.steps.openapi import Document
from splitbrain.harness.steps.templates import fill_json, list_placeholders, parse_step


def ref(name):
    return {"$ref": f"#/components/schemas/{name}"}


def operation(body=None, answer=None, **more):
    request = {"requestBody": {"content": {"application/json": {"schema": body}}}} if body else {}
    return {**request, "responses": {"201": {"content": {"application/json": {"schema": answer or {}}}}}, **more}


def fields(**properties):
    return {"type": "object", "properties": properties, "required": list(properties)}


def wallets(deposit):
    return {
        "openapi": "3.0.3",
        "paths": {"/wallets": {"post": operation()}, "/wallets/{id}": {"get": {}}, "/wallets/{id}/deposits": {"post": operation(deposit)}},
    }


KEY = {"name": "Idempotency-Key", "in": "header", "required": True, "schema": {"type": "string"}}
BANK = {
    "openapi": "3.1.0",
    "servers": [{"url": "https://bank.example.com/{version}/", "variables": {"version": {"default": "v2"}}}],
    "paths": {
        "/users/": {"post": operation(ref("NewUser"), ref("User"))},
        "/users/{user_id}/": {"get": {}, "delete": {}, "patch": operation({"properties": {"name": {"anyOf": [{"type": "string"}]}}})},
        "/accounts": {"post": operation(fields(user_id={"type": "integer"}, branch_id={"type": "integer"}), fields(data=fields(uuid={})))},
        "/accounts/{id}/payments": {"get": {}, "post": operation(fields(amount={"type": "integer", "example": 5}), parameters=[KEY])},
        "/reset": {"post": {}},
    },
    "components": {
        "schemas": {
            "NewUser": {"allOf": [fields(name={"type": "string"}), fields(age={"type": ["null", "integer"], "exclusiveMinimum": 17})]},
            "User": {"allOf": [ref("NewUser"), ref("User"), fields(id={"type": "integer", "readOnly": True})]},
        },
        "securitySchemes": {"login": {"type": "oauth2", "flows": {"password": {"tokenUrl": "token"}}}},
    },
}
DATA = {"name": "body", "in": "body", "schema": {"$ref": "#/definitions/Object"}}
BUCKETS = {  # shaped like Kinto's
    "swagger": "2.0",
    "basePath": "/v1",
    "paths": {
        "/buckets": {"post": {"responses": {"200": {"schema": {"$ref": "#/definitions/Object"}}}}},
        "/buckets/{id}": {"get": {}},
        "/buckets/{bucket_id}/entries": {"post": {"parameters": [{"name": "size", "in": "formData", "type": "integer", "required": True}]}},
        "/buckets/{bucket_id}/entries/{id}": {"get": {}, "patch": {"parameters": [DATA]}},
    },
    "definitions": {"Object": {"properties": {"data": {"type": "object", "additionalProperties": {}}}}},
    "securityDefinitions": {"basic": {"type": "basic"}},
}


def draft(document):
    return draft_scenarios(Api("nginx:80", "/health", document, "/openapi.json"), "splitbrain run shop.toml --compose shop")


def load(text, tmp_path):
    (tmp_path / "shop.toml").write_text(text)
    return load_suite(tmp_path / "shop.toml")


def test_openapi_3_gives_a_scenario_for_each_resource(tmp_path):
    drafted = draft(BANK)
    suite = load(drafted.text, tmp_path)
    user, account = suite.scenarios
    assert (suite.service, suite.ready, drafted.scenarios) == ("nginx:80", "GET /health", ["user", "account"])
    assert user.do == {
        "first": 'PATCH /v2/users/{user.id}/ {"name": "{unique}a"}',
        "second": 'PATCH /v2/users/{user.id}/ {"name": "{unique}b"}',
    }
    assert list(account.given.items()) == [
        ("user", 'POST /v2/users/ {"name": "{unique}", "age": 18}'),
        ("account", 'POST /v2/accounts {"user_id": {user.id}, "branch_id": 10}'),
    ]
    assert account.do["second"] == 'POST /v2/accounts/{account.data.uuid}/payments {"amount": 5} | Idempotency-Key: {unique}b'
    assert not account.see and not account.rule and "# see.payments = 'GET /v2/accounts/{account.data.uuid}/payments'" in drafted.text
    assert "give valid values for branch_id in POST /v2/accounts" in drafted.todo
    assert drafted.text.endswith("# No scenario was drafted for:\n#   POST /v2/reset\n") and "bank.example.com" not in drafted.text


def test_swagger_2_gives_nested_resources_and_says_what_it_assumed(tmp_path):
    drafted = draft(BUCKETS)
    entry = load(drafted.text, tmp_path).scenarios[-1]
    assert entry.given == {"bucket": "POST /v1/buckets", "entry": "POST /v1/buckets/{bucket.data.id}/entries size=10"}
    assert entry.do["first"] == 'PATCH /v1/buckets/{bucket.data.id}/entries/{entry.id} {"data": {"note": "{unique}a"}}'
    assert "check that the answer to POST /v1/buckets has the field data.id; the document does not say" in drafted.todo


@pytest.mark.parametrize(
    ("document", "login"), [(BANK, "Bearer {session.access_token}"), (BUCKETS, "Basic {env.API_LOGIN}"), (None, "Bearer {env.API_TOKEN}")]
)
def test_commented_lines_load_when_uncommented(document, login, tmp_path, monkeypatch):
    for name in ("API_USER", "API_PASSWORD", "API_LOGIN", "API_TOKEN"):
        monkeypatch.setenv(name, "a secret of this test")
    text = re.sub(r"(?m)^# (\[|(?:given|do|see|rule|headers)\.)", r"\1", draft(document).text)
    suite = load(text, tmp_path)
    assert suite.headers == {"Authorization": login} and all(len(each.rule) == (3 if document else 1) for each in suite.scenarios)


@pytest.mark.parametrize(
    ("schema", "value"),
    [
        ({"type": "number", "minimum": 0, "maximum": 1, "exclusiveMinimum": True, "exclusiveMaximum": True}, 0.5),
        ({"type": "integer", "multipleOf": 5}, 5),
        ({"type": "string", "enum": ["EUR", "USD"]}, "EUR"),
        ({"type": "string", "default": "x"}, "x"),
        ({"type": "string", "maxLength": 3}, "aaa"),
        ({"type": "string", "minLength": 15}, "Uaxx"),
        ({"type": "string", "format": "email"}, "Ua@example.com"),
        ({"type": "array", "minItems": 2, "items": {"type": "boolean"}}, [True, True]),
        ({"anyOf": [{"type": "null"}, {"type": "integer"}]}, 1),
        ({"type": "string", "example": "x" * 1000}, "Ua"),
    ],
)
def test_values_fit_their_schema(schema, value, tmp_path):
    step = load(draft(wallets(fields(value=schema))).text, tmp_path).scenarios[0].do["first"]
    assert json.loads(fill_json(parse_step(step).body, lambda name: "U")) == {"value": value}


def test_names_are_fresh_in_each_trial_and_find_objects_that_have_no_id_in_their_path(tmp_path):
    text, name = {"type": "string"}, {"type": "string", "examples": ["my-name"], "pattern": "^[^/%&><]+$"}
    repo = fields(id={}, name=text, owner=fields(id={}, login=text))
    paths = {  # shaped like Gitea's
        "/orgs": {"post": operation({**fields(name=name), "example": {"name": "mine", "size": 3}}, fields(id={}, name=text))},
        "/orgs/{org}": {"patch": operation({"properties": {"name": name, "description": text}})},
        "/user/repos": {"post": operation(fields(name=name), repo)},
        "/repos/{owner}/{repo}/issues": {"post": operation(fields(title=text), fields(id={}, number={}))},
        "/repos/{owner}/{repo}/issues/{index}/search": {"post": {}},
        "/repos/{owner}/{repo}/issues/{index}/blocks": {"post": operation(fields(other=text))},
        "/repos/{owner}/{repo}/issues/{index}/comments": {"post": operation(fields(body=text))},
    }
    org, issue, _ = load(draft({"openapi": "3.0.3", "paths": paths}).text, tmp_path).scenarios
    assert org.given == {"org": 'POST /orgs {"name": "{unique}", "size": 3}'}
    assert org.do["first"] == 'PATCH /orgs/{org.name} {"description": "{unique}a"}'
    assert issue.given["repo"] == 'POST /user/repos {"name": "{unique}"}'
    assert issue.do["first"] == 'POST /repos/{repo.owner.login}/{repo.name}/issues/{issue.number}/comments {"body": "{unique}a"}'


def test_a_doubtful_scenario_is_a_comment_if_enough_others_are_not(tmp_path):
    paths = {}
    for noun, field in zip("abcdef", ["branch", *["title"] * 5], strict=True):
        paths[f"/{noun}"] = {"post": operation(fields(**{field: {"type": "string"}}), fields(id={}))}
        paths[f"/{noun}/{{id}}"] = {"delete": {}}
    text = draft({"openapi": "3.0.3", "paths": paths}).text
    assert [each.name for each in load(text, tmp_path).scenarios] == list("bcdef") and "\n# [a]\n# given.a = " in text


def test_text_of_the_document_stays_text(tmp_path):
    odd = "it's {env.HOME}\n[x] | Host: y \x1b\x7f\ud800"
    document = wallets(fields(**{odd: {"example": odd}}))
    document["paths"]["/wallets/{id}/deposits"]["post"]["parameters"] = [
        {"name": name, "in": place, "required": True, "schema": {"example": odd}} for name in (odd, "n") for place in ("query", "header")
    ]
    document["paths"]["/wallets/{id}/it's\n[x] \x1b"] = {"get": {}, "put": {}}
    document["components"] = {"securitySchemes": {"a": {"type": "apiKey", "name": odd}, "b": {"flow": "password", "tokenUrl": odd}}}
    text = draft(document).text
    (scenario,) = load(text, tmp_path).scenarios
    step = parse_step(scenario.do["first"])
    assert json.loads(step.body) == {odd: odd} and list(step.headers) == ["N"] and step.service is None
    assert set(list_placeholders(scenario.do["first"])) == {"wallet.id"} and "{env.HOME}" not in text
    assert all(line.isprintable() for line in text.split("\n"))


@pytest.mark.costly
def test_recursion_and_size_are_bounded(tmp_path):
    document = wallets(ref("Tree"))
    document["components"] = {"schemas": {"Tree": fields(**{f"child{i}": ref("Tree") for i in range(50)})}}
    for number in range(3000):
        document["paths"] |= {f"/things{number}": {"post": {}}, f"/things{number}/{{id}}": {"get": {}, "put": {}}}
    text = draft(document).text
    assert len(load(text, tmp_path).scenarios) == 20 and len(text) < 50_000 and "give valid values for child0" in text
    assert Document({}).resolve({"$ref": "other.json#/components/schemas/Tree"}) == {}


def list_places(value):
    for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from list_places(value[key])


@pytest.mark.costly
@pytest.mark.parametrize("original", [BANK, BUCKETS])
def test_a_damaged_document_gives_a_draft_that_loads_or_a_skeleton(original, tmp_path, sample):
    rng, loaded = random.Random(1), 0
    for _ in range(sample(300, quick=60)):
        document = copy.deepcopy(original)
        for holder, key in rng.sample(list(list_places(document)), 3):
            holder[key] = rng.choice([None, True, -1, float("nan"), 10**400, "", "{a}/'", [], [[]], [{}], {}, {"$ref": "#"}, ref("User")])
            if isinstance(key, str) and rng.random() < 0.3:
                holder[rng.choice(["", "/", "/{", f"{key}/{{a}}{{b}}", f"{key}}}", "/{a}", key + "{"])] = holder[key]
        drafted = draft(document)
        assert "service" in tomllib.loads(drafted.text)
        if drafted.scenarios:
            assert [each.name for each in load(drafted.text, tmp_path).scenarios] == drafted.scenarios
            loaded += 1
    assert loaded > sample(100, quick=15)
