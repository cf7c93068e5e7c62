"""Finds what ties a project to its fixed subnets. If nothing does, further copies can have other ones (`subnet_move.py`).

A *tie* is a clause that says what may name one of their addresses. In another subnet that would lead nowhere, and cause or hide a finding.
"""

from __future__ import annotations

import contextlib
import json
import os
import posixpath
import secrets
import tarfile
import time
from collections.abc import Iterator, Sequence
from copy import deepcopy
from pathlib import PurePosixPath

from docker.types import Mount

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.isolation.address_search import AddressSearch, Mention, SearchAbandoned
from splitbrain.harness.clusters.docker.copies.isolation.binds import list_source_paths
from splitbrain.harness.clusters.docker.copies.isolation.images import list_image_mounts
from splitbrain.harness.clusters.docker.copies.isolation.networks import list_fixed_subnets
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.engine import Engine, root_cause, run_labels
from splitbrain.harness.clusters.docker.engine.helper import remove_container
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.nodes.watch import DOCKER_ERRORS
from splitbrain.harness.core.protocols.copies import Copy, FixedSubnets

MAX_SEARCH_S = 30.0  # rows side by side would hardly save more
SOURCES = "/source"


def describe_fixed_subnets(blueprint: Blueprint, set_up: str) -> FixedSubnets | None:
    """Return what `find_subnet_tie` needs, or None without such a subnet. The copy must have its images, but no private files yet."""
    subnets = list_fixed_subnets(blueprint.model)
    if not subnets:
        return None
    services = blueprint.model["services"].values()
    images = {service["image"] for service in services} | {mount["source"] for service in services for mount in list_image_mounts(service)}
    tie = "--set-up may use its addresses" if set_up else _find_tie_in_settings(blueprint, subnets)
    return FixedSubnets(tuple(subnets), tie, tuple(list_source_paths(blueprint)), tuple(sorted(images)))


def find_subnet_tie(copy: Copy, options: object) -> str:
    """Return the tie of a copy with fixed subnets, or "". `options` are the user's, as JSON values. This reads all of its images."""
    fixed = copy.fixed_subnets
    assert fixed is not None
    if fixed.tie:
        return fixed.tie
    if text := AddressSearch(fixed.subnets, finds_ranges=True).search_text(json.dumps(options).encode()):
        return f"an option names {text}"
    deadline = time.monotonic() + MAX_SEARCH_S
    try:
        with contextlib.closing(Engine()) as engine:
            return _find_tie_in_mounts(engine, copy.id, fixed, deadline) or _find_tie_in_images(engine, copy.id, fixed, deadline)
    except (SearchAbandoned, tarfile.TarError, *DOCKER_ERRORS) as error:
        return f"not all files could be searched for its addresses: {root_cause(error)}"


def _find_tie_in_settings(blueprint: Blueprint, subnets: Sequence[str]) -> str:
    try:
        search = AddressSearch(subnets, finds_ranges=True)
    except ValueError:
        return "only an IPv4 subnet can be replaced"
    model = blueprint.model
    texts = {f"the service {name}": json.dumps(_drop_own_addresses(service)) for name, service in model["services"].items()}
    texts["a config or secret"] = json.dumps([model.get("configs"), model.get("secrets")])
    for folder in blueprint.original_folders:
        texts |= {f"{folder.path}/{name} of {folder.owner}": text for name, text in folder.files.items()}
    for owner, text in texts.items():
        if found := search.search_text(text.encode(errors="replace")):
            return f"{owner} names {found}"
    return ""


def _drop_own_addresses(service: Model) -> Model:
    service = deepcopy(service)
    for settings in service.get("networks", {}).values():
        settings.pop("ipv4_address", None)
    return service


def _find_tie_in_mounts(engine: Engine, copy_id: str, fixed: FixedSubnets, deadline: float) -> str:
    if not fixed.paths:
        return ""
    search = AddressSearch(fixed.subnets, finds_ranges=True, deadline=deadline)
    mounts = [Mount(f"{SOURCES}/{index}", path, type="bind", read_only=True) for index, path in enumerate(fixed.paths)]
    with _create_container(engine, copy_id, helper_tag(), mounts) as container:
        mention = _search_download(engine, search, f"{container}/archive?path={SOURCES}")
    if mention is None:
        return ""
    _, index, *names = PurePosixPath(mention.file).parts
    return f"{posixpath.join(fixed.paths[int(index)], *names)} names {mention.text}"


def _find_tie_in_images(engine: Engine, copy_id: str, fixed: FixedSubnets, deadline: float) -> str:
    search = AddressSearch(fixed.subnets, finds_ranges=False, deadline=deadline)  # most images list the private ranges somewhere
    for image in fixed.images:
        if text := search.search_text(json.dumps(engine.api.inspect_image(image)["Config"]).encode()):
            return f"the image {image} names {text}"
        with _create_container(engine, copy_id, image) as container:
            mention = _search_download(engine, search, f"{container}/export")
        if mention is not None:
            return f"/{mention.file} in the image {image} names {mention.text}"
    return ""


@contextlib.contextmanager
def _create_container(engine: Engine, copy_id: str, image: str, mounts: Sequence[Mount] = ()) -> Iterator[str]:
    """Yield a container that is never started. It has the copy's labels, so it goes with that if this process dies."""
    name, labels = f"sb-once-{secrets.token_hex(4)}", run_labels(copy_id, os.getpid(), "once")
    host = engine.api.create_host_config(network_mode="none", mounts=list(mounts))
    try:
        engine.api.create_container(image, entrypoint=["/never-started"], name=name, labels=labels, host_config=host)
        yield name
    finally:
        remove_container(engine, name)


def _search_download(engine: Engine, search: AddressSearch, resource: str) -> Mention | None:
    """The SDK's own calls cannot hang up early, and until then the Engine would not remove the container."""
    api = engine.api
    url = f"{api.base_url}/v{api.api_version}/containers/{resource}"
    with api.get(url, stream=True, timeout=api.timeout, headers={"Accept-Encoding": "identity"}) as response:
        response.raise_for_status()
        return search.search_tar(response.raw)
