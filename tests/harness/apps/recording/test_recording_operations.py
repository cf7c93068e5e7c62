"""Requests that share one path are named by their operation, and an error in an answer with status 200 is no success."""

import json
from urllib.parse import quote

import pytest

from splitbrain.harness.apps.recording.operations import read_operation
from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.recording.sending import build_answer

PAY = {"query": "mutation { pay }"}
CALL = {"jsonrpc": "2.0", "method": "pay", "id": 1}
PERSISTED = {"persistedQuery": {"version": 1, "sha256Hash": "4ef8d269e7944ef2" * 4}}
PART = '--b\r\nContent-Disposition: form-data; name="operations"\r\n\r\n{"query": "mutation($f: Upload!) { attach(file: $f) }"}\r\n--b--'


def build_request(body, content_type="application/json", target="/api", **headers):
    text = body if isinstance(body, str) else json.dumps(body)
    listed = [(name.encode(), value.encode()) for name, value in {"content-type": content_type, **headers}.items()]
    return RecordedRequest(1, "api", 80, "POST", target, "POST /api", b"POST /api HTTP/1.1\r\n\r\n" + text.encode(), listed)


@pytest.mark.parametrize(
    ("document", "chosen", "name", "is_query"),
    [
        ("mutation Buy($id: ID!) { order: createOrder(id: $id) { id } }", None, "createOrder", False),
        ("{ wallet { balance } }", None, "wallet", True),
        ("fragment F on Order { total } mutation { cancelOrder { ...F } }", None, "cancelOrder", False),
        ("query A { cart { id } } mutation B { checkout }", "B", "checkout", False),
        ("query A { cart { id } } mutation B { checkout }", "A", "cart", True),
        ('# a {comment}\nmutation M($in: In = {text: "}"}) @live { __typename send(in: $in) }', None, "send", False),
        ("mutation { ...A } fragment A on Mutation { ...A ... on Mutation { refund } }", None, "refund", False),
        ("mutation { note(text: " + json.dumps("long " * 2000) + ") }", None, "note", False),
        ("red shoes {size 9}", None, "", False),
        ("}{ ((", None, "", False),
    ],
)
def test_graphql_is_named_by_its_first_field(document, chosen, name, is_query):
    operation = read_operation(build_request({"query": document, "operationName": chosen}))
    assert (operation.name, operation.is_query) == (name, is_query)


@pytest.mark.parametrize(
    ("request_", "name"),
    [
        (build_request([{"query": "{ me }"}, PAY]), "pay"),
        (build_request({"operationName": "PayV2", "variables": {}, "extensions": {"persistedQuery": {"version": 1}}}), "PayV2"),
        (build_request({"extensions": PERSISTED}), "persisted 4ef8d269"),
        (build_request("", target="/api?extensions=" + quote(json.dumps(PERSISTED))), "persisted 4ef8d269"),
        (build_request({"documentId": "sha256:" + "7dba4bd7" * 8, "variables": {}}), "persisted 7dba4bd7"),
        (build_request({"doc_id": "9f86d081" * 4, "variables": {}}), "persisted 9f86d081"),
        (build_request({"documentId": "9f86d081" * 4, "title": "a user's document"}), ""),
        (build_request("<Envelope/>", 'application/soap+xml; action="http://shop.test/Cancel"; charset=utf-8'), "Cancel"),
        (build_request("mutation { pay }", "application/graphql"), "pay"),
        (build_request(PART, "multipart/form-data; boundary=b"), "attach"),
        (build_request("", target="/api?query=" + quote("{ me { id } }")), "me"),
        (build_request("1f\r\n" + json.dumps(PAY) + "\r\n0\r\n\r\n"), "pay"),
        (build_request({"params": {"method": "card"}, "jsonrpc": "2.0", "method": "v2.orders.create"}), "v2.orders.create"),
        (build_request([CALL, {**CALL, "method": "ship"}]), "pay"),
        (build_request({"method": "sendtoaddress", "params": [], "id": 1}), "sendtoaddress"),
        (build_request('<?xml version="1.0"?><methodCall>\n<methodName>wp.newPost</methodName>', "text/xml"), "wp.newPost"),
        (build_request("<Envelope/>", "text/xml", soapaction='"http://shop.test/orders/Cancel"'), "Cancel"),
        (build_request("action=add-tag&name=x", "application/x-www-form-urlencoded"), "add-tag"),
        (build_request({"method": "card", "amount": 5}), ""),
        (build_request({"action": "ann@example.test"}), ""),
        (build_request("[" * 100_000), ""),
    ],
)
def test_other_ways_to_name_an_operation(request_, name):
    assert read_operation(request_).name == name


@pytest.mark.parametrize(
    ("call", "answer", "outcome"),
    [
        (PAY, {"data": {"pay": True}}, "ok"),
        (PAY, {"data": {"pay": None}, "errors": [{"message": "connection lost"}]}, "unsure"),
        (PAY, {"data": {"pay": None}, "errors": [{"extensions": {"code": "FORBIDDEN"}, "path": ["pay"]}]}, "refused"),
        (PAY, {"data": {"pay": None}, "errors": [{"extensions": {"code": "FORBIDDEN"}, "path": ["pay", "owner"]}]}, "unsure"),
        (PAY, {"data": {"pay": True, "ship": None}, "errors": [{"extensions": {"code": "FORBIDDEN"}}]}, "unsure"),
        (PAY, {"errors": ["odd", {"extensions": {"code": []}}]}, "unsure"),
        ({"extensions": PERSISTED}, {"errors": [{"message": "connection lost"}]}, "unsure"),
        (CALL, {"result": 1, "error": None}, "ok"),
        (CALL, {"error": {"code": -32602}}, "refused"),
        (CALL, {"error": {"code": -32603}}, "unsure"),
        ([CALL, CALL], [{"result": 1}, {"error": {"code": -32602}}], "unsure"),
        ({"name": "a report"}, {"errors": [{"line": 3}]}, "ok"),
    ],
)
def test_the_body_says_how_a_call_ended(call, answer, outcome):
    assert build_answer(build_request(call), 200, [], json.dumps(answer).encode()).outcome == outcome


@pytest.mark.parametrize(("second", "is_query"), [({"query": "{ cart }"}, True), ({"id": "17", "variables": {}}, False)])
def test_a_batch_only_reads_if_all_its_calls_are_known_to(second, is_query):
    assert read_operation(build_request([{"query": "{ me }"}, second])).is_query is is_query
