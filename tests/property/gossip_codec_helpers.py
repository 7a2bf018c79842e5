"""What `test_gossip_codec` shares with other tests."""

import json
from pathlib import Path

from hypothesis import strategies as st

from gossip.identity import NodeName, name_of
from gossip.messages import (
    Ack,
    Alive,
    Dead,
    IndirectPing,
    Message,
    Nack,
    Ping,
    Suspect,
    User,
)

names = st.binary(min_size=1, max_size=60).map(name_of)
maybe_names = st.one_of(st.just(NodeName("")), names)
addresses = st.one_of(st.binary(min_size=4, max_size=4), st.binary(min_size=16, max_size=16))
maybe_addresses = st.one_of(st.just(b""), addresses)
ports = st.integers(0, 65_535)
numbers = st.integers(0, 2**32 - 1)
metas = st.binary(max_size=512)
versions = st.one_of(st.just(b""), st.binary(min_size=6, max_size=6))

datagram_messages: st.SearchStrategy[Message] = st.one_of(
    st.builds(Ping, numbers, maybe_names, maybe_addresses, ports, maybe_names),
    st.builds(
        IndirectPing,
        sequence=numbers,
        node=names,
        target=addresses,
        port=ports,
        nack=st.booleans(),
        source_address=maybe_addresses,
        source_port=ports,
        source_node=maybe_names,
    ),
    st.builds(Ack, numbers, st.binary(max_size=200)),
    st.builds(Nack, numbers),
    st.builds(Suspect, numbers, names, names),
    st.builds(Dead, numbers, names, names),
    st.builds(Alive, incarnation=numbers, node=names, address=addresses, port=ports, meta=metas, versions=versions),
    st.builds(User, st.binary(max_size=300)),
)

_RECORDED = json.loads((Path(__file__).parents[1] / "interop" / "data" / "swim-vectors.json").read_text())
RECORDINGS = [
    bytes.fromhex(v.get("plaintext_hex", v["hex"])) for v in _RECORDED["vectors"] + _RECORDED["extra_vectors"]
]


@st.composite
def mutations(draw: st.DrawFn) -> bytes:
    """A recorded packet with a few bytes changed, cut out or put in."""
    data = bytearray(draw(st.sampled_from(RECORDINGS)))
    for _ in range(draw(st.integers(1, 4))):
        position = draw(st.integers(0, max(0, len(data) - 1)))
        match draw(st.integers(0, 2)):
            case 0:
                data[position : position + 1] = draw(st.binary(min_size=1, max_size=1))
            case 1:
                del data[position : position + draw(st.integers(1, 20))]
            case _:
                data[position:position] = draw(st.binary(max_size=8))
    return bytes(data)
