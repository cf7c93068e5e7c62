"""Makes a store need space. It may refuse the write, or only log the full drive and use its others, as a MinIO cluster does."""

from __future__ import annotations

from splitbrain.harness.core.errors import Indefinite
from splitbrain.harness.core.protocols.full_disk import BALLAST_BYTES
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.s3.connection import Bucket, use_bucket
from splitbrain.targets.s3.objects import NO_SPACE


async def write_ballast(access: Access) -> str:
    """Overwrite a large object that no client reads. Return the store's answer if that says that it is full, else ""."""
    try:
        await use_bucket(access, _put_ballast)
    except Indefinite as error:
        if not NO_SPACE.match(str(error)):
            raise
        return str(error)
    return ""


def _put_ballast(bucket: Bucket) -> None:
    bucket.call("put_object", Key=f"{bucket.prefix}ballast", Body=bytes(BALLAST_BYTES))
