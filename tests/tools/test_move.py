"""`./dev move` on a small repository: references follow, and other names stay."""

import subprocess
from pathlib import Path

import pytest

from tools.move import main

FILES = {
    "harness/__init__.py": "",
    "harness/net/__init__.py": "from splitbrain.harness.net.wire import told\n\n__all__ = ['told']\n",
    "harness/net/wire.py": "def told(error):\n    return error\n\n\ndef other(told):\n    return told\n",
    "harness/net/client.py": "from . import wire\nfrom .wire import told\n\nX = wire.told(f'é {told(1)}')\n",
    "harness/net/page.jinja": "",
    "harness/own.py": "def told():\n    return told\n",
    "harness/user.py": "from splitbrain.harness.net import told\n\n\ndef use(text):\n    return told(text)\n",
    "docs/page.md": "`harness/net/wire.py`, splitbrain.harness.net.wire:told, harness/net/wireless.py\n",
}


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    subprocess.run(["git", "init", "-q"], check=True)
    for name, text in FILES.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


def read(name):
    return Path(name).read_text()


def test_a_renamed_function_is_followed_through_imports_and_nothing_else_changes():
    main(["harness.net.wire:told", "format_error"])
    assert read("harness/net/wire.py") == FILES["harness/net/wire.py"].replace("def told", "def format_error")
    assert read("harness/own.py") == FILES["harness/own.py"]
    for name in ("harness/net/__init__.py", "harness/net/client.py", "harness/user.py", "docs/page.md"):
        assert read(name) == FILES[name].replace("told", "format_error")


def test_a_package_moves_with_its_modules_and_data():
    main(["harness.net", "harness.network", "harness.net.wire", "harness.network.connection"])
    assert sorted(path.name for path in Path("harness/network").iterdir()) == ["__init__.py", "client.py", "connection.py", "page.jinja"]
    assert read("harness/network/client.py") == FILES["harness/net/client.py"].replace("wire", "connection")
    assert (
        read("docs/page.md") == "`harness/network/connection.py`, splitbrain.harness.network.connection:told, harness/network/wireless.py\n"
    )


def test_a_bench_script_stays_in_its_folder():
    Path("bench").mkdir()
    Path("bench/proof.py").touch()
    Path("bench/sweep.py").write_text("from proof import Proof\n")
    main(["proof", "validation"])
    assert Path("bench/validation.py").exists() and read("bench/sweep.py") == "from validation import Proof\n"


def test_a_fully_qualified_use_follows_its_module_into_another_package():
    Path("splitbrain").mkdir()
    Path("splitbrain/__init__.py").touch()
    Path("harness/full.py").write_text("import splitbrain.harness.own\n\nsplitbrain.harness.own.told()\n")
    main(["harness.own", "harness.net.local", "harness.own:told", "tell"])
    assert read("harness/full.py") == "import splitbrain.harness.net.local\n\nsplitbrain.harness.net.local.tell()\n"


def test_an_import_keeps_its_old_name_where_a_local_variable_has_the_new_one(capsys):
    main(["harness.net.wire:told", "text"])
    assert read("harness/user.py") == FILES["harness/user.py"].replace("import told", "import text as told")
    assert "harness.user:told" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ("harness.none", "harness.new", "there is no module"),
        ("harness.own", "harness.user", "name of another module"),
        ("harness.user:told", "new", "does not define told"),
        ("harness.net.wire:told", "other", "name of something else"),
        ("harness.own", "harness.missing.own", "there is no package"),
        ("harness.net.wire:told", "class", "not a valid name"),
        ("harness.net.wire:told", "a.b", "not a valid name"),
    ],
)
def test_an_impossible_change_is_refused_and_nothing_is_written(old, new, error):
    with pytest.raises(SystemExit, match=error):
        main([old, new])
    assert {name: read(name) for name in FILES} == FILES
