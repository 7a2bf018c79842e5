"""A worker that calls a service with a rate limit."""

import aiohttp

from crdtmesh.sdk import Context, RetryAfter, System, action

system = System("post")


@system.actor("mail")
class Mail:
    @action(rate="5/s")
    async def send(self, ctx: Context, url: str) -> None:
        async with aiohttp.ClientSession() as http, http.post(url) as response:
            if response.status == 429:
                raise RetryAfter(response.headers["Retry-After"])
