"""What counts as naming an address of a subnet."""

import gzip
import io
import tarfile
import zipfile

import pytest

from splitbrain.harness.clusters.docker.copies.isolation import address_search
from splitbrain.harness.clusters.docker.copies.isolation.address_search import AddressSearch, Mention, SearchAbandoned

SUBNET = "172.28.0.0/16"
SETTING = b"host=172.28.0.10\n"


def zip_up(content):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("other", "nothing")
        archive.writestr("inner", content)
    return packed.getvalue()


def search_file(content, **options):
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w") as archive:
        for name, data in {"first": b"nothing", "etc/file": content}.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    stream.seek(0)
    return AddressSearch([SUBNET], finds_ranges=False, **options).search_tar(stream)


@pytest.mark.parametrize(
    ("subnet", "text"),
    [
        (SUBNET, "sentinel monitor main 172.28.0.10 6379 2"),
        (SUBNET, "host all all 172.28.0.0/16 trust"),
        (SUBNET, "redis-cli -h 172.28.0.$i"),
        (SUBNET, "172.28.${rack}.2"),
        (SUBNET, "grant all to app@'172.28.%'"),
        (SUBNET, '"172.28." + rest'),
        ("10.5.0.0/24", "seed-10.5.0.{1..3}"),
        ("10.5.0.16/28", "10.5.0.17"),
        ("10.5.16.0/20", "10.5.31.4"),
        ("10.0.0.0/8", "10.200.1.1"),
    ],
)
def test_an_address_counts_even_if_a_script_completes_it(subnet, text):
    assert AddressSearch(["192.0.2.0/24", subnet], finds_ranges=False).search_text(text.encode())


@pytest.mark.parametrize("text", ["10.0.0.0/8", "10.0.0.0 255.0.0.0", "10.0.0.0/255.0.0.0", "app@'10.%'", "10.5.*"])
def test_a_wider_range_counts_if_ranges_do(text):
    assert AddressSearch(["10.5.1.0/24"], finds_ranges=True).search_text(text.encode())
    assert not AddressSearch(["10.5.1.0/24"], finds_ranges=False).search_text(text.encode())


@pytest.mark.parametrize("text", ["mariadb:10.5.12", "110.5.0.2", "1.10.5.0.2", "10.50.0.2", "0.0.0.0/0", "192.168.0.0/16", "10.0.0.0/99"])
def test_other_numbers_do_not_count(text):
    assert not AddressSearch(["10.5.0.0/16"], finds_ranges=True).search_text(text.encode())


@pytest.mark.parametrize(
    "content",
    [SETTING, gzip.compress(SETTING), zip_up(SETTING), zip_up(zip_up(SETTING)), b"PK\x03\x04 " + SETTING, gzip.compress(b"")[:5] + SETTING],
    ids=["plain", "gzip", "jar", "jar in a jar", "like a jar", "like gzip"],
)
def test_the_file_that_names_an_address_is_found(content):
    assert search_file(content) == Mention("172.28.0.10", "etc/file")


def test_an_address_is_found_wherever_a_large_file_is_cut(monkeypatch):
    monkeypatch.setattr(address_search, "CHUNK_BYTES", 512)
    assert all(search_file(b" " * padding + SETTING) for padding in range(490, 520))


def test_files_without_an_address_have_no_mention():
    assert search_file(zip_up(b"172.29.0.10")) is None


def test_a_search_that_cannot_end_does_not_pass_for_one_without_a_mention(monkeypatch):
    with pytest.raises(SearchAbandoned):
        search_file(b"nothing", deadline=0)
    with pytest.raises(SearchAbandoned):
        search_file(zip_up(zip_up(zip_up(zip_up(SETTING)))))
    monkeypatch.setattr(address_search, "MAX_PACKED_BYTES", 10)
    with pytest.raises(SearchAbandoned):
        search_file(zip_up(SETTING))
