"""A configuration is read although its path is a symbolic link, as Spilo's is."""

import io
import tarfile
from types import SimpleNamespace

import pytest
from docker.errors import NotFound

from splitbrain.harness.clusters.docker.facts.facts import read_small_file

FILES = {"/run/postgres.yml": b"scope: shop\n"}
LINKS = {"/home/postgres/postgres.yml": "/run/postgres.yml", "/dangling": "/missing"}


def get_archive(container, path):
    """Answer as the Engine does: with the link itself, and its resolved target in the status."""
    if path not in FILES | LINKS:
        raise NotFound("no such file")
    entry, buffer = tarfile.TarInfo("file"), io.BytesIO()
    entry.type, entry.linkname = (tarfile.SYMTYPE, LINKS[path]) if path in LINKS else (tarfile.REGTYPE, "")
    entry.size = len(FILES.get(path, b""))
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        tar.addfile(entry, io.BytesIO(FILES.get(path, b"")))
    return [buffer.getvalue()], {"size": entry.size, "linkTarget": entry.linkname}


@pytest.mark.parametrize(
    ("path", "max_bytes", "text"),
    [("/home/postgres/postgres.yml", 100, "scope: shop\n"), ("/home/postgres/postgres.yml", 5, None), ("/dangling", 100, None)],
)
def test_a_link_is_followed(path, max_bytes, text):
    assert read_small_file(SimpleNamespace(api=SimpleNamespace(get_archive=get_archive)), "id", path, max_bytes) == text
