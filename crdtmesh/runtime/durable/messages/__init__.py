"""Durable messages as a `Source` of tasks for the dispatcher, modelled on the consumers of NATS JetStream.

Each consumer group has its own copy of a message, which is written once and then only removed. A full backlog refuses
new messages, unless its subscriber has been gone for an hour.

Read `source` first. `backlog` tracks one group's messages, `limits` bounds them, and `order` holds back a message whose
predecessor may be missing. `index` serves operators. `topics.message_blocks` has the stored format.
"""
