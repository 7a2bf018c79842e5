"""The command line, built on click. Each command has its own module, which is imported only when the command runs.

`overview` lists the commands and their modules, `main` dispatches to them and prints errors, and `support` has what
they share. Commands import the SDK and the node inside their functions, so that `--help` stays fast.
"""

import codecs
import errno
import io
import sys
from typing import Final

from crdtmesh.cli.interrupts import INTERRUPTED, discard_output
from crdtmesh.cli.overview import HELP, overview

_ESCAPED: Final = "crdtmesh.escaped"


def main() -> None:
    """Runs the command line: the `crdtmesh` script."""
    # Print JSON escapes for characters that the terminal can't encode, because an error would hide the result.
    codecs.register_error(_ESCAPED, _escaped)
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors=_ESCAPED)
    try:
        if len(sys.argv) == 2 and sys.argv[1] in HELP:
            print(overview(), flush=True)
            return
        from crdtmesh.cli.main import cli

        cli.main(prog_name="crdtmesh")
    except KeyboardInterrupt:  # during startup; once a command runs, `cli.main` handles Ctrl-C
        sys.exit(INTERRUPTED)
    except BrokenPipeError:  # the reader has closed the pipe
        discard_output()
        sys.exit(1)
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        sys.exit(f"error: the output can't be written: {error.strerror}")


def _escaped(error: UnicodeError) -> tuple[str, int]:
    """JSON escapes for characters that the encoding of a stream lacks."""
    if not isinstance(error, UnicodeEncodeError):
        raise error
    import json  # imported late, because it would add a tenth to the time of `--help`

    return json.dumps(error.object[error.start : error.end])[1:-1], error.end
