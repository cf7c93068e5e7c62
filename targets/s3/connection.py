"""One connection to an S3 endpoint through boto3, and which errors rule out that a request took effect.

boto3 always gets an endpoint and either keys or the order not to sign, so it never falls back to Amazon's endpoint, a metadata service or
the user's AWS configuration. Its retries are off.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import os
import threading
import warnings
from collections.abc import Callable, Iterator, Mapping
from functools import cache
from http import HTTPStatus
from typing import Any, TypeVar

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.settings.urls import Server, is_by_url
from splitbrain.harness.core.util.install import install_hint
from splitbrain.harness.core.util.user_code import call_in_thread
from splitbrain.targets.database import import_library
from splitbrain.targets.tls import get_tls_files, get_verify_mode, uses_tls

T = TypeVar("T")
PORT = 8333
REQUIREMENT = "boto3>=1.36"
NAME_PREFIX = "splitbrain-"  # with the run's id, it begins the names of a run's objects, and is the name of its bucket
STARTED_KEYS = ("splitbrain", "not-a-secret")
CONFLICTS = ("PreconditionFailed", "ConditionalRequestConflict")
NOT_FOUND = ("NoSuchKey", "NoSuchBucket", "404")  # the answer to HEAD has no body, so its code is the status
BAD_LOGIN = ("InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "ExpiredToken")
DENIED = ("AccessDenied", "AllAccessDisabled", "403")
NOT_CONFIGURED = (  # the bucket lacks the setting that was asked for, or the store lacks the feature
    *("ObjectLockConfigurationNotFoundError", "ReplicationConfigurationNotFoundError", "NoSuchLifecycleConfiguration"),
    *("NoSuchBucketPolicy", "NotImplemented"),
)
REFUSALS = (*CONFLICTS, *NOT_FOUND, *BAD_LOGIN, *DENIED, *NOT_CONFIGURED, "BucketAlreadyOwnedByYou", "BucketAlreadyExists")
_session_lock = threading.Lock()  # a session must not create clients in two threads at once


class Refused(Definite):
    """The server refused the request with this error code."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


def load_library() -> Any:
    """Import boto3. Raise UsageError if it is not installed, or too old for conditional writes."""
    boto3 = import_library("boto3", library_name="boto3", requirement=REQUIREMENT, target="s3")
    if [int(part) for part in boto3.__version__.split(".")[:2]] < [1, 36]:
        raise UsageError(f"the target s3 requires {REQUIREMENT}, not {boto3.__version__}", way_out=install_hint(REQUIREMENT))
    return boto3


@cache
def _get_session() -> Any:
    """Return a session that ignores the user's AWS profile. It is shared, since loading the description of the API is slow."""
    import botocore.session

    no_file = (None, None, os.devnull, None)
    unconfigured = {"profile": (None, None, None, None), "config_file": no_file, "credentials_file": no_file}
    return load_library().session.Session(botocore_session=botocore.session.Session(unconfigured))


def get_keys(node: Node, options: Mapping[str, Any]) -> tuple[str, str]:
    """Return the access key and its secret. A gateway that the run starts always has keys, since new versions deny anonymous requests."""
    is_started = node.instance is None and node.role == "gateway"
    return (options["user"], options["password"]) if options["user"] or not is_started else STARTED_KEYS


def _create_client(access: Access) -> Any:
    import botocore.config

    options, files = access.connection_options, get_tls_files(access.connection_options)
    address = Server(*access.named_endpoint(access.node.port("client", PORT))).label
    verify, (user, password) = get_verify_mode(options), get_keys(access.node, options)
    config = botocore.config.Config(
        retries={"total_max_attempts": 1, "mode": "standard"},
        connect_timeout=access.timeout_s,
        read_timeout=access.timeout_s,
        signature_version="s3v4" if user else botocore.UNSIGNED,
        s3={"addressing_style": "path"},
        client_cert=(files.cert, files.key) if files.cert else None,
        proxies={},
        defaults_mode="legacy",  # "auto" would ask the metadata service
        use_fips_endpoint=False,
        use_dualstack_endpoint=False,
        request_checksum_calculation="when_required",
        response_checksum_validation="when_required",
    )
    client = _get_session().client(
        "s3",
        options["region"] or "us-east-1",
        endpoint_url=f"{'https' if uses_tls(options) else 'http'}://{address}",
        verify=verify != "none" and (files.ca or True),
        aws_access_key_id=user or "anonymous",
        aws_secret_access_key=password,
        aws_session_token=options["token"] or None,
        config=config,
    )
    if uses_tls(options) and verify == "none":
        warnings.filterwarnings("ignore", "Unverified HTTPS request")
    elif uses_tls(options) and not is_by_url(options):  # a container is reached by address; boto3 has no setting for this
        client._endpoint.http_session._manager.connection_pool_kw["assert_hostname"] = False
    client.meta.events.register("before-sign.s3.DeleteObjects", _add_content_md5)
    return client


def _add_content_md5(request: Any, **_: Any) -> None:
    """Add the checksum that stores from before 2025 require for this request, and that boto3 no longer sends."""
    request.headers["Content-MD5"] = base64.b64encode(hashlib.md5(request.body, usedforsecurity=False).digest()).decode()


@contextlib.contextmanager
def _translate_errors() -> Iterator[None]:
    """Turn boto3's errors into Definite if the request was not sent or was refused, and otherwise into Indefinite."""
    from botocore import exceptions

    try:
        yield
    except exceptions.EndpointConnectionError as error:
        raise ConnectionRefusedError("not sent: the connection failed") from error
    except exceptions.ConnectTimeoutError as error:
        raise Definite("not sent: connecting timed out") from error
    except exceptions.ClientError as error:
        details = error.response.get("Error", {})
        code = str(details.get("Code") or error.response.get("ResponseMetadata", {}).get("HTTPStatusCode"))
        text = f"{code}: {str(details.get('Message') or 'no message').rstrip('.')}"
        raise Refused(code, text) if code in REFUSALS else Indefinite(text) from error
    except Exception as error:  # also those of urllib3 and of the XML parser; the message would contain the relay's address
        raise Indefinite(f"no usable answer: {name_error(error)}") from error


class Bucket:
    """The run's objects, as seen through one node. Calls block.

    name    the user's bucket, or else the run's own
    prefix  how the names of the run's objects begin. They have no further slash, since some stores keep emptied folders.
    """

    def __init__(self, access: Access, run_id: str = "") -> None:
        options, own_name = access.connection_options, NAME_PREFIX + (run_id or access.site.run_id)
        self.is_own = not options["bucket"]
        self.name, self.folder = options["bucket"] or own_name, options.get("folder", "")
        self.prefix = f"{self.folder}{own_name}-"
        self._keys = get_keys(access.node, options)
        with _session_lock:
            self.client = _create_client(access)

    def close(self) -> None:
        """Close the connection."""
        self.client.close()

    def call(self, operation: str, **parameters: Any) -> Any:
        """Send one request about the bucket, and return the response, with its body read."""
        with _translate_errors():
            bucket = {} if operation == "list_buckets" else {"Bucket": self.name}
            response = getattr(self.client, operation)(**bucket, **parameters)
            return response | {"Body": response["Body"].read()} if "Body" in response else response

    def get_path(self, path: str) -> bytes:
        """Send a signed GET request outside the S3 API, and return the body. Raise Definite unless the status is 200."""
        from botocore import auth, awsrequest, credentials

        request = awsrequest.AWSRequest("GET", self.client.meta.endpoint_url + path)
        with _translate_errors():
            auth.S3SigV4Auth(credentials.Credentials(*self._keys), "s3", self.client.meta.region_name).add_auth(request)
            response = self.client._endpoint.http_session.send(request.prepare())  # with the client's TLS settings and timeouts
        if response.status_code != HTTPStatus.OK:
            raise Definite(f"GET {path} returned status {response.status_code}")
        return bytes(response.content)

    def get(self, name: str) -> Any:
        """Return the response for one of the run's objects, or None if it does not exist."""
        try:
            return self.call("get_object", Key=self.prefix + name)
        except Refused as error:
            if error.code != "NoSuchKey":
                raise
            return None

    def list_pages(self, operation: str, prefix: str) -> list[Any]:
        """Return all pages of a listing."""
        with _translate_errors():
            return list(self.client.get_paginator(operation).paginate(Bucket=self.name, Prefix=prefix))

    def list_keys(self, prefix: str) -> list[str]:
        """Return the keys of the objects with this prefix."""
        return [each["Key"] for page in self.list_pages("list_objects_v2", prefix) for each in page.get("Contents", ())]


async def use_bucket(access: Access, action: Callable[[Bucket], T], run_id: str = "") -> T:
    """Call a blocking function with a new connection, in a thread."""

    def connect_and_call() -> T:
        with contextlib.closing(Bucket(access, run_id)) as bucket:
            return action(bucket)

    return await call_in_thread(connect_and_call)
