"""The actor host: the process that runs handlers for the turns that a node sends.

The node owns the state, and the host keeps only a copy. A host opens one `ActorHost.Connect` stream:

    host -> node   registration of its actors
    node -> host   state updates and turns, in batches
    host -> node   each turn's result, state changes and effects, or its failure

Invariants: the turns of one actor run one at a time and in order (jobs and streams of stateless actors run
concurrently), and a failed turn is rolled back.

Read `host` (the process), then `host_session` (the stream), then `turns`.
"""
