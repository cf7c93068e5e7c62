"""The files of settings in a project's folders are origins of secrets, and their other values stay readable."""

import io
import os
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.docker.compose import mounted_folders
from splitbrain.harness.clusters.docker.copies.project.passwords import register_file_secrets
from splitbrain.harness.clusters.docker.facts import container_settings
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.secrets.masking import get_registered_secrets, mask_output
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.runs import create_run_folder

WORD = "Made7Hq2Lx9"
ORDINARY = {
    "settings.yml": "db: {host: db-7f9c6d5b4x.internal, level: warning, path: /srv/x7Hq2Lx9, sort_key: created_at, token_ttl: 3600}",
    "app.ini": "[auth]\ndomain = dev-x7k2p9q.example\nmethod = always\npassword_hint = replica\npassword = ${DB_PASSWORD}",
    "api.json": '{"password": "string", "jsonwebtoken": "^9.0.0", "cluster_id": "MkU3OEVBNTcwNTJENDM2Qk", "tokens": ["everysec"]}',
    "compose.prod.yaml": "services: {db: {secrets: [db_login]}}\nsecrets: {db_login: {file: ./x7Hq2Lx9.txt}}",
    ".env.local": "LOG_LEVEL=warning # or debug\nDB_HOST=database\nUPLOADS=/var/lib/uploads\nFSYNC=everysec",
    "locales/de.json": '{"password": "Kennwort"}',
    "node_modules/a/config.json": '{"password": "timeout"}',
    "nsswitch.conf": "passwd: files",
    "package.json": '{"config": {"token": "timeout"}}',
}


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")


def mount_in_copy(path):
    model = {"services": {"app": {"volumes": [{"type": "bind", "source": str(path), "target": "/app"}]}}}
    register_file_secrets(model, CopySource(("/shop/compose.yaml",)))


@pytest.mark.promise(name="masked")
@pytest.mark.parametrize(
    ("name", "text", "secret"),
    [
        ("backend/.env", "ANYTHING={}", WORD),
        (".env.production", "export GREETING='{}' # remark", "made up with words"),
        ("prod.env", 'PEM="first\n{}==\n"', WORD),
        ("settings.ini", "[sms]\napi_token = {}", WORD),
        ("settings.ini", "[smtp]\npassword: {} ; remark", "made up;words"),
        ("settings.yml", "smtp:\n  password: {}", "sunshine"),
        ("settings.yml", "maps:\n  key: >-\n    {}\n", WORD),
        ("settings.yml", "secrets:\n  stripe: !plain {}", WORD),
        ("settings.yml", "env:\n- name: MAIL_PASSWORD\n  value: {}", "sunshine"),
        ("settings.yml", "a: {{% if x %}}\nsecret_key_base: {}", WORD),
        ("app.toml", '[pay]\napi_keys = ["{}"]', WORD),
        ("app.toml", 'dsn = "https://{}@errors.example/7"', WORD),
        ("appsettings.json", '\ufeff{{"Db": "Host=db;Password={};Port=1"}}', "sunshine"),
        ("config.json", '{{"mapsKey": "{}"}}', WORD),
        ("config.json", '// remark\n{{\n  "password": "{}",\n}}', "sunshine"),
        ("src/main/resources/application.properties", "spring.datasource.password={}", "sunshine"),
        ("app.conf", "url redis://app:{}@cache:6379", "sunshine"),
        ("users.acl", "user app on >{} ~*", "sunshine"),
        ("web.config", '<add key="MailPassword" value="{}" />', "sunshine"),
        (".npmrc", "//registry.example/:_authToken={}", WORD),
    ],
)
def test_a_secret_in_a_mounted_folder_is_masked(tmp_path, name, text, secret):
    write(tmp_path, {name: text.format(secret)})
    mount_in_copy(tmp_path)
    assert mask_output(f"login with {secret} failed") == "login with *** failed"


def test_ordinary_settings_and_other_files_make_no_secret(tmp_path):
    write(tmp_path, ORDINARY)
    write(create_run_folder(tmp_path / "store", Plan("redis"), "abc123"), {"results.json": f'{{"token": "{WORD}"}}'})
    mount_in_copy(tmp_path)
    assert get_registered_secrets() == set()


def test_a_single_file_and_a_build_context_are_searched(tmp_path):
    write(tmp_path, {".env.production": f"A=One{WORD}", "api/.env": f"B=Two{WORD}"})
    mount_in_copy(tmp_path / ".env.production")
    register_file_secrets({"services": {"api": {"build": {"context": str(tmp_path / "api")}}}}, CopySource(("/shop/compose.yaml",)))
    assert mask_output(f"One{WORD} Two{WORD}") == "*** ***"


def test_pipes_loops_and_damaged_files_do_not_stop_the_search(tmp_path):
    aliases = "\n".join(f"key{number + 1}: &a{number + 1} [{f'*a{number}, ' * 9}]" for number in range(30))
    write(tmp_path, {"laughs.yml": f"key0: &a0 [x]\n{aliases}", "deep.json": '{"key":' + "[" * 100_000, "z/.env": f"A={WORD}"})
    write(tmp_path, {"deep.yml": "key: " + "[" * 100_000, "odd.yml": "? [key, b]\n: c", "odd.toml": "key = 1979-05-27\n'' = 1"})
    (tmp_path / "binary.conf").write_bytes(b"\xff\xfe\0key")
    os.mkfifo(tmp_path / "pipe.env")
    (tmp_path / "loop").symlink_to(tmp_path)
    (tmp_path / "gone.ini").symlink_to(tmp_path / "nowhere")
    mount_in_copy(tmp_path)
    assert mask_output(WORD) == "***"


def test_other_files_do_not_crowd_out_those_that_are_named_like_settings(tmp_path, monkeypatch):
    monkeypatch.setattr(mounted_folders, "MAX_FILES", 3)
    write(tmp_path, {f"data{number}.json": f'{{"token": "N{number}{WORD}"}}' for number in range(5)} | {"z/y/.env": f"A=Deep{WORD}"})
    mount_in_copy(tmp_path)
    assert get_registered_secrets() == {f"Deep{WORD}", f"N0{WORD}", f"N1{WORD}"}


@pytest.mark.promise(name="masked")
@pytest.mark.parametrize(
    ("host", "mount", "found"),
    [
        ("127.0.0.1", {"Type": "bind", "RW": True}, {f"Here{WORD}"}),
        ("elsewhere", {"Type": "bind", "RW": True}, {f"Fetched{WORD}"}),
        ("127.0.0.1", {"Type": "bind", "RW": True, "Source": "/host_mnt/not/here"}, {f"Fetched{WORD}"}),
        ("127.0.0.1", {"Type": "volume", "RW": False}, {f"Fetched{WORD}"}),
        ("127.0.0.1", {"Type": "volume", "RW": True}, set()),
        ("elsewhere", {"Type": "bind", "RW": False, "Source": "/"}, set()),
    ],
)
def test_the_mounts_of_a_running_container_are_searched(tmp_path, monkeypatch, host, mount, found):
    write(tmp_path, {"settings.yml": f"password: Here{WORD}"})
    engine = MagicMock(host=host)
    mounts = [{"Source": str(tmp_path), "Destination": "/app", **mount}]
    engine.api.inspect_container.return_value = {"Id": str(tmp_path), "Image": "sha256:1", "State": {}, "Config": {}, "Mounts": mounts}
    engine.api.inspect_image.return_value = {}
    fetched = [("/app/settings.yml", io.BytesIO(f"password: Fetched{WORD}".encode()))]
    monkeypatch.setattr(container_settings, "open_files", lambda *_: fetched)
    container_settings.register_container_secrets(engine, ["app"])
    assert get_registered_secrets() == found
