"""S3: an object store with Amazon's API, such as SeaweedFS, MinIO or a cloud's.

Runs       SeaweedFS: a master with a volume server, a filer, and S3 gateways on all further nodes
Ready      the run's first object can be read through the node, or is reported as missing
Primary    none
Options    version and image (for servers that the run starts); bucket, region, login and TLS; endpoint (for a URL); propagate
Promises   see PROMISES
Log        stderr
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.full_disk import FullDiskActions
from splitbrain.harness.core.protocols.promise import OBJECTS, Promise
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.target_records import Limitations
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import Server, Url, is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import IMAGE_OPTION, TIDY_TIMEOUT_S, Database, choose_recipe, display_name
from splitbrain.targets.s3 import detect, full_disk, objects, preflight, start
from splitbrain.targets.s3.client import S3Client
from splitbrain.targets.s3.connection import NAME_PREFIX, NOT_FOUND, Refused, get_keys, load_library, use_bucket
from splitbrain.targets.s3.url import BUCKET_NAME, read_s3_url
from splitbrain.targets.tls import TLS_OPTIONS

FIRST_WRITE_TIMEOUT_S = 30.0  # SeaweedFS creates volumes for it
MANUAL = "https://docs.aws.amazon.com/AmazonS3/latest/userguide"
PROMISES = (
    Promise(
        "register",
        "linearizable",
        f"{MANUAL}/conditional-writes.html",
        'Of conditional writes to one object, "the first write operation to finish succeeds. Amazon S3 then fails subsequent writes", '
        "and a read returns the latest write. A compatible store is held to Amazon's manual, on which applications rely.",
    ),
    Promise(
        OBJECTS,
        "linearizable",
        f"{MANUAL}/Welcome.html#ConsistencyModel",
        '"Amazon S3 provides strong read-after-write consistency for PUT and DELETE requests", also for listings. A listing is not a '
        "snapshot, so each element of a set is checked by itself. Nothing is promised about a PUT that has not succeeded.",
    ),
)


class S3(Database):
    """The target for an S3 API: a SeaweedFS that the run starts, or any store that is already running."""

    name: ClassVar[str] = "s3"
    title: ClassVar[str] = "S3 object stores (SeaweedFS, MinIO, by URL any other): conditional writes, read and list after write"
    options: ClassVar[Mapping[str, Option]] = {
        "version": Option("4.18", "SeaweedFS version, from conda-forge. 4.09: conditional writes are not atomic", tuple(start.RECIPES)),
        "image": IMAGE_OPTION,
        "endpoint": Option("", "for s3://BUCKET: the store's address, as https://HOST:PORT; several, with commas, for one store"),
        "bucket": Option("", "existing bucket to use in a project's store (default: the run creates and removes its own)"),
        "region": Option("", "region that requests are signed for (default: us-east-1)"),
        "user": Option("", "access key id (default: anonymous)"),
        "password": Option("", "secret access key, as env:NAME (read from the environment variable NAME)", secret=True),
        "token": Option("", "session token of temporary keys, as env:NAME", secret=True),
        "propagate": Option(False, "write even if the bucket's notification or replication rules pass the run's objects on"),
        **TLS_OPTIONS,
        "ready_timeout": Option(60.0, "timeout in seconds for the whole cluster to become ready"),
    }
    workloads: ClassVar[Sequence[str]] = ("register", "set")
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {
        "register": {"cas": True, "create": True},
        "set": {"reads": 0.05, "snapshots": False, "acknowledged_only": True},
    }
    ports: ClassVar[Mapping[str, int]] = start.PORTS
    url_schemes: ClassVar[Sequence[str]] = ("s3",)
    failover_s: ClassVar[float] = 2.0
    elections: ClassVar[bool] = False
    min_nodes: ClassVar[int] = 3
    spread: ClassVar[str] = "a master with a volume server, a filer, and one or more S3 gateways"
    promises: ClassVar[Sequence[Promise]] = PROMISES

    client_type = S3Client
    fully_replicated = False
    load_library = staticmethod(load_library)
    detect_instance = staticmethod(detect.detect_store)
    check_login = staticmethod(preflight.check_login)
    inspect_system = staticmethod(preflight.inspect_store)
    primaries = Target.primaries  # the harness recognises a system without primaries by this default method

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        self._condition_defect = ""  # how the store mishandled conditional writes during the set-up
        self._conditions_sent: set[str] = set()  # by the run's clients
        if options.get("bucket") and not BUCKET_NAME.fullmatch(options["bucket"]):
            raise UsageError(f"{options['bucket']!r} is not the name of a bucket", way_out="give only its name: -o bucket=NAME")
        if options.get("region") and not re.fullmatch(r"[A-Za-z0-9]+(-[A-Za-z0-9]+)*", options["region"]):
            raise UsageError(f"{options['region']!r} is not the name of a region", way_out="write it like us-east-1")
        if options.get("endpoint") and not is_by_url(options):
            raise UsageError("the option endpoint needs a URL", way_out="splitbrain run s3://BUCKET -o endpoint=https://HOST:PORT")

    def limitations(self) -> Limitations:
        """Return why the store that a run starts is not durable."""
        return Limitations(write_loss="SeaweedFS is started with its defaults, which do not sync a write before acknowledging it")

    def recipe(self) -> Recipe:
        """Return the recipe for the chosen version or image of SeaweedFS."""
        return choose_recipe(self.opt, start.RECIPES[self.opt["version"]])

    def role(self, index: int) -> str:
        """Return which of SeaweedFS's servers the node runs."""
        return start.ROLES[min(index, len(start.ROLES) - 1)]

    def holds_data(self, node: Node) -> bool:
        """Return True: the objects are on servers without an S3 endpoint too."""
        return True

    def serves(self, node: Node) -> bool:
        """Return whether the node has an S3 endpoint."""
        return node.instance.serves if node.instance is not None else node.role not in ("storage", "filer")

    def service(self, node: Node, site: Site) -> Service:
        """Return the command of the node's server."""
        if self.opt["bucket"]:
            raise UsageError("a store that the run starts has no bucket yet", way_out="omit -o bucket")
        return start.build_service(node, site, *get_keys(node, self.opt))

    @classmethod
    def read_url(cls, url: Url, options: Mapping[str, Any]) -> list[Server]:
        """Return the endpoints of `s3://BUCKET`."""
        return read_s3_url(url, options)

    def list_writes(self, prefix: str) -> list[str]:
        """Describe the run's objects."""
        name = NAME_PREFIX + prefix
        place = f"bucket {self.opt['bucket']}" if self.opt["bucket"] else f"new bucket {name.rstrip('-')}"
        return [f"small objects named {self.opt.get('folder', '')}{name}… in the {place}"]

    def list_statements(self, prefix: str) -> list[str]:
        """Return the requests of a run that change something."""
        name = NAME_PREFIX + prefix
        bucket = f"/{self.opt['bucket'] or name.rstrip('-')}"
        path = f"{bucket}/{self.opt.get('folder', '')}{name}"
        marker = path + objects.MARKER
        first = f"DELETE {marker}  (before it exists, to check the permission)" if self.opt["bucket"] else f"PUT {bucket}"
        return [
            first,
            f"PUT {marker}  (also with true and false conditions)",
            f"PUT {path}…  (the load: about 30 bytes each, some with If-Match or If-None-Match)",
            f"DELETE {path}…  (with -w removes, or if the store cannot delete several objects at once)",
            f"POST {bucket}?delete  (the clean-up: all versions of {path.removeprefix(bucket + '/')}…)",
            *([] if self.opt["bucket"] else [f"DELETE {bucket}"]),
        ]

    def client(self, access: Access) -> S3Client:
        """Return a client that records which conditions it sends."""
        client = S3Client(access)
        client.conditions_sent = self._conditions_sent
        return client

    async def figures(self, access: Access) -> Mapping[str, Any]:
        """Return how the store mishandles conditional writes, if it does. That explains a violation only if the workload used them."""
        if not self._condition_defect or access.node != next(filter(self.serves, access.site.nodes)):
            return {}
        hint = "do not rely on conditional writes with this store, or upgrade it; -w cas=false tests its plain reads and writes"
        return {"warning": self._condition_defect, **({"explains": hint} if self._conditions_sent else {})}

    async def check_ready(self, access: Access) -> str | None:
        """Return None if the node answers a read of the run's first object, even that it is missing."""
        try:
            if self.serves(access.node):
                await use_bucket(access, lambda bucket: bucket.get(objects.MARKER))
        except Refused as error:
            return None if error.code in NOT_FOUND else str(error)
        return None

    async def set_up(self, site: Site) -> None:
        """Write the first object, try conditions on it, and check that all nodes have it: unrelated stores would seem to lose data."""
        first, *others = filter(self.serves, site.nodes)
        await use_bucket(self.access(first, site, FIRST_WRITE_TIMEOUT_S), objects.write_marker)
        self._condition_defect = await use_bucket(self.access(first, site, scale_limit(TIDY_TIMEOUT_S)), objects.find_condition_defect)
        for node in others:
            try:
                await use_bucket(self.access(node, site), lambda bucket: bucket.call("head_object", Key=bucket.prefix + objects.MARKER))
            except Refused as error:
                problem = f"{display_name(node)} lacks what was written to {display_name(first)} ({error})"
                raise Definite(f"{problem}; if they are separate stores, select one") from error

    def full_disk_actions(self) -> FullDiskActions:
        """Return large writes."""
        return FullDiskActions(full_disk.write_ballast)

    async def version(self, access: Access) -> str:
        """Return SeaweedFS's version. Other stores do not report theirs."""
        response = await use_bucket(access, lambda bucket: bucket.call("list_objects_v2", Prefix=bucket.prefix, MaxKeys=1))
        return preflight.parse_version(response)

    async def find_runs(self, site: Site) -> Sequence[str]:
        """Return the ids of the runs that have objects in the bucket."""
        return await use_bucket(self.access(site.nodes[0], site, scale_limit(TIDY_TIMEOUT_S)), objects.find_runs, "check")

    async def tidy(self, site: Site, prefix: str) -> int:
        """Remove the run's objects through the first node that answers."""
        return await self.tidy_on_any_server(site, prefix, "no node serves S3")

    async def remove_run(self, access: Access, prefix: str) -> int:
        """Remove the run's objects and its own bucket, and return the number of objects."""
        return await use_bucket(access, objects.remove_run, prefix.rstrip("-"))
