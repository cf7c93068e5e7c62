"""Sound Compose projects whose whole table is both tested and timed. Each function writes one into a folder, and returns its file."""

import shutil
import subprocess
from pathlib import Path

import yaml

from splitbrain.harness.clusters.install.recipes import python_packages
from splitbrain.harness.core.protocols.recipe import Recipe
from testkit.harness.copies import prepare_image, write_compose
from testkit.harness.official_images import build_stand_in

TOP = Path(__file__).parents[2]
PATRONI = TOP / "examples" / "patroni"
SENTINEL = TOP / "bench" / "sentinel" / "compose.yaml"
INITIATE = """
import pymongo
members = [{"_id": n, "host": f"mongo{n}"} for n in (1, 2, 3)]
first = pymongo.MongoClient("mongo1", directConnection=True)
if "setName" not in first.admin.command("hello") and not first.local.system.replset.find_one():
    first.admin.command("replSetInitiate", {"_id": "rs0", "members": members, "settings": {"electionTimeoutMillis": 4000}})
"""


def write_postgres(folder):
    server = {
        "image": build_stand_in("postgres"),
        "restart": "unless-stopped",
        "environment": {"POSTGRES_PASSWORD": "not-a-secret"},
        "volumes": ["data:/var/lib/postgresql/data"],
    }
    return write_compose(folder, {"db": server}, volumes={"data": {}})


def write_etcd(folder):
    image = _build_patroni_image()
    names = ["etcd1", "etcd2", "etcd3"]
    shared = ["etcd", "--data-dir=/data", "--listen-client-urls=http://0.0.0.0:2379", "--listen-peer-urls=http://0.0.0.0:2380"]
    shared.append("--initial-cluster=" + ",".join(f"{name}=http://{name}:2380" for name in names))
    services = {}
    for name in names:
        own = [f"--name={name}", f"--advertise-client-urls=http://{name}:2379", f"--initial-advertise-peer-urls=http://{name}:2380"]
        services[name] = {"image": image, "command": [*shared, *own], "volumes": [f"{name}:/data"], "restart": "unless-stopped"}
    return write_compose(folder, services, volumes={name: {} for name in names})


def write_mongodb(folder):
    names = ["mongo1", "mongo2", "mongo3"]
    command = ["mongod", "--replSet=rs0", "--bind_ip_all", "--dbpath=/data", "--wiredTigerCacheSizeGB=0.25"]
    member = {"image": prepare_image("mongodb"), "command": command, "restart": "unless-stopped"}
    services = {name: {**member, "volumes": [f"{name}:/data"]} for name in names}
    services["initiate"] = {
        "image": _build_patroni_image(),
        "command": ["python3", "-c", INITIATE],
        "environment": {"PYTHONPATH": "/packages"},
        "volumes": [_mount_package("pymongo")],
        "depends_on": names,
        "restart": "on-failure",
    }
    return write_compose(folder, services, volumes={name: {} for name in names})


def write_synchronous_patroni(folder):
    settings = shutil.copytree(PATRONI / "config", folder / "config") / "patroni.yml"
    config = yaml.safe_load(settings.read_text())
    config["bootstrap"]["dcs"] |= {"synchronous_mode": True, "synchronous_mode_strict": True, "failsafe_mode": True}
    settings.write_text(yaml.safe_dump(config))
    project = yaml.safe_load((PATRONI / "compose.yaml").read_text())
    services, image = project["services"], _build_patroni_image()
    del services["pgbouncer"]
    for service in services.values():
        del service["build"]
        service["image"] = image
    for name in ("pg1", "pg2", "pg3"):  # Debian's Patroni 3.0.2 has a bug that loses writes when the primary freezes
        services[name]["command"] = ["python3", "/packages/bin/patroni", "/config/patroni.yml"]
        services[name]["environment"]["PYTHONPATH"] = "/packages"
        services[name]["volumes"].append(_mount_package("patroni==4.1.6"))
    return write_compose(folder, services, volumes=project["volumes"])


def write_sentinel(folder):
    """Unlike the others, this one loses writes."""
    file = folder / "compose.yaml"
    file.write_text(SENTINEL.read_text().replace("image: redis", f"image: {build_stand_in('redis')}"))
    return file


def _build_patroni_image():
    """Return the image of Patroni's example, which also has etcd, HAProxy and Python."""
    prepare_image()  # also provides Debian's image
    return subprocess.check_output(["docker", "build", "--quiet", PATRONI], text=True).strip()


def _mount_package(requirement):
    """Return a volume that has a package from PyPI in /packages."""
    return python_packages(Recipe(packages=(requirement,)), False, print)["PYTHONPATH"] + ":/packages:ro"
