"""Keys and tokens that nobody has registered are masked by their form, and nothing else is."""

import json
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from splitbrain.harness.core.secrets.masking import (
    has_secret,
    mask,
    mask_distinctive,
    mask_json,
    mask_output,
    mask_value,
    register_secrets,
)

KEY = "Zt4Hn8Qw2Lx6Fig51Ce"


def make_up(length):
    return (KEY * 5)[:length]


# They are put together here, so that no scanner takes this file for a leak.
TOKENS = [
    f"eyJ{make_up(17)}.eyJ{make_up(30)}.{make_up(43)}",
    "AKIA" + "MADEUP234567" + "ABCD",
    f"AIzaSy{make_up(33)}",
    f"ya29.{make_up(60)}",
    f"ghp_{make_up(36)}",
    f"github_pat_{make_up(22)}_{make_up(59)}",
    f"glpat-{make_up(20)}",
    f"xoxb-1234567890-1234567890-{make_up(24)}",
    f"sk_live_{make_up(24)}",
    f"sk-{make_up(48)}",
    f"sk-ant-api03-{make_up(90)}",
    f"hf_{make_up(34)}",
    f"SG.{make_up(22)}.{make_up(43)}",
    f"npm_{make_up(36)}",
    f"hvs.{make_up(24)}",
    f"123456789:AA{make_up(33)}",
]
PLACES = [
    "Max retries exceeded with url: /geocode?q=1&key={} (Caused by NewConnectionError)",
    'Get "https://maps.example/v1?key={}": dial tcp: lookup failed',
    "GET /v1/me?access_token={}&page=2 HTTP/1.1",
    "request to /send?apiKey={}, reason: getaddrinfo",
    "<a href='/x?a=1&amp;subscription-key={}'>",
    r'{{"url":"/x?a=1\u0026client_secret={}"}}',
    "https://s3.example/b/o?X-Amz-Expires=60&X-Amz-Signature={}",
    "(https://blob.example/c?sv=2024&sig={}).",
    "https://{}0a@errors.example/7",
]


@pytest.mark.promise(name="masked")
@pytest.mark.parametrize("masker", [mask, mask_output, mask_distinctive])
@pytest.mark.parametrize("place", PLACES)
def test_a_key_in_a_url_is_masked(place, masker):
    assert masker(place.format(KEY)) == place.format("***").replace("***0a", "***")


@pytest.mark.promise(name="masked")
@pytest.mark.parametrize("token", TOKENS)
@pytest.mark.parametrize("place", ["rejected {} again", r"header\n{}", "next%3D{}", "/bot{}/getMe", "{}"])
def test_a_well_known_token_is_masked(token, place):
    assert mask(place.format(token)) == place.format("***")
    assert has_secret(f"login {token}")  # or a fix would repeat the command, and lose the token when its file is masked


def test_the_path_of_a_webhook_is_masked():
    assert mask_output(f"POST https://hooks.slack.com/services/T01AB/B01CD/{make_up(24)} failed").split()[1].endswith("/services/***")


@pytest.mark.parametrize(
    "line",
    [
        "GET /v2/keys?key=58bd2a-k3&wait=true",
        "GET /kv?key=user:42:profile&sort_key=created_at&code=404&key=shippingAddress&key=1736500000000",
        "GET /orders?id=3f2b8c1e9a7d4f60b5e2&token_type=bearer&max_tokens=100&token=$TOKEN&api_key={env.SHOP_KEY}",
        "Failover auth granted to 07c37dfeb235213a872192d90877d0cd55635b91 for epoch 3",
        "postgres://a_rather_long_user_name_of_ours@db/shop",
        f"task-{make_up(40)} disk_test_{make_up(24)} sealed:hf_{make_up(40)}",
        "invalid token in request? key=value & more",
    ],
)
def test_ordinary_lines_stay(line):
    assert mask_output(line) == line


def test_values_that_checkers_compare_stay_apart():
    register_secrets(["Other7Hq2Lx9"])
    values = [f"/x?key={KEY}1", f"/x?key={KEY}2", *TOKENS]
    assert mask_value(values) == values


@given(st.lists(st.sampled_from([*TOKENS[:5], KEY, "?key=", "&token=", "://", "@", '"', "\\", "\n", " ", "ö", "'", ")"])).map("".join))
def test_json_stays_well_formed(text):
    encoded = json.dumps({"says": text, "count": 3})
    for masker in (mask_json, mask_distinctive):
        assert json.loads(masker(encoded))["count"] == 3


@pytest.mark.parametrize("piece", ["eyJa", "eyJaaaaaaaaaaa-", "?a=", "&key=.", "://a", "1", "?key=Aaa", "%3DeyJ"])
def test_a_long_line_takes_linear_time(piece):
    begun = time.process_time()
    mask_output(piece * 100_000)
    assert time.process_time() - begun < 5


@pytest.mark.parametrize(
    "escape", [lambda text: repr(text.encode()), ascii, lambda text: json.dumps(repr(text.encode())), lambda _: r"made\303\266Up5Mc2"]
)
def test_a_password_is_masked_where_it_is_printed_as_bytes(escape):
    register_secrets(["madeöUp5Mc2"])
    assert mask_output(escape("madeöUp5Mc2")).strip("b'\"") == "***"
