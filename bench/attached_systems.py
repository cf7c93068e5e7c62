"""Starts and removes the Compose projects of bench/projects, for measurements that attach to them."""

from __future__ import annotations

import os
import sys
import tomllib

from validation import TOP

sys.path.append(str(TOP))

from testkit.harness.sample_projects import Project, build_base_image


class AttachedSystem:
    """A project that is started when a run needs it. `suffix` tells apart several copies in one process."""

    def __init__(self, name: str, suffix: str = "") -> None:
        folder = TOP / "bench" / "projects" / name
        # The process id keeps two measurements apart.
        self.project = Project(folder, f"bench{name}{os.getpid()}{suffix}", tomllib.loads((folder / "case.toml").read_text()))
        self.is_up = False

    def build_images(self) -> None:
        """Build the project's images. Call it before other threads start, since it changes the environment."""
        if "conda" in self.project.case:
            os.environ["BASE_IMAGE"] = build_base_image(self.project.folder.name, self.project.case["conda"])
        self.project.compose("build")

    def start(self) -> None:
        """Start the project unless it is running, and wait until it can be tested."""
        if not self.is_up:
            self.is_up = True
            self.project.compose("up", "-d")
            self.project.wait_until_settled()

    def remove(self) -> None:
        """Remove the project's containers and data, if it was started."""
        if self.is_up:
            self.project.compose("down", "-v", "-t", "1")
        self.is_up = False
