"""Recognizes keys and tokens by their form, wherever they came from: their place in a URL, or the prefix that their issuer gives them.

Every line of a log passes through here, so a pattern runs only after a cheap test. No match has a quote or a backslash, so JSON stays
well-formed. README.md says why the patterns come from no library.
"""

from __future__ import annotations

import functools
import re
import string

from splitbrain.harness.core.secrets.password_syntax import is_harmless, is_secret_name, split_name

MAX_CACHED_NAMES = 1024
# Parameters whose names end in these may also name an entry or a status, as in ?key=user:42 and ?code=404.
AMBIGUOUS_ENDINGS = frozenset({"key", "sig", "signature", "code", "appid", "jwt", "hmac", "session", "sessionid", "ticket"})
# A text that each match has -> the pattern. A search for that text is much faster than one for the pattern.
_SHAPES = {
    "eyJ": r"eyJ[\w-]{10,}\.[\w-]{2,}\.[\w-]{10,}(?:\.[\w-]+){0,2}",  # JSON Web Token
    "AKIA": r"AKIA[A-Z2-7]{16}\b",  # AWS
    "ASIA": r"ASIA[A-Z2-7]{16}\b",
    "AIzaSy": r"AIzaSy[\w-]{33}(?![\w-])",  # Google
    "ya29.": r"ya29\.[\w-]{20,}",
    "GOCSPX-": r"GOCSPX-[\w-]{28}",
    **{f"gh{kind}_": rf"gh{kind}_\w{{36,}}" for kind in "pous"},  # GitHub
    "_pat_": r"(?:github|dckr)_pat_[\w-]{20,}",  # also Docker Hub
    "glpat-": r"glpat-[\w-]{20,}(?:\.\w+){0,2}",  # GitLab
    "xox": r"xox[abeprs]-\d[\w-]{20,}",  # Slack
    "hooks.slack": r"(?<=hooks\.slack\.com/services/)\w+/\w+/\w{20,}",
    "/api/webhooks/": r"(?<=/api/webhooks/)\d{15,}/[\w-]{60,}",  # Discord
    "k_live_": r"[sr]k_live_\w{20,}",  # Stripe
    "k_test_": r"[sr]k_test_\w{20,}",
    "whsec_": r"whsec_[\w+/=]{24,}",
    "sk-": r"sk-(?:(?:proj|svcacct|admin|ant|or)-[\w-]{32,}|[A-Za-z\d]{32,})",  # OpenAI, Anthropic, OpenRouter
    "hf_": r"hf_[A-Za-z\d]{34,}",  # Hugging Face
    "SG.": r"SG\.[\w-]{22}\.[\w-]{43}",  # SendGrid
    "npm_": r"npm_[A-Za-z\d]{36}",
    "pypi-": r"pypi-AgE[\w-]{50,}",
    "hvs.": r"hvs\.[\w-]{24,}",  # Vault
    "shpat_": r"shpat_[a-fA-F\d]{32}",  # Shopify
    ":AA": r"\d{6,12}:AA[\w-]{32,}",  # Telegram
    "@": r"(?<=://)(?P<user>[\w-]{20,})(?=@)",  # in a URL's place for the user, as in Sentry's
}
# A token begins a word, or follows an escape. What follows `sealed:` is encrypted, and may begin like one by chance.
_START = r"(?:(?<![\w-])(?<!sealed:)|(?<=\\[nrt])|(?<=%[0-9A-F]{2})|(?<=/bot))"
# Each token has 20 characters of a word in a row, which most lines lack. Translated bytes show that at once.
_WORD_BYTES = bytes(ord("w") if chr(byte) in f"{string.ascii_letters}{string.digits}_.-" else ord(" ") for byte in range(256))
_LONG_WORD = b"w" * 20
# Go's JSON has \u0026 for an ampersand. A sentence or a bracket may end after the value, and {env.NAME} is none.
_PARAMETER = re.compile(r"""(?:\?|&(?:amp;)?|\\u0026)(?P<name>[\w.-]{1,60})=(?![{\[])(?P<value>[^\s&?#"'`<>\\]*[^\s&?#"'`<>\\.,;:)\]}])""")
_RUN = re.compile(r"[A-Za-z\d]{8,}")
_WORDS_OR_NUMBER = re.compile(r"[a-z]{,19}|[a-z]*(?:[A-Z][a-z]{2,})+|\d{,19}")


def replace_tokens(text: str, marker: str) -> str:
    """Replace the keys and tokens in a text."""

    def replace_parameter(match: re.Match[str]) -> str:
        return match[0].removesuffix(match["value"]) + marker if _is_secret_parameter(match["name"], match["value"]) else match[0]

    def replace_token(match: re.Match[str]) -> str:
        return match[0] if match.lastgroup == "user" and not _looks_generated(match[0]) else marker

    if "=" in text and ("?" in text or "&" in text):
        text = _PARAMETER.sub(replace_parameter, text)
    if _LONG_WORD in text.encode(errors="replace").translate(_WORD_BYTES):
        for hint in [hint for hint in _SHAPES if hint in text]:
            text = re.sub(_START + _SHAPES[hint], replace_token, text, flags=re.ASCII)
    return text


def _is_secret_parameter(name: str, value: str) -> bool:
    is_secret, is_ambiguous = _classify_name(name)
    return (is_secret or (is_ambiguous and _looks_generated(value))) and not is_harmless(value)


@functools.lru_cache(MAX_CACHED_NAMES)
def _classify_name(name: str) -> tuple[bool, bool]:
    """Return whether a parameter of this name always holds a secret, and whether it may."""
    words = split_name(name)
    return is_secret_name(name), name.lower().endswith("accesskeyid") or not AMBIGUOUS_ENDINGS.isdisjoint(words[-1:])


def _looks_generated(value: str) -> bool:
    """Return whether a value has a run of letters and digits that is neither words nor a number."""
    return not all(map(_WORDS_OR_NUMBER.fullmatch, _RUN.findall(value)))
