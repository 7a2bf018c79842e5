"""Spawn's workflows (side effects, broadcasts, pipes and forwards), and publish/subscribe over topics.

A workflow starts only after its turn has committed. A plain message is delivered at most once. A durable message is
stored for each consumer group and delivered at least once, as in NATS JetStream.

Read `workflow_runner` first. `channels` has the subscriptions of actors, and `subscribers` those of clients.
`publishing` makes sure that a durable message reaches all earlier subscriptions, `message_blocks` is the stored format
of durable messages, and `consumers` distributes those messages among hosts. `durable.messages` delivers them.
"""
