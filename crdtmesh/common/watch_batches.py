"""The limits of one response of a watch."""

from typing import Final

# A batch of watch events is sent as one message, and is closed when it reaches either limit. The limits keep it far
# below the endpoint's maximum of 16 MiB. Much smaller batches would make snapshots slow, because each batch waits for a
# commit, and a busy disk may manage only four commits per second.
BATCH_EVENTS_MAX: Final = 1_024
BATCH_SIZE_BYTES_MAX: Final = 512 * 1024
