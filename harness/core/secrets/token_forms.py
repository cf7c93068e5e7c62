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
_SHAPES = (
    r"eyJ[\w-]{10,}\.[\w-]{2,}\.[\w-]{10,}(?:\.[\w-]+){0,2}",  # JSON Web Token
    r"(?:AKIA|ASIA)[A-Z2-7]{16}\b",  # AWS
    r"AIzaSy[\w-]{33}(?![\w+/])|ya29\.[\w-]{20,}|GOCSPX-[\w-]{28}",  # Google
    r"gh[pousr]_\w{36,}|github_pat_\w{36,}|gl(?:pat|ptt|rt|dt)-[\w-]{20,}(?:\.\w+){0,2}",  # GitHub, GitLab
    r"x(?:ox[abeprs]|app)-\d[\w-]{20,}",  # Slack
    r"[sr]k_(?:live|test)_\w{20,}|whsec_[\w+/=]{24,}",  # Stripe
    r"sk-(?:(?:proj|svcacct|admin|ant|or)-[\w-]{32,}|[A-Za-z\d]{32,})|hf_[A-Za-z\d]{34,}",  # OpenAI, Anthropic, OpenRouter, Hugging Face
    r"SG\.[\w-]{22}\.[\w-]{43}|xkeysib-[\w-]{64,}",  # SendGrid, Brevo
    r"npm_[A-Za-z\d]{36}|pypi-AgE[\w-]{50,}|dckr_pat_[\w-]{20,}",  # package registries
    r"hv[sbr]\.[\w-]{24,}|do[opr]_v1_[a-f\d]{64}|shp(?:at|ca|pa|ss)_[a-fA-F\d]{32}|glsa_\w{41}",  # Vault, DigitalOcean, Shopify, Grafana
    r"\d{6,12}(?::|%3A)AA[\w-]{32,}",  # Telegram
)
# A token begins a word, or follows an escape. What follows `sealed:` is encrypted, and may begin like one by chance.
_START = r"(?:(?<![\w-])(?<!sealed:)|(?<=\\[nrt])|(?<=%[0-9A-F]{2})|(?<=/bot))"
_WEBHOOK = r"(?<=hooks\.slack\.com/services/)\w+/\w+/\w{20,}|(?<=/api/webhooks/)\d{15,}/[\w-]{60,}"  # of Slack and Discord
_TOKEN = re.compile(rf"{_START}(?:{'|'.join(_SHAPES)}|{_WEBHOOK}|(?<=://)(?P<user>[\w-]{{20,}})(?=@))", re.ASCII)
# Each of those has 20 characters of a word in a row. Finding such a run in translated bytes is 20 times as fast as the pattern.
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
        return match[0] if match["user"] and not _looks_generated(match["user"]) else marker

    if "=" in text and ("?" in text or "&" in text):
        text = _PARAMETER.sub(replace_parameter, text)
    if _LONG_WORD in text.encode(errors="replace").translate(_WORD_BYTES):
        text = _TOKEN.sub(replace_token, text)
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
