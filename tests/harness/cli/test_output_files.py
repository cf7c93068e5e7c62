"""An option that names an output file replaces only its own earlier output."""

import shutil
from pathlib import Path

import pytest

from splitbrain.harness.cli.main import main

SKEW = Path(__file__).parents[3] / "examples" / "write-skew.edn"
COMMANDS = [
    "check in.edn --junit out.xml",
    "run no-such-target --junit out.xml",
    "explain in.edn --dot out.dot",
    "explain in.edn --minimize --out out.jsonl",
    "convert in.edn out.edn",
    "convert in.edn out.json",
    "convert in.edn out.jsonl",
]


@pytest.fixture(autouse=True)
def history(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copy(SKEW, "in.edn")


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.promise(name="own-output")
def test_a_file_of_another_kind_is_never_replaced(command):
    output = Path(command.split()[-1])
    output.write_text('{"name": "shop"}\n')
    assert main(command.split()) == 254 and output.read_text() == '{"name": "shop"}\n'


@pytest.mark.costly_after(3)
@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_can_be_repeated(command):
    output = Path(command.split()[-1])
    output.touch()  # as mktemp makes it
    code = main(command.split())
    output.write_bytes(output.read_bytes() + b"stale")
    assert main(command.split()) == code and b"stale" not in output.read_bytes()


@pytest.mark.parametrize(
    "command",
    ["check --junit FILE in.edn", "convert FILE FILE", "convert run FILE", "convert FILE link.jsonl", "explain run --minimize --out FILE"],
)
@pytest.mark.promise(name="own-output")
def test_an_input_is_never_replaced(command):
    file = Path("run/history.jsonl")
    file.parent.mkdir()
    main(["convert", "in.edn", str(file)])
    Path("link.jsonl").symlink_to(file)
    file.write_bytes(before := file.read_bytes() + b"\n")
    assert main(command.replace("FILE", str(file)).split()) == 254 and file.read_bytes() == before


def test_convert_leaves_a_neighbouring_file_alone():
    Path("out.edn.part").write_text("a download")
    assert main(["convert", "in.edn", "out.edn"]) == 0 and Path("out.edn.part").read_text() == "a download"
