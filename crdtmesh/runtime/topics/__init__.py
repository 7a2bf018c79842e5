"""Publish/subscribe.

A plain (non-durable) message is delivered at most once. A durable message is stored for each consumer group and
delivered at least once, as in NATS JetStream.

`channels` has the subscriptions of actors, and `subscribers` those of clients. `publishing` makes sure that a durable
message reaches all earlier subscriptions, `message_blocks` is the stored format of durable messages, and `consumers`
distributes those messages among hosts. `durable.messages` delivers them.
"""
