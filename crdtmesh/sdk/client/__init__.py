"""The client API: calls, jobs, watches, subscriptions, access tickets and cluster status.

`methods` has the methods that the asyncio client (`client`) and the blocking client (`sdk.sync`) share. Read it first.
"""
