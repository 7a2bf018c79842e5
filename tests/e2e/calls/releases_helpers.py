"""What `test_releases` shares with other tests."""

import contextlib
import http.client

from tests.e2e.watch import status


def get(node, path):
    with contextlib.closing(http.client.HTTPConnection(node.http, timeout=30)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()


async def warning(node, text):
    return any(text in each for each in (await status(node)).warnings)
