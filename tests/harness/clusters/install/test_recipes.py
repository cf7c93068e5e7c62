"""Tests recipes: the cache's location, the hash, what is found offline, and the errors when something is missing."""

import hashlib
import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from splitbrain.harness.clusters.install import recipes
from splitbrain.harness.clusters.install.recipes import cache_root, local_programs, python_packages, recipe_hash, wheel_programs
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.recipe import Recipe, Wheel

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

NAME, VERSION = "sbtestwheel", "1.2.3"
WHEEL = Wheel(f"{NAME}=={VERSION}", {"hello": f"{NAME}/bin/hello"})
needs_apt = pytest.mark.skipif(not (shutil.which("apt-get") and shutil.which("dpkg-query")), reason="no apt on this machine")


@pytest.fixture(autouse=True)
def cache(tmp_path, monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_CACHE", str(tmp_path / "cache"))
    return tmp_path / "cache"


@pytest.fixture
def index(tmp_path, monkeypatch):
    """Point pip at a folder with one test wheel, so that nothing leaves the machine."""
    folder = tmp_path / "index"
    folder.mkdir()
    info = f"{NAME}-{VERSION}.dist-info"
    with zipfile.ZipFile(folder / f"{NAME}-{VERSION}-py3-none-any.whl", "w") as wheel:
        wheel.writestr(f"{NAME}/bin/hello", "#!/bin/sh\necho hello\n")
        wheel.writestr(f"{NAME}/__init__.py", "word = 'imported'\n")
        wheel.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {NAME}\nVersion: {VERSION}\n")
        wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nGenerator: test\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr(f"{info}/RECORD", "")
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", str(folder))
    return folder


def test_cache_location_follows_the_environment(monkeypatch):
    assert cache_root() == Path(os.environ["SPLITBRAIN_CACHE"])
    monkeypatch.delenv("SPLITBRAIN_CACHE")
    monkeypatch.setenv("XDG_CACHE_HOME", "/x")
    assert cache_root() == Path("/x/splitbrain")
    monkeypatch.delenv("XDG_CACHE_HOME")
    monkeypatch.setenv("HOME", "/h")
    assert cache_root() == Path("/h/.cache/splitbrain")


def test_the_hash_changes_with_each_part_and_with_a_files_content(tmp_path):
    file = tmp_path / "start.py"
    file.write_text("1")
    recipe = Recipe(files={"start.py": file})
    others = [
        recipe,
        recipe._replace(apt=("a",)),
        recipe._replace(wheels=(WHEEL,)),
        recipe._replace(wheels=(Wheel(WHEEL.requirement, {}),)),
        recipe._replace(files={"other.py": file}),
        recipe._replace(python=True),
        recipe._replace(binaries=("a",)),
        recipe._replace(base="debian:trixie-slim"),
        recipe._replace(packages=("a",)),
    ]
    hashes = [recipe_hash(other) for other in others]
    file.write_text("2")
    hashes.append(recipe_hash(recipe))
    assert len(set(hashes)) == len(hashes) and all(len(text) == 12 and int(text, 16) >= 0 for text in hashes)
    copy = tmp_path / "copy"
    copy.mkdir()
    (copy / "start.py").write_text("2")
    assert recipe_hash(Recipe(files={"start.py": copy / "start.py"})) == hashes[-1]  # where a file lies does not count


@pytest.mark.slow
def test_a_wheel_is_fetched_once_and_its_programs_run(index, cache):
    said = []
    recipe = Recipe(wheels=(WHEEL,), binaries=("hello",))
    found = local_programs(recipe, offline=False, say=said.append)
    assert os.access(found["hello"], os.X_OK) and cache in found["hello"].parents
    assert len(said) == 1 and WHEEL.requirement in said[0]
    shutil.rmtree(index)
    assert wheel_programs(recipe, offline=True, say=said.append) == found  # silent, and no index needed
    assert len(said) == 1
    assert [path.name[0] for path in (cache / "wheels").iterdir()] == [NAME[0]]  # no half entry, no scratch left


@pytest.mark.slow
def test_failed_fetch_gives_a_clear_error_and_leaves_nothing(index, cache):
    with pytest.raises(SetupError) as refused:
        wheel_programs(Recipe(wheels=(WHEEL,)), offline=True, say=print)
    assert "--offline" in refused.value.seen and "splitbrain prepare" in refused.value.way_out
    with pytest.raises(SetupError) as failed:
        wheel_programs(Recipe(wheels=(WHEEL._replace(requirement=f"{NAME}==9.9"),)), offline=False, say=print)
    assert f"{NAME}==9.9" in failed.value.seen and "\n" not in failed.value.seen
    with pytest.raises(SetupError) as absent:
        wheel_programs(Recipe(wheels=(WHEEL._replace(binaries={"hello": "elsewhere"}),)), offline=False, say=print)
    assert "has no elsewhere" in absent.value.seen
    assert list((cache / "wheels").iterdir()) == []


def test_unwritable_cache_is_reported(index, tmp_path, monkeypatch):
    (tmp_path / "file").write_text("")
    monkeypatch.setenv("SPLITBRAIN_CACHE", str(tmp_path / "file" / "below"))
    with pytest.raises(SetupError, match="cannot be written"):
        wheel_programs(Recipe(wheels=(WHEEL,)), offline=False, say=print)


def test_python_is_the_controllers_interpreter():
    assert local_programs(Recipe(python=True), offline=True, say=print) == {"python3": Path(sys.executable)}


def test_missing_program_is_named():
    with pytest.raises(SetupError, match="nonsuchprogram"):
        local_programs(Recipe(binaries=("nonsuchprogram",)), offline=True, say=print)


@needs_apt
def test_installed_program_is_used_only_in_the_requested_version():
    assert local_programs(Recipe(apt=("coreutils",), binaries=("ls",)), offline=True, say=print)["ls"].name == "ls"
    for entry in ("coreutils=0.0.1*", "bash"):  # another version; another package's program
        with pytest.raises(SetupError) as refused:
            local_programs(Recipe(apt=(entry,), binaries=("ls",)), offline=True, say=print)
        assert entry in refused.value.seen


def test_without_dpkg_the_version_comes_from_the_program(tmp_path, monkeypatch):
    program = tmp_path / "bin" / "db"
    program.parent.mkdir()
    program.write_text("#!/bin/sh\necho db Version: 3.4.23\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(program.parent))
    monkeypatch.setattr("splitbrain.harness.clusters.install.recipes.EXTRA_PATH", ())
    assert local_programs(Recipe(apt=("db=3.4.23*",), binaries=("db",)), offline=True, say=print) == {"db": program}
    for version in ("3.4.2", "3.4.23.1", "4.23"):
        with pytest.raises(SetupError):
            local_programs(Recipe(apt=(f"db={version}",), binaries=("db",)), offline=True, say=print)


@pytest.fixture
def archive(tmp_path, monkeypatch):
    """Point apt at a folder with three packages: a program that is a link into a second package, which needs a third."""
    folder = tmp_path / "archive"
    links = {"sbdb": ("sbdb", None, "sbtool"), "sbtools": ("sbtool", "#!/bin/sh\necho ${0##*/}\n", "sblib"), "sblib": ("lib", "", "")}
    index = []
    for package, (program, content, needs) in links.items():
        root = tmp_path / package
        (root / "DEBIAN").mkdir(parents=True)
        (root / "usr" / "bin").mkdir(parents=True)
        if content is None:
            (root / "usr" / "bin" / program).symlink_to(needs)
        else:
            (root / "usr" / "bin" / program).write_text(content)
            (root / "usr" / "bin" / program).chmod(0o755)
        depends = "Depends: sblib\n" if needs == "sblib" else ""
        control = f"Package: {package}\nVersion: 1.0\nArchitecture: all\nMaintainer: t <t@t>\n{depends}Description: t\n"
        (root / "DEBIAN" / "control").write_text(control)
        folder.mkdir(exist_ok=True)
        deb = folder / f"{package}.deb"
        subprocess.run(["dpkg-deb", "--build", str(root), str(deb)], check=True, capture_output=True)
        digest = hashlib.sha256(deb.read_bytes()).hexdigest()
        index.append(f"{control}Filename: ./{deb.name}\nSize: {deb.stat().st_size}\nSHA256: {digest}\n")
    (folder / "Packages").write_text("\n".join(index))
    (tmp_path / "sources.list").write_text(f"deb [trusted=yes] file:{folder} ./\n")
    config = tmp_path / "apt.conf"
    config.write_text(
        f'Dir::Etc::sourcelist "{tmp_path}/sources.list";\nDir::Etc::sourceparts "-";\nDir::State::Lists "{tmp_path}/none";\n'
    )
    monkeypatch.setenv("APT_CONFIG", str(config))


@pytest.mark.slow
@needs_apt
def test_packages_are_unpacked_with_their_dependencies(archive, cache):
    recipe = Recipe(apt=("sbdb=1.*", "sbtools"), binaries=("sbdb",))
    with pytest.raises(SetupError, match="the Debian packages sbdb=1"):
        local_programs(recipe, offline=True, say=print)
    program = local_programs(recipe, offline=False, say=print)["sbdb"]
    assert (
        subprocess.run([program], capture_output=True, text=True).stdout == "sbdb\n"
    )  # a program may depend on the name that it is called by
    assert (program.parent / "lib").is_file()
    assert local_programs(recipe, offline=True, say=print)["sbdb"] == program


def test_launcher_adds_the_unpacked_libraries(tmp_path, monkeypatch):
    program, library = tmp_path / "usr" / "bin" / "db", tmp_path / "usr" / "lib" / "libdb.so.1"
    for path, text in ((program, '#!/bin/sh\necho "$LD_LIBRARY_PATH" "$@"\n'), (library, "")):
        path.parent.mkdir(parents=True)
        path.write_text(text)
    program.chmod(0o755)
    monkeypatch.setattr(recipes, "_missing_libraries", lambda path, places: [] if str(library.parent) in places else ["libdb.so.1"])
    launcher = recipes._with_libraries(program, tmp_path, ("db",))
    said = subprocess.run([launcher, "a b"], capture_output=True, text=True).stdout
    assert said == f"{library.parent} a b\n"


@pytest.mark.slow
def test_python_packages_are_fetched_once_and_importable(index, cache):
    said = []
    recipe = Recipe(python=True, packages=(f"{NAME}=={VERSION}",))
    with pytest.raises(SetupError, match=r"the Python package sbtestwheel==1\.2\.3 is not in the cache"):
        local_programs(recipe, True, said.append)
    assert local_programs(recipe, False, said.append) == {"python3": Path(sys.executable)}
    env = python_packages(recipe, True, said.append)
    asked = [sys.executable, "-S", "-c", f"import {NAME}; print({NAME}.word)"]
    assert subprocess.run(asked, env=env, capture_output=True, text=True, check=True).stdout == "imported\n"
    assert said == [f"fetching the Python package {NAME}=={VERSION} with pip (nothing is installed)"]
    assert python_packages(Recipe(), True, said.append) == {}
    with pytest.raises(SetupError, match=r"the Python packages a, sbtestwheel==9 could not be fetched for Python 3\.7: .*"):
        python_packages(Recipe(packages=("a", f"{NAME}==9")), False, said.append, "3.7")


@pytest.mark.parametrize("use", [recipe_hash, lambda recipe: local_programs(recipe, True, print)], ids=["docker", "local"])
def test_a_missing_file_is_reported(tmp_path, use):
    with pytest.raises(SetupError, match=r"absent\.py"):
        use(Recipe(files={"node.py": tmp_path / "absent.py"}))


@pytest.mark.slow
def test_a_recipe_can_replace_an_obsolete_pin(index):
    with zipfile.ZipFile(index / "sbold-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("sbold.py", "")
        wheel.writestr("sbold-1.dist-info/METADATA", f"Metadata-Version: 2.1\nName: sbold\nVersion: 1\nRequires-Dist: {NAME}==0.1\n")
        wheel.writestr("sbold-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr("sbold-1.dist-info/RECORD", "")
    said = []
    folder = Path(python_packages(Recipe(packages=("sbold==1", WHEEL.requirement)), False, said.append)["PYTHONPATH"])
    assert (folder / "sbold.py").exists() and (folder / NAME).is_dir() and len(said) == 2
