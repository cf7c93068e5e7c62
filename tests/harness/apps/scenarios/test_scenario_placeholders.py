"""What a placeholder stands for in each kind of answer, what is said if the answer lacks it, and how it fills a body."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.scenarios.scenario import Suite
from splitbrain.harness.apps.scenarios.steps import Session
from splitbrain.harness.steps.answers import Answer
from splitbrain.harness.steps.bodies import build_body
from splitbrain.harness.steps.templates import StepError, parse_step

BY_HAND = "send that request by hand"


def open_session(answer):
    session = Session(Suite([]), SimpleNamespace(locate=None), {}, {}, hosts=None)
    session.keep("made", answer)
    return session


def make_page(location="", **fields):
    headers = {"Location": location} if location else {}
    return Answer("ok", "302" if location else "200", "<p>done</p>", 302 if location else 200, is_data=False, headers=headers, **fields)


def make_json(value, **fields):
    return Answer("ok", "201", value, 201, **fields)


def make_rows(*ids):
    return Answer("ok", "ok", [{"id": number} for number in ids], method="SQL")


@pytest.mark.parametrize(
    ("answer", "placeholder", "value"),
    [
        (make_page(cookies={"app.sid": "k1", "theme": "dark"}), "cookie.made.app.sid", "k1"),
        (make_page(cookies={"app.sid": "k1", "theme": "dark"}), "cookie.made", "app.sid=k1; theme=dark"),
        (make_page("/orders/7?code=x1"), "header.made.location", "/orders/7?code=x1"),
        (make_page("/orders/7?code=x1"), "made.location.code", "x1"),
        (make_page("/orders/7"), "made.id", 7),
        (make_json({"id": 3}, headers={"Location": "/orders/7"}), "made.id", 3),
        (make_json({}, headers={"Location": "/orders/7"}), "made.id", 7),
        (make_rows(4), "made.id", 4),
        (make_rows(4, 5), "made.1.id", 5),
        (Answer("ok", "returned", SimpleNamespace(order={"id": 6})), "made.order.id", 6),
    ],
)
def test_a_placeholder_is_found(answer, placeholder, value):
    assert open_session(answer).look_up(placeholder) == value


@pytest.mark.parametrize(
    ("answer", "placeholder", "problem", "hint"),
    [
        (make_rows(), "made.id", "needs made.id, but made returned 0 rows", "run the query by hand"),
        (make_rows(4, 5), "made.id", "needs made.id, but made returned 2 rows", "as in {made.0.id}"),
        (make_page("/orders/"), "made.id", "needs made.id, but made got 302 to /orders/, which has none", "find the id with a query"),
        (make_page(), "made.id", "needs made.id, but made got 200 with a page, which has none", BY_HAND),
        (make_page("/orders/7"), "made.id.number", "needs made.id, but made got 302 to /orders/7, which has none", BY_HAND),
        (make_page(), "made.form", "needs made.form, but made got 200 with a page, which has none", BY_HAND),
        (make_json({}), "made.csrf", "needs made.csrf, but made got 201, which has none", "a page with a form"),
    ],
)
def test_a_missing_value_is_explained(answer, placeholder, problem, hint):
    with pytest.raises(StepError) as raised:
        open_session(answer).look_up(placeholder)
    assert str(raised.value) == problem
    assert hint in raised.value.hint


def test_json_without_an_id_is_explained_by_its_own_fields():
    with pytest.raises(StepError) as raised:
        open_session(make_json({"number": 3})).look_up("made.id")
    assert "number" in f"{raised.value} {raised.value.hint}"


def test_the_ids_in_paths_and_answers_mark_a_trial():
    session = open_session(make_json({"slug": "red-hat", "title": "Hat", "shop": {"id": 12}}))
    values = session.list_values(["GET /items/{made.slug}", "SQL db: SELECT {made.title}", print])
    assert values[3:] == ["red-hat", "12"]  # after the three unique values


@pytest.mark.parametrize(
    ("body", "content"),
    [
        ("note={made.note}", b"note=a%26%22b"),
        ('{"note": "{made.note}"}', b'{"note": "a&\\"b"}'),
        ("<note>{made.note}</note> | Content-Type: text/xml", b'<note>a&"b</note>'),
        ("note={made.note} | Content-Type: multipart/form-data", b'name="note"\r\n\r\na&"b\r\n'),
    ],
)
def test_a_value_is_escaped_as_the_format_of_its_body_requires(body, content):
    look_up = open_session(make_json({"note": 'a&"b'})).look_up
    assert content in build_body(parse_step(f"POST /notes {body}"), "/notes", look_up, look_up, Path()).content
