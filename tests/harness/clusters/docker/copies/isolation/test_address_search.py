"""What counts as naming an address of a subnet."""

import gzip
import io
import math
import tarfile
import zipfile

import pytest

from splitbrain.harness.clusters.docker.copies.isolation import address_search
from splitbrain.harness.clusters.docker.copies.isolation.address_patterns import AddressPatterns
from splitbrain.harness.clusters.docker.copies.isolation.address_search import AddressSearch, Mention, SearchAbandoned

SUBNET = "172.28.0.0/16"
SETTING = b"host=172.28.0.10\n"


def zip_up(content):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("other", "nothing")
        archive.writestr("inner", content)
    return packed.getvalue()


def tar_up(content, name="etc/file"):
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w") as archive:
        for path, data in {"first": b"nothing", name: content}.items():
            member = tarfile.TarInfo(path)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    return stream.getvalue()


def search_file(content, name="etc/file", deadline=math.inf):
    return AddressSearch(AddressPatterns([SUBNET]), deadline).search_tar(io.BytesIO(tar_up(content, name)))


@pytest.mark.parametrize(
    ("subnet", "text"),
    [
        (SUBNET, "sentinel monitor main 172.28.0.10 6379 2"),
        (SUBNET, "host all all 172.28.0.0/16 trust"),
        (SUBNET, "redis-cli -h 172.28.5.$i"),
        (SUBNET, "PREFIX=172.28.0"),
        (SUBNET, r"grep '^172\.28\.0\.'"),
        ("10.5.0.0/24", "seed-10.5.0.{1..3}"),
        ("10.5.0.16/28", "10.5.0.17"),
        ("10.5.16.0/20", "10.5.31.4"),
        ("10.0.0.0/8", "10.200.1.1"),
    ],
)
def test_an_address_counts_even_if_a_script_completes_it(subnet, text):
    assert AddressPatterns(["192.0.2.0/24", subnet]).find_address(text.encode())


@pytest.mark.parametrize(
    "text",
    [
        *["10.0.0.0/8", "10.0.0.0 255.0.0.0", "10.0.0.0/255.0.0.0", "172.16.0.0/12", "app@'10.%'", "10.5.*", "10.5/16"],
        *["10.5.${rack}.2", "PREFIX=10.5.3", "hostname -I | grep 10.5", "10.5.", r'["\"10.5.\" + rest"]', r'["^10\\.5\\."]'],
    ],
)
def test_a_shorter_start_or_a_wider_range_is_a_reference_but_no_address(text):
    patterns = AddressPatterns(["10.5.0.0/16"])
    assert patterns.find_reference(text.encode())
    assert not patterns.find_address(text.encode())


@pytest.mark.parametrize(
    "text", ["10.5.2.1", "M10.5.1", "110.5.1.2", "1.10.5.1.2", "10.5.10.2", "0.0.0.0/0", "192.168.1.0/24", "10.0.0.0/99"]
)
def test_other_numbers_do_not_count(text):
    assert not AddressPatterns(["10.5.1.0/24"]).find_reference(text.encode())


def test_a_range_counts_only_in_text_outside_the_libraries():
    private = b"172.16.0.0/12"
    assert search_file(private, "etc/pg_hba.conf")
    assert not search_file(private, "usr/lib/python3/ipaddress.py")
    assert not search_file(b"\0" + private, "usr/local/bin/etcd")
    assert search_file(b"\0" + SETTING, "usr/lib/app")


PACKED = {
    "plain": SETTING,
    "gzip": gzip.compress(SETTING),
    "jar": zip_up(SETTING),
    "executable jar": b"#!/bin/sh\nexec java -jar $0\n" + zip_up(SETTING),
    "jar in a jar in a tarball": gzip.compress(tar_up(zip_up(zip_up(SETTING)))),
}


@pytest.mark.parametrize("form", PACKED)
def test_the_file_that_names_an_address_is_found(form):
    assert search_file(PACKED[form]) == Mention("172.28.0.10", "etc/file")


def test_an_address_is_found_wherever_a_large_file_is_cut(monkeypatch):
    monkeypatch.setattr(address_search, "CHUNK_BYTES", 512)
    assert all(search_file(b"\0" * padding + SETTING) for padding in range(490, 520))


def test_files_without_an_address_have_no_mention():
    assert search_file(zip_up(b"172.29.0.10")) is None


UNREADABLE = {
    "nested too deeply": zip_up(zip_up(zip_up(zip_up(zip_up(SETTING))))),
    "cut off": zip_up(SETTING)[:-30],
    "with trailing bytes": gzip.compress(SETTING) + b"signature",
}


@pytest.mark.parametrize("form", UNREADABLE)
def test_an_unreadable_archive_does_not_pass_for_one_without_a_mention(form):
    with pytest.raises(SearchAbandoned):
        search_file(UNREADABLE[form])


def test_a_search_has_limits_on_time_and_memory(monkeypatch):
    with pytest.raises(SearchAbandoned):
        search_file(b"nothing", deadline=0)
    monkeypatch.setattr(address_search, "MAX_PACKED_BYTES", 10)
    with pytest.raises(SearchAbandoned):
        search_file(zip_up(SETTING))
