"""Argument parsing for `lock` and `once`, whose last arguments are another program's command line."""

from __future__ import annotations

import click


class WrapperCommand(click.Command):
    """A command of the form `NAME [OPTION]... -- COMMAND [ARGUMENT]...`, in which `--` may be omitted.

    Before COMMAND, an unknown option is an error. If it were accepted as NAME, the real NAME would be run as COMMAND.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Inserts `--` before COMMAND, so that the program gets its arguments unchanged, including `-h` and `--`.

        The wrapper's own options are accepted after COMMAND too, because scripts may rely on that. They cause a
        warning, because the program may have an option of the same name.
        """
        options = [each for each in self.params if isinstance(each, click.Option) and each.name != "help"]
        takes_value = {name: not option.is_flag for option in options for name in option.opts}
        own: list[str] = []
        positional: list[str] = []
        rest = iter(args)
        for arg in rest:
            has_command = len(positional) > 1
            name, equals, _ = arg.partition("=")
            if arg == "--":
                positional += [arg, *rest] if has_command else rest
            elif name in takes_value:
                own.append(arg)
                if takes_value[name] and not equals:
                    if (value := next(rest, None)) is None:
                        return super().parse_args(ctx, own)  # reports the missing value
                    own.append(value)
                if has_command and not ctx.resilient_parsing:
                    advice = "to pass it to the command, write -- before the command"
                    click.echo(f"warning: {name} was taken as an option of crdtmesh {self.name}; {advice}", err=True)
            else:
                (own if arg.startswith("-") and not has_command else positional).append(arg)
        return super().parse_args(ctx, [*own, "--", *positional])
