"""Builds the HTML and SVG elements of pictures. ElementTree escapes all text and attributes when a picture is serialised."""

from __future__ import annotations

import math
import unicodedata
from xml.etree.ElementTree import Element

from splitbrain.harness.core.util import formatting

CHAR_WIDTH = 7.3  # pixels of a character in the pictures' 12 px monospace font


def add(parent: Element, tag: str, css: str = "", text: str | None = None, **attributes: str | float) -> Element:
    """Append a child with a CSS class and a text, and return it. An underscore in an attribute's name stands for a hyphen."""
    values = {name.replace("_", "-"): value if isinstance(value, str) else f"{round(value, 1):g}" for name, value in attributes.items()}
    child = Element(tag, {"class": css, **values} if css else values)
    child.text = text
    parent.append(child)
    return child


def start_figure(css: str, caption: str) -> Element:
    """Return a figure that has only its caption so far."""
    figure = Element("figure", {"class": f"sb-picture {css}"})
    add(figure, "figcaption", text=caption)
    return figure


def measure(text: str) -> int:
    """Return the width of a text in pixels."""
    return math.ceil(CHAR_WIDTH * sum(2 if unicodedata.east_asian_width(letter) in "WF" else 1 for letter in text))


def shorten(text: str, max_chars: int) -> str:
    """Shorten a text in the middle, keeping more of its end."""
    return formatting.shorten(text, max_chars, max_chars - max_chars // 3 - 1)


def add_badge(parent: Element, x: float, y: float, label: str, css: str = "") -> None:
    """Draw a small disc with a number or a sign in it."""
    badge = add(parent, "g", f"sb-badge {css}".strip())
    add(badge, "circle", cx=x, cy=y, r=9)
    add(badge, "text", text=label, x=x, y=y + 4)
