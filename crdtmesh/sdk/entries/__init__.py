"""Client-side support for entries of replicated state: values, swaps, sessions, histories and changes.

The classes of `ctx.state` are in `live`.
"""
