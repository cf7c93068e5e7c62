"""The shape of an answer: equal for equal trials, different for different endings, and without data."""

import pytest

from splitbrain.harness.apps.scenarios.shapes import describe_shape


@pytest.mark.parametrize(
    ("location", "shape"),
    [
        ("/checkout/thank-you/", "/checkout/thank-you/"),
        ("http://web-2:3000/issues/17#note-4", "/issues/*"),
        ("https://shop.test", "/"),
        ("/catalogue/sb0a1b2c0042_12/", "/catalogue/*/"),
        ("/accounts/login/?next=/orders/7/&a=1", "/accounts/login/?a=*&next=*"),
        ("/reset/MQ/aBcDeFgHiJ/", "/reset/*/*/"),
        ("/u/bob%40example.com/ann", "/u/*/*"),
        ("/#/orders/5?t=1", "/#/orders/*"),
        ("http://[bad/x", "/x"),
    ],
)
def test_a_location_keeps_only_its_words(location, shape):
    assert describe_shape(302, location, "<html>", {"ann"}) == f"302 {shape}"


@pytest.mark.parametrize(
    ("value", "shape"),
    [
        ({"status": "done", "id": 7, "paid": True, "note": None, "email": "a@b.c"}, "{email, id, paid=true, status=done}"),
        ({"status": "failed", "errors": [], "code": "OUT_OF_STOCK"}, "{code=OUT_OF_STOCK, status=failed}"),
        ({"code": "QWERTY", "state": "x8Fk2", "result": 17, "error": "no user a@b.c"}, "{code, error, result, state}"),
        ({"code": 409, "sb0a1b2c0042": 1, "17": 2, "a@b.c": 3}, "{*, code=409}"),
        ({"data": {"buy": {"ok": False, "order": None, "userErrors": [{}]}}}, "{data.buy.ok=false, data.buy.userErrors}"),
        ({"data": {"buy": None}, "errors": [{"message": "no"}]}, "{errors}"),
        (False, "false"),
    ],
)
def test_json_keeps_only_its_keys_and_statuses(value, shape):
    assert (describe_shape(200, "", value), describe_shape(0, "", value)) == (f"200 {shape}", shape)
