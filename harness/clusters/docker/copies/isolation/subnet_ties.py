"""Finds what ties a project to its fixed subnets. If nothing does, further copies can have other ones (`subnet_move.py`).

A *tie* is a clause that says what may name one of their addresses. In another subnet that would lead nowhere, and cause or hide a finding.
"""

from __future__ import annotations

import contextlib
import json
import posixpath
import tarfile
import time
from collections.abc import Sequence
from copy import deepcopy
from ipaddress import ip_network
from pathlib import PurePosixPath

from docker.types import Mount

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.isolation.address_patterns import AddressPatterns
from splitbrain.harness.clusters.docker.copies.isolation.address_search import AddressSearch, Mention, SearchAbandoned
from splitbrain.harness.clusters.docker.copies.isolation.binds import list_source_paths
from splitbrain.harness.clusters.docker.copies.isolation.images import list_image_users
from splitbrain.harness.clusters.docker.copies.isolation.networks import list_fixed_subnets
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.engine import Engine, root_cause
from splitbrain.harness.clusters.docker.engine.helper import create_unstarted
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.nodes.watch import DOCKER_ERRORS
from splitbrain.harness.core.protocols.copies import Copy, FixedSubnets
from splitbrain.harness.core.util.formatting import print_progress

MAX_SEARCH_S = 30.0  # rows side by side would hardly save more
SOURCES = "/source"


def describe_fixed_subnets(blueprint: Blueprint, set_up: str) -> FixedSubnets | None:
    """Return what `find_subnet_tie` needs, or None without such a subnet. The copy must have its images, but no private files yet."""
    subnets = list_fixed_subnets(blueprint.model)
    if not subnets:
        return None
    images = {user["image"] for user in list_image_users(blueprint.model["services"]).values()}
    tie = "--set-up may use its addresses" if set_up else _find_tie_in_settings(blueprint, subnets)
    return FixedSubnets(tuple(subnets), tie, tuple(list_source_paths(blueprint)), tuple(sorted(images)))


def find_subnet_tie(copy: Copy, options: object) -> str:
    """Return the tie of a copy with fixed subnets, or "". `options` are the user's, as JSON values. This reads all of its images."""
    fixed = copy.fixed_subnets
    assert fixed is not None
    if fixed.tie:
        return fixed.tie
    patterns = AddressPatterns(fixed.subnets)
    if text := patterns.find_reference(json.dumps(options, default=str).encode()):
        return f"an option names {text}"
    print_progress(f"searching the images and mounted files for addresses in {' or '.join(fixed.subnets)}")
    search = AddressSearch(patterns, time.monotonic() + MAX_SEARCH_S)
    try:
        with contextlib.closing(Engine()) as engine:
            return _find_tie_in_mounts(engine, copy.id, fixed, search) or _find_tie_in_images(engine, copy.id, fixed, search)
    except (SearchAbandoned, tarfile.TarError, *DOCKER_ERRORS) as error:
        return f"not all files could be searched for its addresses: {root_cause(error)}"


def _find_tie_in_settings(blueprint: Blueprint, subnets: Sequence[str]) -> str:
    try:
        patterns = AddressPatterns(subnets)
    except ValueError:
        return "only an IPv4 subnet can be replaced"
    if not all(ip_network(subnet, strict=False).is_private for subnet in subnets):
        return "servers may treat its public addresses otherwise than private ones"
    model = blueprint.model
    texts = {f"the service {name}": json.dumps(_drop_harmless(service)) for name, service in model["services"].items()}
    texts["a config or secret"] = json.dumps([model.get("configs"), model.get("secrets")])
    for folder in blueprint.original_folders:
        texts |= {f"{folder.path}/{name} of {folder.owner}": text for name, text in folder.files.items()}
    for owner, text in texts.items():
        if found := patterns.find_reference(text.encode(errors="replace")):
            return f"{owner} names {found}"
    return ""


def _drop_harmless(service: Model) -> Model:
    """Return a service without the addresses that move along, and without its image's tag, which may look like the start of one."""
    service = deepcopy(service)
    del service["image"]
    for settings in service.get("networks", {}).values():
        settings.pop("ipv4_address", None)
    return service


def _find_tie_in_mounts(engine: Engine, copy_id: str, fixed: FixedSubnets, search: AddressSearch) -> str:
    if not fixed.paths:
        return ""
    mounts = [Mount(f"{SOURCES}/{index}", path, type="bind", read_only=True) for index, path in enumerate(fixed.paths)]
    with create_unstarted(engine, copy_id, helper_tag(), mounts) as container:
        mention = _search_download(engine, search, f"{container}/archive?path={SOURCES}")
    if mention is None:
        return ""
    _, index, *names = PurePosixPath(mention.file).parts
    return f"{posixpath.join(fixed.paths[int(index)], *names)} names {mention.text}"


def _find_tie_in_images(engine: Engine, copy_id: str, fixed: FixedSubnets, search: AddressSearch) -> str:
    for image in fixed.images:
        if text := search.patterns.find_reference(json.dumps(engine.api.inspect_image(image)["Config"]).encode()):
            return f"the image {image} names {text}"
        with create_unstarted(engine, copy_id, image) as container:
            mention = _search_download(engine, search, f"{container}/export")
        if mention is not None:
            return f"/{mention.file} in the image {image} names {mention.text}"
    return ""


def _search_download(engine: Engine, search: AddressSearch, resource: str) -> Mention | None:
    """The SDK's own calls cannot hang up early, and until then the Engine would not remove the container."""
    api = engine.api
    url = f"{api.base_url}/v{api.api_version}/containers/{resource}"
    with api.get(url, stream=True, timeout=api.timeout, headers={"Accept-Encoding": "identity"}) as response:
        response.raise_for_status()
        return search.search_tar(response.raw)
