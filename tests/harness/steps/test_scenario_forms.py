"""Steps against a site on loopback that behaves like Django or Rails: forms, redirects, CSRF tokens, sessions and a host allow-list."""

import email.parser
import threading
from http.server import BaseHTTPRequestHandler
from types import SimpleNamespace
from urllib.parse import parse_qsl

import pytest

from splitbrain.harness.apps.scenarios import observer as observer_module
from splitbrain.harness.apps.scenarios.file import load_suite
from splitbrain.harness.apps.scenarios.observer import Observer, OpenTrial, count_outcomes
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.secrets.masking import clear_secrets
from splitbrain.harness.steps.answers import Answer
from splitbrain.harness.steps.pages import Page
from splitbrain.harness.store.trials import TrialRecord
from tests.harness.loopback_application import Server

FORMS = """<form action="/search"><input name="title"></form>
<form method="post"><input type="hidden" name="csrfmiddlewaretoken" value="{token}"><input name="other"></form>
<form method="post"><input type="hidden" name="csrfmiddlewaretoken" value="{token}"><input name="title" value="old">
<input type="hidden" name="item[version]" value="a&amp;3"><input name="user"></form><p class="error d-none">You are offline</p>"""
LOGIN = """given.page = "as {0}: GET /login/"
given.{0} = "as {0}: POST /login/ {{page.form}}&user={0}"
"""


class Site(BaseHTTPRequestHandler):
    def do_GET(self):
        site, body = self.server, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        fields, user = dict(parse_qsl(body.decode("latin-1"))), self.headers.get("Cookie", "").partition("session=")[2]
        site.seen.append(SimpleNamespace(method=self.command, path=self.path, headers=self.headers, body=body, user=user))
        user = user if user in site.users else ""
        page = FORMS.format(token=f"t{user}")
        if site.host and self.headers["Host"] != site.host:
            self.answer(site.rejection, "Bad Request")
        elif self.command == "OPTIONS":
            self.answer(200)
        elif self.path.startswith("/status/"):
            self.answer(site.statuses.pop(0) if site.statuses else int(self.path[8:]))
        elif self.path == "/login/" and "html" not in self.headers["Accept"]:
            self.answer(406)
        elif not user and self.path != "/login/":
            self.answer(site.redirect, Location="/login/")
        elif self.command == "GET":
            self.answer(200, page)
        elif f"t{user}".encode() not in body and self.path != "/login/":
            self.answer(403, "<p>CSRF verification failed")
        elif self.path == "/login/":
            site.users.add(name := fields.get("user", ""))
            self.answer(302, Location="/", **{"Set-Cookie": f"session={name}"}, **{"X-CSRF-Token": f"t{name}"})
        elif fields.get("title") == "bad":
            self.answer(200, f'{page}<ul class="errorlist"><li>Too <b>short</b></li></ul><p>Footer</p>')
        else:
            self.answer(site.redirect, Location="http://elsewhere.test/products/17/?saved=1")

    do_POST = do_OPTIONS = do_GET

    def answer(self, status, text="", **headers):
        self.send_response(status)
        for name, value in {"Content-Type": "text/html", **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *arguments):
        pass


@pytest.fixture
def site(monkeypatch, tmp_path):
    monkeypatch.setattr(observer_module, "RETRY_S", 0.001)
    monkeypatch.setattr(observer_module, "REFUSED_READY_S", 0)
    with Server(("127.0.0.1", 0), Site) as site:
        site.seen, site.users, site.statuses, site.containers, site.file = [], set(), [], {}, tmp_path / "shop.toml"
        site.host, site.rejection, site.redirect = "", 400, 302
        threading.Thread(target=site.serve_forever, args=(0.01,), daemon=True).start()
        yield site
        site.shutdown()
    clear_secrets()


async def run(site, steps, top=""):
    """Load a scenario, run one trial of it, and return the observer and the trial."""
    site.file.write_text(f'service = "web:8000"\n{top}\n[buy]\n{steps}')
    suite = load_suite(site.file)
    observer = Observer(suite, site)
    await observer.wait_until_ready()
    await observer.log_in()
    return observer, await run_again(observer, suite.scenarios[0])


async def run_again(observer, scenario):
    trial = OpenTrial(scenario, await observer.prepare(scenario), TrialRecord(1, "buy", "buy", list(scenario.do)), [])
    trial.session.trial.values["answer"] = {}
    for name in scenario.do:
        await observer.send(trial, name)
    return trial


async def test_two_users_buy_a_product_whose_id_is_in_a_redirect(site):
    steps = """given.new = "as admin: GET /products/new"
        given.product = "as admin: POST /products/new {new.form}&title={unique}"
        given.shown = "as admin: GET {product.location}"
        given.edit = "as admin: GET {header.product.Location}/edit?v={new.input.item[version]}"
        given.ann_page = "as ann: GET /login/"
        given.ann = "as ann: POST /login/ {ann_page.form}&user=ann"
        do.ann = "as ann: POST /basket/{product.id}/ token={ann.csrf}"
        do.admin = "as admin: POST /basket/{product.id}/ token={product.csrf}"
    """
    _, trial = await run(site, steps, LOGIN.format("admin"))
    create, shown, edit, ann_page, _, ann, admin = site.seen[3:]
    assert create.body.decode() == f"csrfmiddlewaretoken=tadmin&item%5Bversion%5D=a%263&user=&title={trial.session.trial.unique}"
    assert (shown.path, edit.path) == ("/products/17/?saved=1", "/products/17/edit?v=a%263")
    assert ann_page.user == "" and ann_page.headers["Accept"].startswith("text/html")
    assert [(each.path, each.user, each.body) for each in (ann, admin)] == [
        ("/basket/17/", "ann", b"token=tann"),
        ("/basket/17/", "admin", b"token=tadmin"),
    ]
    assert "17" in trial.session.list_values(["GET {product.location}"])


async def test_a_redirect_is_ok_once_its_shape_is_known_as_a_success(site):
    observer, trial = await run(site, LOGIN.format("ann") + 'do.x = "as ann: POST /x t={ann.csrf}"')
    [request], values = trial.record.requests, trial.session.trial.values
    assert (request.outcome, request.shape, values["ok"], values["unsure"]) == ("unsure", "302 /products/*/?saved=*", 0, 1)
    observer.successes["buy", "x"] = {request.shape}
    assert (await run_again(observer, trial.scenario)).session.trial.values["did"] == {"x": True}
    request.outcome = "ok"
    count_outcomes(trial)
    assert (values["ok"], values["unsure"], values["did"]) == (1, 0, {"x": True})


async def test_a_lost_session_is_no_success_and_is_renewed(site):
    site.redirect = 303
    observer, trial = await run(site, 'do.x = "as ann: POST /x t={ann.csrf}"', LOGIN.format("ann"))
    observer.successes["buy", "x"] = {trial.record.requests[0].shape}
    site.users.clear()
    assert [(await run_again(observer, trial.scenario)).record.requests[0].outcome for _ in range(2)] == ["unsure", "ok"]


async def test_given_steps_begin_anew_after_the_shared_login_has_expired(site):
    observer, trial = await run(site, 'given.p = "as ann: POST /p t={ann.csrf}"\ndo.x = "GET /status/200"', LOGIN.format("ann"))
    site.users.clear()
    site.seen.clear()
    done = []

    async def note(session, name):
        done.append((name, session.look_up("p.id")))

    await observer.prepare(trial.scenario, note)
    assert [each.path for each in site.seen] == ["/p", "/login/", "/login/", "/p"] and done == [("p", 17)]


async def test_a_query_in_given_supplies_an_id(site):
    site.query = lambda template, lookup: [{"id": 5}]
    _, trial = await run(site, 'given.row = "SQL db: SELECT 5 AS id"\ndo.x = "POST /{row.id}/{row.0.id}"')
    assert site.seen[-1].path == "/5/5" and "5" in trial.session.list_values([])
    site.query = lambda template, lookup: []
    with pytest.raises(UsageError, match=r"buy\.do\.x needs row\.id, but row returned 0 rows"):
        await run(site, 'given.row = "SQL db: SELECT 5 AS id"\ndo.x = "POST /{row.id}"')


async def test_a_multipart_body_has_files_only_where_the_scenario_names_them(site, monkeypatch):
    monkeypatch.setenv("SB_TITLE", "@shop.toml")
    (site.file.parent / "scan.png").write_bytes(b"\x89\r\n\x00")
    body = "{page.form}&title={env.SB_TITLE}&scan=@scan.png&note=@a.txt:1+1 %26 {page.csrf} | Content-Type: multipart/form-data"
    await run(site, LOGIN.format("ann") + f'do.x = "as ann: POST /login/ {body}"')
    sent = site.seen[-1]
    message = email.parser.BytesParser().parsebytes(f"Content-Type: {sent.headers['Content-Type']}\r\n\r\n".encode() + sent.body)
    assert [(each.get_filename(), each.get_payload(decode=True)) for each in message.get_payload()[-3:]] == [
        (None, b"@shop.toml"),
        ("scan.png", b"\x89\r\n\x00"),
        ("a.txt", b"1+1 & t"),
    ]


@pytest.mark.parametrize(
    ("step", "message", "hint"),
    [
        ('given.p = "POST /products/ a=1"', "given.p got 302 Found to /login/, a login page", "log in with an earlier"),
        ('given.p = "as bob: GET /products/"', "given.p got 302 Found to /login/, a login page", "the same user"),
        ('given.p = "as ann: POST /products/ a=1"', "given.p got 403 Forbidden", "{STEP.form}"),
        (
            'given.n = "as ann: GET /new"\ngiven.p = "as ann: POST /new {n.form}&title=bad"',
            'given.p got its form back, which says "Too short"',
            "fields",
        ),
        ('given.p = "as ann: POST /x {page.form}&a=1"', "given.p needs page.form, but that page has no form that is sent to /x", "/search"),
        ('given.p = "POST /x a={page.form}"', "given.p uses {page.form} as a value", "begin the body"),
        ('given.p = "POST /x/{ann.id}"', "given.p needs ann.id, but ann got 302 Found to /, which has none", "SQL"),
        ('given.p = "POST /x a={page.input.titel}"', "given.p needs page.input.titel", "title"),
        ('given.p = "GET {page.csrf}"', 'given.p begins its path with page.csrf, which is "t" and not a URL', "with /"),
        ('do.y = "as anne: POST /x"', "do.y is sent as anne, but no `given` step is", "the closest name is ann"),
        ('do.y = "POST /x f=@no.txt | Content-Type: multipart/form-data"', "do.y uploads", "@NAME:TEXT"),
    ],
)
async def test_a_step_that_cannot_work_says_why(site, step, message, hint):
    with pytest.raises(SplitbrainError) as caught:
        await run(site, f'{LOGIN.format("ann")}{step}\ndo.x = "GET /status/200"')
    assert f"shop.toml: buy.{message}" in caught.value.seen and hint in caught.value.way_out


@pytest.mark.parametrize(("rejection", "host"), [(400, "localhost"), (403, "127.0.0.1"), (421, "shop.test")])
@pytest.mark.parametrize("top", ['ready = "GET /status/200"', ""])
async def test_a_host_is_found_that_the_allow_list_accepts(site, rejection, host, top):
    site.rejection, site.host = rejection, host
    site.containers = {"web": SimpleNamespace(env={"DJANGO_ALLOWED_HOSTS": "a.test, .shop.test"})}
    _, trial = await run(site, 'do.x = "POST /status/201"\ndo.y = "POST /status/202"', top)
    assert [each.outcome for each in trial.record.requests] == ["ok", "ok"]
    assert [each.path for each in site.seen if each.method == "POST" and each.headers["Host"] == host] == ["/status/201", "/status/202"]


async def test_a_real_refusal_is_not_sent_again(site):
    observer, trial = await run(site, 'do.x = "POST /status/400"')
    await run_again(observer, trial.scenario)
    assert [(each.method, each.headers["Host"]) for each in site.seen] == [(each, "web:8000") for each in ("POST", "OPTIONS", "POST")]


async def test_a_page_is_asked_for_if_there_is_no_json(site):
    await run(site, 'given.page = "GET /login/"\ndo.x = "POST /login/ {page.form}&user=ann"', 'ready = "GET /login/"')
    assert site.users == {"ann"}


async def test_a_health_check_may_fail_for_a_moment(site):
    site.statuses = [424, 429]
    observer, _ = await run(site, 'do.x = "GET /status/200"', 'ready = "GET /status/200"')
    site.statuses = [404, 409]
    await observer.wait_until_ready()
    assert not site.statuses
    with pytest.raises(UsageError, match="ready got 404"):
        await run(site, 'do.x = "GET /status/200"', 'ready = "GET /status/404"')


def test_a_form_has_what_a_browser_would_submit():
    html = """<input form="f" name="outside" value="1"><FORM id="f" action="../save?x=1" enctype="multipart/form-data">
    <input type="hidden" name="a" value="0"><input type="checkbox" name="a" checked><input type="checkbox" name="b">
    <input type="radio" name="r" value="1"><input type="radio" name="r" value="2" checked><input name="off" disabled>
    <select name="s"><option disabled>-<option> x  y <option>z</select>
    <select name="m" multiple><option value="1" selected>one<option value="2" selected>two<option>3</select>
    <textarea name="t">\na &lt; b</textarea><input type="file" name="f"><button name="go" value="1">Go</button>
    <template><input name="row"></template></form><input name="after"><![bad"""
    [form] = Page(html, "/items/7/edit").forms
    assert (form.path, form.is_multipart) == ("/items/save", True) and {"b", "f", "go"} <= form.names
    assert "&".join(map("=".join, form.fields)) == "outside=1&a=0&a=on&r=2&s=x y&m=1&m=2&t=a < b"


@pytest.mark.parametrize(
    ("html", "cookies"),
    [
        ('<input type="hidden" name="csrfmiddlewaretoken" value="T0ken/123=">', {"csrftoken": "other"}),
        ('<meta name="csrf-param" content="x"><meta name="csrf-token" content="T0ken/123="><input name="_token" value="y">', {}),
        ('<input type="hidden" name="authenticity_token" value="T0ken/123=">', {}),
        ("<script>window.config = {csrfToken: 'T0ken/123='}</script>", {}),
        ("", {"XSRF-TOKEN": "T0ken%2F123%3D"}),
    ],
)
def test_the_token_of_each_framework_is_found(html, cookies):
    assert Answer("ok", "", html, is_data=False, cookies=cookies).find_csrf_token() == "T0ken/123="


@pytest.mark.parametrize(
    ("location", "found"),
    [
        ("/ann/sb0a1b2c0042/issues/3", 3),
        ("/projects/sb0a1b2c0042/settings", "sb0a1b2c0042"),
        ("/catalogue/blue-ticket_17/", 17),
        ("/posts/17-a-title", 17),
        ("/v2/orders/12345678-aaaa-bbbb-cccc-123456789012/edit", "12345678-aaaa-bbbb-cccc-123456789012"),
        ("/shops/2/show?order_id=007&page=1", "007"),
        ("/v2/orders/", None),
    ],
)
def test_the_last_id_of_a_location(location, found):
    assert Answer("ok", "", headers={"Location": location}, path="/").find_id() == found


@pytest.mark.parametrize(
    ("path", "location", "asks"),
    [
        ("/orders", "/users/sign_in", True),
        ("/my/password", "http://web/login?back_url=http%3A%2F%2Fweb%2Fmy%2Fpassword", True),
        ("/account/register", "/login", False),
        ("/users", "/login", False),
        ("/logout", "/accounts/login/?next=/", False),
        ("/orders", "/blog/login-tips/1", False),
    ],
)
def test_a_login_page_may_also_follow_a_success(path, location, asks):
    assert Answer("unsure", "", status=302, headers={"Location": location}, method="POST", path=path).asks_for_login() == asks
