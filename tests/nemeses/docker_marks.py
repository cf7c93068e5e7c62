"""Marks for the tests of disk faults and cluster changes that need Docker."""

from pathlib import Path

import pytest

TOP = Path(__file__).parents[2]


def no_docker():
    import docker

    try:
        docker.from_env(timeout=5).close()
    except Exception as error:
        return f"no Docker Engine: {error}"
    return ""


DOCKER = [pytest.mark.docker, pytest.mark.skipif(bool(no_docker()), reason=no_docker() or "Docker")]
