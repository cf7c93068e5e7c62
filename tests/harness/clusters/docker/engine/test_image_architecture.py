"""The helper is never built on a Debian image of another architecture, as on a Mac that has pulled the one for amd64."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.engine import images
from splitbrain.harness.clusters.docker.engine.images import BASE, ensure_images
from splitbrain.harness.core.errors import SetupError

HELPER = "splitbrain/helper:1"


def make_engine(monkeypatch, architectures, pull_error=""):
    """Return an arm64 Engine with these images. Like the classic builder, it builds for the architecture of the base."""

    def pull(engine, image):
        architectures.update({} if pull_error else {image: "arm64"})
        return pull_error

    monkeypatch.setattr(images, "helper_tag", lambda: HELPER)
    monkeypatch.setattr(images, "_helper_files", dict)
    monkeypatch.setattr(images, "_pull", pull)
    monkeypatch.setattr(images, "_build", lambda engine, tag, *_: architectures.update({tag: architectures[BASE]}))
    api = SimpleNamespace(version=lambda: {"Arch": "arm64"}, inspect_image=lambda name: {"Architecture": architectures[name]})
    return SimpleNamespace(api=api, machine="aarch64", image_id=architectures.get, translate_errors=lambda _: nullcontext())


@pytest.mark.parametrize("local", [{}, {BASE: "arm64"}, {BASE: "amd64"}, {BASE: "amd64", HELPER: "amd64"}])
def test_the_helper_gets_the_engines_architecture(monkeypatch, local):
    ensure_images(make_engine(monkeypatch, local), None, False, print)
    assert local[HELPER] == "arm64"


def test_without_a_registry_the_users_image_stays_and_nothing_is_built(monkeypatch):
    local = {BASE: "amd64"}
    with pytest.raises(SetupError, match="another architecture"):
        ensure_images(make_engine(monkeypatch, local, "no route"), None, False, print)
    assert local == {BASE: "amd64"}


def test_an_image_that_the_user_has_chosen_may_be_emulated(monkeypatch):
    local = {"shop/db:1": "amd64"}
    images._ensure_base(make_engine(monkeypatch, local), "shop/db:1", print)
    assert local == {"shop/db:1": "amd64"}
