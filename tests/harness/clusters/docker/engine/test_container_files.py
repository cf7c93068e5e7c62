"""Small files are read from containers: through links, as Spilo's configuration is, and again only after a change."""

import pytest

from splitbrain.harness.clusters.docker.engine.container_files import read_small_file
from tests.harness.clusters.docker.made_up_files import FileEngine

PATH = "/run/postgres.yml"
LINKS = {"/home/postgres/postgres.yml": PATH, "/dangling": "/missing"}


@pytest.mark.parametrize(
    ("path", "max_bytes", "text"),
    [("/home/postgres/postgres.yml", 100, "scope: shop\n"), ("/home/postgres/postgres.yml", 5, None), ("/dangling", 100, None)],
)
def test_a_link_is_followed(path, max_bytes, text):
    assert read_small_file(FileEngine({PATH: b"scope: shop\n"}, LINKS), "id", path, max_bytes) == text


def test_a_file_is_fetched_again_only_after_a_change():
    engine = FileEngine({PATH: b"ttl: 20"})
    assert [read_small_file(engine, "id", PATH, 100) for _ in range(2)] == ["ttl: 20"] * 2
    assert len(engine.fetched) == 1
    engine.write(PATH, b"ttl: 30")
    assert read_small_file(engine, "id", PATH, 100) == "ttl: 30"
