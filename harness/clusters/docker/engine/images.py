"""Builds the images of a Docker cluster: the base image, one for each recipe, and the fault agent's.

A run must not download or build anything once it has started, so missing images are built beforehand, with a message. Tags contain a hash
of the content, so existing images are not rebuilt. Builds use the network only for apt. Wheels and conda-forge packages come from the
controller's cache, because images do not trust the CAs that companies add to their hosts.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import importlib.util
import io
import os
import re
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import requests
from docker import auth
from docker.errors import APIError, DockerException
from docker.utils import parse_repository_tag

from splitbrain.harness.clusters.docker.engine.engine import Engine, format_api_error, make_once_labels
from splitbrain.harness.clusters.install.recipes import cache_root, conda_environment, python_packages, recipe_hash, wheel_programs
from splitbrain.harness.clusters.install.scripts import pack_script
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.command_record import get_temporary_prefix

BASE = "debian:bookworm-slim"
DOCKER_HUB_PREFIX = re.compile(r"^((index\.)?docker\.io/)?(library/)?")  # optional prefixes of an official image's name
DEBIAN = re.compile(r"debian:([a-z]+)-slim")  # images that can be built from the packages of this suite
# Like the official slim image, ours leaves out manuals and translations, also when packages are added later. That shortens each build.
SLIM_OPTIONS = (
    '--aptopt=Acquire::Languages "none"',
    "--dpkgopt=force-unsafe-io",
    *(f"--dpkgopt=path-exclude=/usr/share/{folder}/*" for folder in ("doc", "info", "locale", "man")),
    "--dpkgopt=path-include=/usr/share/doc/*/copyright",
    "--dpkgopt=path-include=/usr/share/man/man[1-9]",  # Java's installation puts links into these folders
)
HOME, DATA = "/splitbrain", "/var/lib/splitbrain"
FILES, PROGRAMS, PACKAGES, CONF, AGENT, FORWARD = (f"{HOME}/{name}" for name in ("files", "bin", "packages", "conf", "agent", "forward.py"))
RELAY, CONDA = f"{HOME}/intercept", f"{HOME}/conda"
PATH = f"{PROGRAMS}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
HELPER_PACKAGES = ("python3", "nftables", "iproute2", "e2fsprogs")
RELAY_LIBRARIES = ("bson", "h11", "hpack", "kafka", "pamqp")  # they work as pure Python, for nemeses/intercept/
BUILD_LIMIT_S = 600.0
ERROR_CONTEXT_LINES = 12
UNFINISHED = "-unfinished"  # tag suffix of the temporary image that is built without the recipe's Python packages
FOLDERS_ARCHIVE = "folders.tar"
PROXIES = ("http_proxy", "https_proxy", "no_proxy", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")
FORWARDER = Path(__file__).parents[1] / "network" / "forward.py"
LAUNCHER = f"{HOME}/launcher"


def split_image_name(image: str) -> tuple[str, str]:
    """Split an image name into repository and tag or digest. The default tag is "latest", and a digest wins over a tag."""
    repository, version = parse_repository_tag(image)
    return (parse_repository_tag(repository)[0] if "@" in image else repository), version or "latest"


def recipe_tag(target: Target, recipe: Recipe) -> str:
    """Return the name of the image for a target's nodes."""
    name = re.sub(r"[^a-z0-9_]+", "-", target.name.lower()).strip("-_") or "target"
    return f"splitbrain/{name}:{_digest(recipe_hash(recipe), _recipe_dockerfile(recipe))}"


@functools.cache
def helper_tag() -> str:
    """Return the name of the fault agent's image. It is a hash of hundreds of files, which each process reads once."""
    contents = [f"{name} {hashlib.sha256(content).hexdigest()}" for name, content in sorted(_helper_files().items())]
    return f"splitbrain/helper:{_digest(_helper_dockerfile(), *contents)}"


def ensure_images(engine: Engine, target: Target | None, offline: bool, say: Say) -> None:
    """Build the helper's image and, for a target with a recipe, the nodes' image, if missing."""
    recipe = target.recipe() if target is not None else None
    name = target.name if target is not None else "TARGET"
    missing: list[tuple[str, str]] = []  # tag, base
    with engine.translate_errors("inspecting the images"):
        machine = engine.machine
        if not engine.image_id(helper_tag()) or _is_emulated(engine, helper_tag()):
            missing.append((helper_tag(), BASE))
        if target is not None and recipe is not None and not _is_current(engine, recipe_tag(target, recipe), recipe):
            missing.append((recipe_tag(target, recipe), recipe.image or recipe.base))
    if missing and offline:
        problem = f"missing image that --offline forbids building: {', '.join((tag for tag, _ in missing))}"
        raise SetupError(problem, "nothing was started", f"run `splitbrain prepare {name} --cluster docker` once with network access")
    for tag, base in missing:
        _ensure_base(engine, base, say)
        say(f"building the image {tag} (once)")
        if tag == helper_tag():
            _build(engine, tag, _helper_dockerfile(), _helper_files())
        elif recipe is not None and recipe.image:
            _build(engine, tag, _recipe_dockerfile(recipe), {})
        else:
            assert recipe is not None
            programs = wheel_programs(recipe, offline, say, machine)
            files = {f"files/{file}": path for file, path in recipe.files.items()} | {
                f"bin/{file}": path for file, path in programs.items()
            }
            if recipe.packages:
                files |= _packages(engine, f"{tag}{UNFINISHED}", recipe, offline, say)
            folders = {"conda": conda_environment(recipe, offline, say, CONDA, machine)} if recipe.conda else {}
            _build(engine, tag, _recipe_dockerfile(recipe), files, folders)
            if recipe.packages:  # only now, since the image shares its layers
                with engine.translate_errors(f"removing {tag}{UNFINISHED}"):
                    engine.api.remove_image(f"{tag}{UNFINISHED}")


def require_helper_image() -> None:
    """Raise SetupError if the helper's image is missing, for a command that may not build it."""
    with contextlib.closing(Engine()) as engine:
        ensure_images(engine, None, True, print)


def _is_emulated(engine: Engine, image: str) -> bool:
    """Return whether an existing image is for another architecture than the Engine's. The classic builder would build on it."""
    native = engine.api.version().get("Arch")
    return bool(native) and (engine.api.inspect_image(image).get("Architecture") or native) != native


def _is_current(engine: Engine, tag: str, recipe: Recipe) -> bool:
    """Return whether the nodes' image exists. One made from a user's image is outdated once that name means another image."""
    if not engine.image_id(tag):
        return False
    if not recipe.image and DEBIAN.fullmatch(recipe.base) and _is_emulated(engine, tag):
        return False
    if not recipe.image or not engine.image_id(recipe.image):
        return True
    ours, theirs = (engine.api.inspect_image(name)["RootFS"]["Layers"] for name in (tag, recipe.image))
    return bool(ours[:-1] == theirs)


def _packages(engine: Engine, tag: str, recipe: Recipe, offline: bool, say: Say) -> dict[str, Path]:
    """Fetch the recipe's Python packages for the image's Python version, which is found by building the image without them."""
    _build(engine, tag, _recipe_dockerfile(Recipe(recipe.apt, python=recipe.python, base=recipe.base)), {})
    with engine.translate_errors("reading the image's Python version"):
        command = ["python3", "-c", "import sys; print('%d.%d' % sys.version_info[:2])"]
        container = engine.api.create_container(tag, command, labels=make_once_labels())
        try:
            engine.api.start(container)
            engine.api.wait(container)
            version = engine.api.logs(container).decode().strip()
        finally:
            engine.api.remove_container(container, force=True)
    folder = Path(python_packages(recipe, offline, say, version, engine.machine)["PYTHONPATH"])
    return {f"packages/{path.relative_to(folder)}": path for path in folder.rglob("*") if path.is_file()}


def _recipe_dockerfile(recipe: Recipe) -> str:
    if recipe.image:  # only the data folder is added, without RUN: the image may have no shell, and keeps its user
        return f"FROM {recipe.image}\nADD {FOLDERS_ARCHIVE} /\n"
    packages = [*recipe.apt, *(["python3"] if recipe.python else [])]
    check = " && ".join(
        f'{{ command -v "{name}" >/dev/null || {{ echo "the program {name} is missing"; exit 1; }}; }}' for name in recipe.binaries
    )
    return "\n".join(
        [
            f"FROM {recipe.base}",
            *([_apt(packages)] if packages else []),
            *([f"COPY conda {CONDA}", f"ENV PATH={PATH}:{CONDA}/bin"] if recipe.conda else [f"ENV PATH={PATH}"]),
            f"COPY files {FILES}",
            f"COPY bin {PROGRAMS}",
            *([f"COPY packages {PACKAGES}", f"ENV PYTHONPATH={PACKAGES}"] if recipe.packages else []),
            f"RUN mkdir -p {DATA} {CONF} && chmod 1777 {DATA}" + (f" && {check}" if check else ""),
            "",
        ]
    )


def _helper_dockerfile() -> str:
    return "\n".join(
        [
            f"FROM {BASE}",
            _apt(HELPER_PACKAGES),
            f"COPY . {HOME}",
            f"RUN python3 -m compileall -q {HOME}",
            f'CMD ["python3", "-I", "-u", "{AGENT}"]',
            "",
        ]
    )


def _apt(packages: list[str] | tuple[str, ...]) -> str:
    quoted_packages = " ".join(f"'{package}'" for package in packages)
    apt_get = "DEBIAN_FRONTEND=noninteractive apt-get -qq -o Acquire::Retries=3"
    return f"RUN {apt_get} update && {apt_get} install -y --no-install-recommends {quoted_packages} && rm -rf /var/lib/apt/lists/*"


def _helper_files() -> dict[str, bytes]:
    """Return path in the image -> content for the forwarder, the agent and the relay."""
    files = {**_list_files({"agent": _locate_package("splitbrain.nemeses") / "agent"}), **list_relay_files()}
    return {**{name: path.read_bytes() for name, path in files.items()}, "forward.py": pack_script(FORWARDER)}


def list_relay_files() -> dict[str, Path]:
    """Return path beside the agent's folder -> local file for the relay and its libraries, which are located without importing them."""
    libraries = {f"libraries/{name}": _locate_package(name) for name in RELAY_LIBRARIES}
    files = _list_files({"intercept": _locate_package("splitbrain.nemeses") / "intercept", **libraries})
    for folder in libraries.values():  # pamqp reads its version from there when it is imported
        files |= {f"libraries/{path.parent.name}/METADATA": path for path in folder.parent.glob(f"{folder.name}-*.dist-info/METADATA")}
    return {name: path for name, path in files.items() if path.suffix != ".so"}  # bson's is optional, and built for this machine


def _list_files(folders: Mapping[str, Path]) -> dict[str, Path]:
    return {
        f"{name}/{path.relative_to(folder)}": path
        for name, folder in folders.items()
        for path in folder.rglob("*")
        if path.is_file() and path.parent.name != "__pycache__"
    }


def _locate_package(name: str) -> Path:
    spec = importlib.util.find_spec(name)
    assert spec is not None and spec.submodule_search_locations
    return Path(next(iter(spec.submodule_search_locations)))


def _digest(*parts: str) -> str:
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:12]


def _build(engine: Engine, tag: str, dockerfile: str, files: Mapping[str, Path | bytes], folders: Mapping[str, Path] | None = None) -> None:
    """Build an image from files and whole folders; an error shows the build's last lines."""
    with tempfile.TemporaryFile() as context:
        with tarfile.open(fileobj=context, mode="w") as tar:
            _add(tar, "Dockerfile", dockerfile.encode(), 0o644)
            for folder in ("files", "bin", "packages"):
                if f"COPY {folder} " in dockerfile:
                    entry = tarfile.TarInfo(folder)
                    entry.type, entry.mode = tarfile.DIRTYPE, 0o755
                    tar.addfile(entry)
            if FOLDERS_ARCHIVE in dockerfile:
                _add(tar, FOLDERS_ARCHIVE, _archive_data_folder(), 0o644)
            for name, path in (folders or {}).items():
                tar.add(path, name)
            for name, file in sorted(files.items()):
                if isinstance(file, bytes):
                    _add(tar, name, file, 0o644)
                else:
                    _add(tar, name, file.read_bytes(), 0o755 if name.startswith("bin/") or os.access(file, os.X_OK) else 0o644)
        context.seek(0)
        output: list[str] = []
        with engine.translate_errors(f"building the image {tag}"):
            arguments = {"fileobj": context, "custom_context": True, "tag": tag, "rm": True, "forcerm": True, "decode": True}
            # The base image is there already, so no login is needed. The SDK would ask every credential program, and fail if one does.
            engine.api._set_auth_headers = lambda headers: None
            for line in engine.api.build(**arguments, buildargs=_proxies(), timeout=int(BUILD_LIMIT_S)):
                output += [part for part in str(line.get("stream", "")).splitlines() if part.strip()]
                if "error" in line:
                    last_lines = "\n  ".join([*output[-ERROR_CONTEXT_LINES:], str(line["error"])])
                    raise SetupError(
                        f"the image {tag} could not be built; the last lines of the build:\n  {last_lines}\n",
                        "nothing was started",
                        "fix the build error (often the network or a package name), then run again",
                    )


def _archive_data_folder() -> bytes:
    """Return a tar archive with the nodes' data folder, which any user may write to."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        entry = tarfile.TarInfo(DATA.lstrip("/"))
        entry.type, entry.mode = tarfile.DIRTYPE, 0o1777
        tar.addfile(entry)
    return archive.getvalue()


def _proxies() -> dict[str, str]:
    """Return the host's proxy settings for apt in a build, except loopback proxies, which a container cannot reach."""
    return {name: os.environ[name] for name in PROXIES if os.environ.get(name) and not re.search(r"//(localhost|127\.)", os.environ[name])}


def _add(tar: tarfile.TarFile, name: str, content: bytes, mode: int) -> None:
    entry = tarfile.TarInfo(name)
    entry.size, entry.mode = len(content), mode
    tar.addfile(entry, io.BytesIO(content))


def _ensure_base(engine: Engine, base: str, say: Say) -> None:
    """Make sure that the base image exists: pull it if it is missing or emulated, or else build a Debian base from packages."""
    if base == "scratch":
        problem = "a recipe's image cannot be based on scratch, which has no shell"
        raise SetupError(problem, "nothing was started", f"use a base image with /bin/sh, such as {BASE}")
    debian = DEBIAN.fullmatch(DOCKER_HUB_PREFIX.sub("", base))
    with engine.translate_errors(f"looking for {base}"):
        exists = bool(engine.image_id(base))
        if exists and not (debian and _is_emulated(engine, base)):  # another image may exist for only one architecture
            return
    if exists:
        say(f"the local image {base} is for another architecture than the Engine's, in which faults do not work, so it is replaced")
    say(f"pulling the image {base}")
    pull_error = _pull(engine, base)
    if not pull_error:
        return
    if exists:  # the user's image is never replaced by one that is built here
        problem = f"the local image {base} is for another architecture than the Engine's, and none can be pulled: {pull_error}"
        raise SetupError(problem, "nothing was started", f"run `docker pull {base}` with access to a registry, or `docker rmi {base}`")
    if debian is None:
        raise SetupError(f"the image {base} is missing and cannot be pulled: {pull_error}", "nothing was started", f"docker pull {base}")
    if shutil.which("mmdebstrap") is None:
        raise SetupError(
            f"the image {base} is missing and cannot be pulled ({pull_error}); building it needs mmdebstrap",
            "nothing was started",
            f"run `docker pull {base}` with access to a registry, or `apt-get install mmdebstrap`; then run again",
        )
    say(f"it cannot be pulled ({pull_error}): building {debian[0]} from Debian's packages (once, about half a minute)")
    _bootstrap(engine, debian[0], debian[1])


def _pull(engine: Engine, image: str) -> str:
    """Pull an image. Return the error message, or "" on success."""
    registry = auth.resolve_index_name(auth.split_repo_name(image)[0])
    try:
        login, note = auth.load_config().resolve_authconfig(registry) or {}, ""
    except Exception as error:  # a credential program may be missing, fail, or print anything; a public image needs none
        login, note = {}, f"; no login was sent, because Docker's credential program failed: {' '.join(str(error).split())[:200]}"
    failure = _pull_as(engine, image, login)
    return failure and failure + note


def _pull_as(engine: Engine, image: str, login: Mapping[str, str]) -> str:
    repository, tag = split_image_name(image)
    try:
        for line in engine.api.pull(repository, tag=tag, stream=True, decode=True, auth_config=login):
            if "error" in line:
                return " ".join(str(line["error"]).split())[:200]
    except APIError as error:
        return format_api_error(error)[:200]
    except (DockerException, requests.RequestException) as error:
        return " ".join(str(error).split())[:200]
    return ""


def _bootstrap(engine: Engine, image: str, suite: str) -> None:
    repository, tag = split_image_name(image)
    cache_root().mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache_root(), prefix=get_temporary_prefix(cache_root())) as scratch:
        tar = Path(scratch) / "base.tar"
        command = ["mmdebstrap", "--variant=minbase", "--include=ca-certificates,iproute2", *SLIM_OPTIONS, "--format=tar", suite, str(tar)]
        result = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False, stdin=subprocess.DEVNULL)
        if result.returncode:
            last_lines = "\n  ".join(result.stderr.strip().splitlines()[-ERROR_CONTEXT_LINES:])
            raise SetupError(
                f"mmdebstrap could not build {image}; its last lines:\n  {last_lines}\n",
                "nothing was started",
                "check that Debian's mirrors are reachable",
            )
        with engine.translate_errors(f"importing {image}"):
            answer: Any = engine.api.import_image_from_file(str(tar), repository=repository, tag=tag)
        if '"error"' in str(answer):
            raise SetupError(
                f"{image} could not be imported: {str(answer).strip()[:300]}",
                "nothing was started",
                "check whether Docker's disk is full (`docker info` shows its data directory)",
            )


def program_path(recipe: Recipe | None, name: str) -> str:
    """Return a program's path in the image if it comes from a wheel; otherwise its bare name, since it is on PATH."""
    wheels = recipe.wheels if recipe is not None and not recipe.image else ()
    return f"{PROGRAMS}/{name}" if any(name in wheel.binaries for wheel in wheels) else name
