"""Races a conditional PUT with a plain one on MinIO. If both succeed, the plain one came second, so its body must be the one that is read.

python race.py            on a versioned bucket, the plain PUT is sometimes lost
python race.py control    on a bucket without versions, it never is

Needs boto3, and `minio` on the PATH. It starts a server of its own on loopback.
"""

import contextlib
import os
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

import boto3
from botocore.exceptions import BotoCoreError, ClientError

SETTINGS = {"MINIO_ROOT_USER": "tester", "MINIO_ROOT_PASSWORD": "no-secret", "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


def race(first, second):
    for _ in range(100):
        with contextlib.suppress(BotoCoreError, ClientError):
            first.create_bucket(Bucket="race")
            break
        time.sleep(0.2)
    if "control" not in sys.argv:
        first.put_bucket_versioning(Bucket="race", VersioningConfiguration={"Status": "Enabled"})
    bodies = []
    with ThreadPoolExecutor(2) as pool:
        for place in ({"Bucket": "race", "Key": str(number)} for number in range(250)):
            tag = first.put_object(**place, Body=b"old")["ETag"]
            conditional = pool.submit(first.put_object, **place, Body=b"conditional", IfMatch=tag)
            pool.submit(second.put_object, **place, Body=b"plain").result()
            if conditional.exception() is None:
                bodies.append(first.get_object(**place)["Body"].read())
    print(f"both PUTs succeeded {len(bodies)} times, and the plain one was lost {len(bodies) - bodies.count(b'plain')} times")


with tempfile.TemporaryDirectory() as folder:
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    command = ["minio", "server", "--quiet", "--address", address, "--certs-dir", f"{folder}/certs", f"{folder}/data"]
    server = subprocess.Popen(command, env=os.environ | SETTINGS, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        keys = {"aws_access_key_id": "tester", "aws_secret_access_key": "no-secret", "region_name": "us-east-1"}
        race(*(boto3.client("s3", endpoint_url=f"http://{address}", **keys) for _ in range(2)))
    finally:
        server.kill()
        server.wait()
