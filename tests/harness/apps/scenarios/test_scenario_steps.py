"""The steps of a scenario against an HTTP server on loopback: logins, and each way in which an application can answer badly."""

import json
import threading
from http.server import BaseHTTPRequestHandler

import pytest

from splitbrain.harness.apps.scenarios import observer as observer_module
from splitbrain.harness.apps.scenarios.observer import Observer, OpenTrial
from splitbrain.harness.apps.scenarios.scenario import Scenario, Suite
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.secrets.masking import clear_secrets, mask
from splitbrain.harness.store.trials import TrialRecord
from tests.harness.loopback_application import Server


class Shop(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.server.seen.append((self.path, dict(self.headers), body))
        if self.path == "/login":
            self.server.token = f"token-{len(self.server.seen)}-Xq9"
        status, kind, answer = {
            "/login": (200, "application/json", json.dumps({"token": self.server.token})),
            "/private": (200 if self.headers["Authorization"] == f"Bearer {self.server.token}" else 401, "application/json", "{}"),
            "/html": (200, "text/html", "<html>Welcome</html>"),
            "/huge": (200, "application/json", "1" * 11_000_000),
            "/gone": (404, "text/html", "no"),
            "/wrong": (422, "application/json", '{"detail": "price is required"}'),
            "/broken": (500, "text/plain", ""),
        }.get(self.path, (201, "application/json", '{"id": 7}'))
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Set-Cookie", f"session={len(self.server.seen)}; HttpOnly")
        self.end_headers()
        self.wfile.write(answer.encode())

    do_POST = do_GET

    def log_message(self, *arguments):
        pass


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr(observer_module, "READY_TIMEOUT_S", 0.01)
    with Server(("127.0.0.1", 0), Shop) as server:
        server.seen, server.token = [], ""
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()
    clear_secrets()


async def start_trial(server, top=None, **steps):
    scenario = Scenario("buy", **{"do": {"x": "POST /x"}, **steps})
    observer = Observer(Suite([scenario], "api:8000", source="shop.toml", **top or {}), server)
    await observer.wait_until_ready()
    await observer.log_in()
    trial = OpenTrial(scenario, await observer.prepare(scenario), TrialRecord(1, "buy", "buy", ["x"]), [])
    trial.session.trial.values |= {"did": {}, "answer": {}}
    await observer.send(trial, "x")
    return observer, trial


@pytest.mark.parametrize(
    ("steps", "message", "hint"),
    [
        ({"top": {"ready": "GET down:80/health"}}, "ready got no answer (Connection refused) from down", "down listens on 8000"),
        ({"given": {"p": "POST /wrong"}}, "buy.given.p got 422 Unprocessable", "correct the request"),
        ({"given": {"p": "POST /broken"}}, "buy.given.p got 500 Internal Server Error", "docker compose logs api"),
        ({"given": {"p": "POST /p"}, "do": {"x": "POST /{p.uuid}"}}, "buy.do.x needs p.uuid, but p has no such field", "its fields: id"),
        (
            {"given": {"p": "POST /html"}, "do": {"x": "POST /{p.id}"}},
            "buy.do.x needs p.id, but p got 200 OK with a page, which has none",
            "by hand",
        ),
        ({"given": {"p": "POST /huge"}}, "buy.given.p got an answer of more than 10 MB", "by its id"),
        (
            {"given": {"p": "POST /private"}},
            "buy.given.p got 401 Unauthorized: the login is missing or has expired",
            "at the top of the file",
        ),
        ({"top": {"given": {"s": "POST /login"}}, "do": {"x": "POST /private"}}, "buy.do.x got 401 Unauthorized", "`headers`"),
    ],
)
async def test_a_bad_answer_names_the_file_and_the_key(server, steps, message, hint):
    with pytest.raises(SplitbrainError) as caught:
        await start_trial(server, **steps)
    assert caught.value.seen.startswith(f"shop.toml: {message}") and hint in caught.value.way_out


async def test_a_page_is_no_data_but_not_found_is_an_answer(server):
    observer, trial = await start_trial(server, see={"a": "GET /html"}, rule={"few": "len(a) <= 99"})
    assert (await observer.observe(trial)).undecided == {"buy.see.a": "got an answer that is not JSON: <html>Welcome</html>"}
    observer, trial = await start_trial(server, see={"a": "GET /gone"}, rule={"it exists": "a != null"})
    assert (await observer.observe(trial)).broken == {"it exists": "a = null"}


async def test_an_expired_login_is_renewed_and_shown_to_no_other_service(server, monkeypatch):
    monkeypatch.setenv("SHOP_KEY", 'k"y')
    top = {"given": {"session": 'POST /login {"key": "{env.SHOP_KEY}"}'}, "headers": {"Authorization": "Bearer {session.token}"}}
    observer, trial = await start_trial(server, top, do={"x": "POST /private"}, see={"a": "GET /private", "b": "GET other:1/b"})
    server.token = "expired"
    assert (await observer.observe(trial)).seen == {"a": {}, "b": {"id": 7}}
    assert [path for path, _, _ in server.seen] == ["/login", "/private", "/private", "/login", "/private", "/b"]
    (_, login, body), (_, renewed, _), (_, other, _) = server.seen[0], *server.seen[-2:]
    assert json.loads(body) == {"key": 'k"y'} and renewed["Cookie"] == "session=4"
    assert not {"Authorization", "Cookie"} & {*login, *other} and server.token not in mask(f"it was {server.token}")


async def test_each_trial_has_its_own_unique_values_and_each_user_a_cookie(server):
    steps = {"given": {"ann": "POST /a", "bob": "POST /b"}, "do": {"x": "POST /x name={unique}&n={unique.number} | Cookie: {cookie.ann}"}}
    trials = [(await start_trial(server, **steps))[1] for _ in range(2)]
    (_, headers, first), (_, _, second) = (each for each in server.seen if each[0] == "/x")
    assert headers["Cookie"] == "session=1" and headers["Content-Type"] == "application/x-www-form-urlencoded"
    assert first.startswith(f"name={trials[0].session.trial.unique}&n=") and not set(first.split("&")) & set(second.split("&"))
