"""No output of a run has a secret that a node has logged, not even the packed data of report.html."""

import base64
import contextlib
import io
import json
import os
import re
import stat
import zipfile
import zlib

import pytest

from splitbrain.__main__ import guarded
from splitbrain.harness.clusters.docker.copies.project.passwords import register_file_secrets
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.secrets.masking import clear_secrets
from splitbrain.harness.store.files import mask_files
from testkit.harness.stored_runs import write_stored_run
from tests.harness.foreign import get

BY_ORIGIN, BY_FORM = "Origin7Hq2Lx9", "Form7Hq2Lx9"


def unpack(page):
    """Return all that is compressed and encoded in Base64 within a page."""
    blocks = []
    for encoded in re.findall(r"[A-Za-z0-9+/]{40,}={0,2}", page):
        with contextlib.suppress(ValueError, zlib.error):
            blocks.append(zlib.decompress(base64.b64decode(encoded), zlib.MAX_WBITS | 32))
    return b"".join(blocks).decode(errors="replace")


@pytest.fixture
def run(tmp_path):
    folder = write_stored_run(tmp_path / "store/20260101T000000-x-abcdef", 400)
    with (folder / "logs/n1/service.log").open("a") as log:
        log.write(f"00:00:11.000 ERROR login {BY_ORIGIN} failed for /geocode?q=1&key={BY_FORM} at level warning\n")
    return folder


@pytest.mark.promise(name="masked")
@pytest.mark.costly
def test_no_output_has_a_secret_from_a_mounted_folder_or_a_url(run, tmp_path, capsys):
    (tmp_path / "config").mkdir()
    (tmp_path / "config/settings.yml").write_text(f"smtp: {{password: {BY_ORIGIN}, level: warning}}")
    mounts = [{"type": "bind", "source": str(tmp_path / "config"), "target": "/config"}]
    register_file_secrets({"services": {"web": {"volumes": mounts}}}, CopySource((str(tmp_path / "compose.yaml"),)))
    mask_files(run)
    clear_secrets()  # a later command does not know them
    assert guarded(["check", str(run), "--details", "--junit", str(run / "junit.xml")]) == 1
    packed = unpack(get(run.parent, f"/run/{run.name}").decode())
    assert "ERROR login *** failed for /geocode?q=1&key=*** at level warning" in packed
    assert json.loads((run / "results.json").read_text())["valid"] is False
    with zipfile.ZipFile(io.BytesIO(get(run.parent, f"/run/{run.name}/zip"))) as archive:
        zipped = [archive.read(name).decode() for name in archive.namelist()]
    stored = [path.read_text() for path in run.rglob("*") if path.is_file()]
    assert not [text for text in (packed, *capsys.readouterr(), *zipped, *stored) if BY_ORIGIN in text or BY_FORM in text]


@pytest.mark.costly
def test_a_page_has_no_token_that_an_earlier_release_has_left_in_a_log(run):
    packed = unpack(get(run.parent, f"/run/{run.name}").decode())
    assert "/geocode?q=1&key=*** " in packed and BY_FORM not in packed


@pytest.mark.promise(name="private-store")
def test_a_new_junit_file_is_private_and_an_existing_one_keeps_its_mode(run, tmp_path):
    new, shared = tmp_path / "new.xml", tmp_path / "shared.xml"
    shared.touch()
    shared.chmod(0o644)
    for path in (new, shared):
        assert guarded(["check", str(run), "--junit", str(path)]) == 1
    assert [stat.S_IMODE(os.stat(path).st_mode) for path in (new, shared)] == [0o600, 0o644]
    assert b"<failure" in new.read_bytes()
