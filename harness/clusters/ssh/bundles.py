"""The programs and files that each version of a target needs on ssh hosts, bundled in one folder of the run's directory.

Nothing is installed on a host, so the programs of all versions that a node may run are copied there. They come from the local cache, which
`prepare` fills before the run. Python is the host's own python3.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple

from splitbrain.harness.clusters.install.recipes import local_programs, python_packages, recipe_hash
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.target import Target

NO_FILES: Mapping[str, Path] = MappingProxyType({})


class Bundle(NamedTuple):
    """One recipe's programs, files and Python packages: their local paths, and their folder on every host."""

    folder: str
    programs: Mapping[str, Path]
    files: Mapping[str, Path]
    packages: Mapping[str, Path] = NO_FILES  # path below their folder -> file

    def program(self, name: str) -> str:
        """Return the remote path of a program; python3 is the host's own."""
        return f"{self.folder}/bin/{name}" if name in self.programs else "python3"

    def file(self, name: str) -> str:
        """Return the remote path of a file."""
        return f"{self.folder}/files/{name}"

    @property
    def env(self) -> dict[str, str]:
        """The environment that lets Python find the copied packages."""
        return {"PYTHONPATH": self.library("")} if self.packages else {}

    def library(self, name: str) -> str:
        """Return the remote path of a Python package's file."""
        return f"{self.folder}/packages/{name}"


class Bundles:
    """The bundles of one run. The first one requested is the one that the nodes start with."""

    def __init__(self, directory: str, say: Say) -> None:
        self._directory, self._say = directory, say
        self._known: list[tuple[Recipe, Bundle]] = []

    def of(self, target: Target) -> Bundle:
        """Return the bundle for this instance of the target. Raise SetupError if it was not prepared."""
        recipe = recipe_of(target)
        for known_recipe, bundle in self._known:
            if known_recipe == recipe:
                return bundle
        folder = f"{self._directory}/{recipe_hash(recipe)}" if self._known else self._directory
        packages = [Path(package_folder) for package_folder in python_packages(recipe, True, self._say).values()]
        libraries = {
            str(path.relative_to(package_folder)): path
            for package_folder in packages
            for path in package_folder.rglob("*")
            if path.is_file()
        }
        bundle = Bundle(folder, local_programs(without_python(recipe), True, self._say, here=False), recipe.files, libraries)
        self._known.append((recipe, bundle))
        return bundle

    def is_prepared(self, target: Target) -> bool:
        """Return True if the target's bundle is in the cache and could be copied now."""
        try:
            self.of(target)
        except SetupError:
            return False
        return True


def recipe_of(target: Target) -> Recipe:
    """Return the target's recipe; a run rejects targets without one."""
    recipe = target.recipe()
    assert recipe is not None, "verified by the preflight check"
    return recipe


def without_python(recipe: Recipe) -> Recipe:
    """Return the recipe without Python, which is not copied to the hosts."""
    return recipe._replace(python=False, binaries=tuple(name for name in recipe.binaries if name != "python3" or not recipe.python))
