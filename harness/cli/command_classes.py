"""The typer classes of all commands and groups. They replace typer's help page with the one of `help_page.py`, and refuse stray URLs."""

from __future__ import annotations

import re
from typing import Any

from typer.core import TyperCommand, TyperGroup

from splitbrain.harness.core.errors import UsageError

URL_PARAMETERS = ("urls", "scheduler", "address", "addresses", "arguments")  # none of them becomes a path
URL_COMMANDS_HINT = "give it a path or a name; a connection URL is an argument of `splitbrain run`, `look`, `heal` and `shrink`"
_SECRET = re.compile(r"(password|pwd)\s*=", re.IGNORECASE)
_URL_START = re.compile(r"[\w+.:-]+://")


class _PlainHelp:
    def format_help(self, ctx: Any, formatter: Any) -> None:
        """Write the help page. Its module is imported only when help is requested."""
        from splitbrain.harness.cli.help_page import format_help

        formatter.write(format_help(self, ctx))


class Command(_PlainHelp, TyperCommand):
    """A command with grouped options and examples in its help."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the arguments. Raise UsageError for a URL in place of a path or a name, without quoting it.

        A path loses one slash of `://`, and then its password is no longer recognized and masked in messages.
        """
        if any(":" in word or _SECRET.search(word) for word in args):
            self._reject_urls(ctx, args)
        return super().parse_args(ctx, args)

    def _reject_urls(self, ctx: Any, args: list[str]) -> None:
        from splitbrain.harness.core.settings.urls import is_url

        values, extra, _ = self.make_parser(ctx).parse_args(list(args))
        takes_urls = any(parameter.name == "urls" for parameter in self.params)  # then its first argument may be one too
        for parameter in self.params:
            given, is_option = values.get(parameter.name or ""), parameter.param_type_name == "option"
            if parameter.name in URL_PARAMETERS or (takes_urls and not is_option):
                continue
            words = [word for word in (given if isinstance(given, list | tuple) else [given]) if isinstance(word, str)]
            if any(map(_URL_START.match if is_option else is_url, words)):
                raise UsageError(f"{parameter.opts[0] if is_option else f'`{ctx.command_path}`'} takes no URL", way_out=URL_COMMANDS_HINT)
        if not ctx.allow_extra_args and any(map(is_url, extra)):
            raise UsageError(f"`{ctx.command_path}` takes no URL", way_out=URL_COMMANDS_HINT)


class Group(_PlainHelp, TyperGroup):
    """A group of commands with examples in its help."""
