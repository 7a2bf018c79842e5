"""What all kinds of durable work share: the task, the retry decision, and the record of a finished task.

Nothing here knows a particular kind of work.
"""
