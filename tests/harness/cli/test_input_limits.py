"""Oversized TOML files and numbers are refused before they cost time or memory."""

import contextlib
import gzip
import io
import tomllib
import tracemalloc
import zipfile

import pytest

from splitbrain.harness.core.errors import HistoryError, UsageError
from splitbrain.harness.core.settings.durations import parse_seconds
from splitbrain.harness.core.util.text_encoding import normalize_text
from splitbrain.harness.run.planning.default_load import accepts_loss
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store import toml_file
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.toml_file import load_toml


@pytest.mark.parametrize(("start", "part", "count"), [("#", "x", 16_000_000), ("", "a.", 40_000), ("[[", '"a" . ', 40_000)])
def test_an_oversized_file_or_key_never_reaches_the_parser(tmp_path, monkeypatch, start, part, count):
    monkeypatch.delattr(tomllib, "loads")
    (tmp_path / "big.toml").write_text(f"{start}{part * count}a = 1")
    with pytest.raises(UsageError):
        load_toml(tmp_path / "big.toml")


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("pack", [bytes, gzip.compress], ids=["plain", "compressed"])
def test_a_run_refuses_an_oversized_schedule_without_parsing_it(tmp_path, monkeypatch, pack):
    monkeypatch.delattr(tomllib, "loads")
    (tmp_path / "big.toml").write_bytes(pack(b"#" * 16_000_001))
    with pytest.raises(UsageError, match="16 MB"):
        set_up(Plan("quorum_store", schedule=str(tmp_path / "big.toml")))


def test_the_search_for_max_loss_leaves_a_syntax_error_to_the_schedule_reader(tmp_path):
    (tmp_path / "typo.toml").write_text("[[line]")
    assert not accepts_loss(Plan("quorum_store", schedule=str(tmp_path / "typo.toml")))


def test_a_compressed_file_is_not_unpacked_beyond_the_limit(tmp_path):
    (tmp_path / "big.toml").write_bytes(gzip.compress(b"#" * 1_000_000) * 17 + b"damage that is never reached")
    with pytest.raises(UsageError, match="16 MB"):
        load_toml(tmp_path / "big.toml")


@pytest.mark.parametrize("pack", [bytes, gzip.compress], ids=["plain", "compressed"])
def test_the_start_of_an_oversized_file_does_not_pass_as_the_whole(tmp_path, monkeypatch, pack):
    monkeypatch.setattr(toml_file, "MAX_MEGABYTES", 1)
    (tmp_path / "big.toml").write_bytes(pack(b"a = 1\r\n" + b"#" * 1_000_000 + b"\r\nb = 2"))  # converting CRLF makes the start fit
    with pytest.raises(UsageError, match="1 MB"):
        load_toml(tmp_path / "big.toml")


def test_many_comments_need_little_memory(tmp_path):
    text = b"# \n" * 50_000 + b"[[line]]\n"
    tracemalloc.start()
    try:
        normalized = normalize_text(tmp_path / "comments.toml", text)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert normalized == b"\n" * 50_000 + b"[[line]]\n"
    assert peak_bytes < 20 * len(text)


@pytest.mark.parametrize("method", [zipfile.ZIP_DEFLATED, zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA])
def test_a_zip_is_read_up_to_the_limit_and_not_unpacked_far_beyond_it(tmp_path, method):
    with zipfile.ZipFile(archive := io.BytesIO(), "w", method) as file:
        file.writestr("big.toml", text := b"#" * 2_000_000)
    assert normalize_text(tmp_path, archive.getvalue(), len(text)) == text
    tracemalloc.start()
    try:
        with contextlib.suppress(HistoryError):
            assert len(normalize_text(tmp_path, archive.getvalue(), 10_000)) > 10_000
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < len(text) / 2


def test_a_value_may_have_many_dots(tmp_path):
    (tmp_path / "dots.toml").write_text(f'a.b = "{"x." * 5000}"')
    assert load_toml(tmp_path / "dots.toml") == {"a": {"b": "x." * 5000}}


def test_a_time_beyond_any_float_is_refused():
    with pytest.raises(UsageError):
        parse_seconds(10**400, 1.0, "max_outage")
