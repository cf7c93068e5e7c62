"""Reads `s3://BUCKET/FOLDER`, and finds the endpoint, keys, region and CA where the AWS command line finds them.

There is no default endpoint, and no metadata service is asked for keys, so a run reaches only what its user has named.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.urls import Server, Url, parse_url
from splitbrain.targets.database import first_env
from splitbrain.targets.s3.connection import load_library

BUCKET_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{1,253}[A-Za-z0-9]")
ENDPOINT_HINT = "add -o endpoint=https://HOST:PORT, or set AWS_ENDPOINT_URL; Amazon's is https://s3.REGION.amazonaws.com"
METADATA_PROVIDERS = ("iam-role", "container-role")


def read_s3_url(url: Url, options: Mapping[str, Any]) -> list[Server]:
    """Return a server for each endpoint. Raise UsageError if there is none, or the AWS configuration cannot be used."""
    load_library()
    import botocore.exceptions
    import botocore.session

    url.check_parameters("endpoint", "region", "profile")
    (bucket, port), *others = url.hosts
    if port or others or not BUCKET_NAME.fullmatch(bucket):
        raise UsageError("an s3:// URL names a bucket, not a host and port", way_out=f"write s3://BUCKET, and {ENDPOINT_HINT}")
    try:
        session = botocore.session.Session(profile=url.parameters.get("profile"))
        profile = session.get_scoped_config()
        endpoints = options.get("endpoint") or url.parameters.get("endpoint") or _find_endpoint(profile)
        if not endpoints:
            raise UsageError(f"no endpoint is given for s3://{bucket}", way_out=ENDPOINT_HINT)
        login = {"user": url.user, "password": url.password} if url.user or options.get("user") else _find_keys(session)
    except (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError) as error:
        reason = str(error).splitlines()[0].rstrip(".")
        raise UsageError(f"the AWS configuration cannot be used: {reason}", way_out="check it with `aws configure list`") from error
    region = url.parameters.get("region") or os.environ.get("AWS_REGION") or session.get_config_variable("region")
    found = {"bucket": bucket, "folder": url.path.rstrip("/") + "/" if url.path.strip("/") else "", "region": region, **login}
    found["database"] = bucket + "/" + found["folder"]  # tells `heal` which runs wrote here
    tls = {"tls": True, "verify": "full", "ca": session.get_config_variable("ca_bundle")}
    return [_read_endpoint(endpoint, found, tls) for endpoint in endpoints.split(",")]


def _find_endpoint(profile: Mapping[str, Any]) -> str:
    return first_env(os.environ, ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL")) or str(profile.get("endpoint_url", ""))


def _find_keys(session: Any) -> dict[str, str]:
    """Return the keys from the environment or the profile; {} if there are none, for anonymous requests."""
    session.set_config_variable("defaults_mode", "legacy")
    for name in METADATA_PROVIDERS:
        session.get_component("credential_provider").remove(name)
    if (credentials := session.get_credentials()) is None:
        return {}
    keys = credentials.get_frozen_credentials()
    return {"user": keys.access_key, "password": keys.secret_key, "token": keys.token}


def _read_endpoint(text: str, options: Mapping[str, Any], tls: Mapping[str, Any]) -> Server:
    endpoint = parse_url(text) if text.lower().startswith(("http://", "https://")) else None
    if endpoint is None or endpoint.user or endpoint.password or endpoint.path or endpoint.parameters or not endpoint.hosts[0][0]:
        raise UsageError("the endpoint is not of the form https://HOST:PORT or http://HOST:PORT", way_out=ENDPOINT_HINT)
    host, port = endpoint.hosts[0]
    return Server(host, port or 443, {**options, **tls}) if endpoint.scheme == "https" else Server(host, port or 80, options)
