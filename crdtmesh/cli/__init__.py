"""The command line. One file per command; each imports its own needs, so `--help` stays quick."""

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
    # A terminal that can't show a value gets its JSON escapes: an error now would hide the result.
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
    except KeyboardInterrupt:  # before the command line was read; from there on it ends commands in order
        sys.exit(INTERRUPTED)
    except BrokenPipeError:  # the reader of the pipe has ended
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
    import json  # rarely needed, and a tenth of the time of `--help`

    return json.dumps(error.object[error.start : error.end])[1:-1], error.end
