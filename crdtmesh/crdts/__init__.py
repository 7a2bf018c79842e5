"""Replicated data types that merge without conflict, usable on their own: pure values, no I/O, no clock, no randomness.

`State` holds one value of any type; `registry.get(name)` finds a type; each type's module says who wins. Names are
loaded on first use, so that importing this package costs nothing and pulls in nothing but msgpack.

## Values

Elements, keys and values are None, booleans, integers of 64 bits, floats, text, bytes, lists and dicts of these with
text keys. They are told apart by their canonical bytes: `True`, `1`, `1.0` and `"1"` are four. `-0.0` is `0.0`; NaN
equals nothing, so it is refused. What is read is fresh and plain, and lists come back as tuples.

## As JSON

What a state reads as is shown by the commands, also with `--format json`, and by `crdtmesh.crdts.json_text`, as JSON
that every strict parser takes: bytes are hexadecimal digits, infinities the texts `"Infinity"` and `"-Infinity"`,
integers keep all digits (those of counters may exceed 64 bits). It is a form to read: given back as an argument, such
a text is a text.

## As protobuf

`crdtmesh.v1.Value` and `Mutations` ([grpc.md](../grpc.md)): one field for each kind of value, so nothing is confused;
integers beyond 64 bits are decimal digits in `big_integer`, at any depth of what a state reads as and in no argument
of an operation.

## Where others answer otherwise

For those who come from another library. `tests/unit/crdtmesh/crdts/test_known_cases*.py` hold these and the cases in
which all agree.
- a key is removed while its value is updated. Akka's `ORMap`: the old content comes back with the update. Here:
  `ORMap`: the update alone; `UWMap`: with the old content; `RWMap`: nothing
- a value is removed and put anew. Akka's `ORMap`: may be merged with the old one. Here: never merged; nor is a
  counter continued
- a binding is removed while another is added to its key. Akka's `ORMultiMap`, without value deltas: the removal may
  be lost. Here: it holds
- an object is made under one key by two. Automerge: one of the two is shown. Here: one object with the fields of both
- a list is set under one key by two. Automerge, Yjs, Loro: one of the two is shown. Here: one list with the elements
  of both
- two write the first words of one text. Yjs, Loro: both are there. Here: the text of one is read
- a number in a document is counted up by two. Automerge has counters within documents. Here: one of the two counts;
  keep a `PNCounter` beside the document, in an `ORMap`
- a field is written in an object that is deleted. Automerge: it is deleted. Here: the field survives, alone
- removing what is not there. Riak: an error. Here: no effect, no delta
- adding what is in a set, enabling what is on. Cloudstate: no event, so a concurrent removal wins. Here: an event,
  which a removal that has not seen it does not undo
- a key is added to a map without content. Cloudstate: it shows, with an empty value. Here: it is not there until
  something is in it
- clocks of a register. Cloudstate: wall clock, reversed, or numbers of the caller's, of which a smaller one loses at
  once. Here: `LWWRegister`; reversed: `FWWRegister`; a write always replaces what it has seen, whatever its time
- two writes of one time. Cloudstate: the lower address wins. Here: the greater replica id
- switching a flag off. Cloudstate: not possible. Here: `disable`; or never call it
- a vote read. Cloudstate: own ballot, yes of members, members. Here: all ballots; `VOTE.tally` counts those of the
  members it is given
- a flag that disabling wins, never used. Lasp: on. Here: off
- a set whose changes bring times. Roshi: the greater time wins, of equal ones the first to arrive. Here: `LWWMap`: a
  removal takes what it has seen, a put that it has not seen holds
"""

import importlib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from crdtmesh.crdts.core.base import WHOLE, DataType, Delta, Mutation, Touched
    from crdtmesh.crdts.core.clock import HybridClock, Stamp
    from crdtmesh.crdts.core.codec import Reader, Writer
    from crdtmesh.crdts.core.context import CausalContext
    from crdtmesh.crdts.core.deltas import decode_delta, encode_delta, encode_store
    from crdtmesh.crdts.core.dots import Dot, ReplicaTable
    from crdtmesh.crdts.core.mutation import LocalMutation
    from crdtmesh.crdts.core.operations import Operation
    from crdtmesh.crdts.core.values import PlainValue
    from crdtmesh.crdts.counters.counter_bounded import BOUNDED_COUNTER
    from crdtmesh.crdts.counters.counter_exact import EXACT_COUNTER
    from crdtmesh.crdts.counters.counter_g import G_COUNTER
    from crdtmesh.crdts.counters.counter_pn import PN_COUNTER
    from crdtmesh.crdts.errors import (
        CodecError,
        CrdtError,
        DataTypeMismatch,
        InsufficientRights,
        InvalidOperation,
        InvalidValue,
        ReplicaTableFull,
        ReplicaTableMismatch,
        UnknownType,
    )
    from crdtmesh.crdts.flags.flag_dw import DW_FLAG
    from crdtmesh.crdts.flags.flag_ew import EW_FLAG
    from crdtmesh.crdts.flags.vote import VOTE, Tally
    from crdtmesh.crdts.json.json_document import JSON_DOCUMENT
    from crdtmesh.crdts.json_form import JsonValue, json_form, json_text
    from crdtmesh.crdts.maps.map_counter import PN_COUNTER_MAP
    from crdtmesh.crdts.maps.map_lww import LWW_MAP
    from crdtmesh.crdts.maps.map_or import OR_MAP
    from crdtmesh.crdts.maps.map_rw import RW_MAP
    from crdtmesh.crdts.maps.map_uw import UW_MAP
    from crdtmesh.crdts.maps.multimap import OR_MULTI_MAP
    from crdtmesh.crdts.registers.register_fww import FWW_REGISTER
    from crdtmesh.crdts.registers.register_lww import LWW_REGISTER
    from crdtmesh.crdts.registers.register_max import MAX_REGISTER
    from crdtmesh.crdts.registers.register_min import MIN_REGISTER
    from crdtmesh.crdts.registers.register_mv import MV_REGISTER
    from crdtmesh.crdts.sets.set_2p import TWO_PHASE_SET
    from crdtmesh.crdts.sets.set_aw import OR_SET
    from crdtmesh.crdts.sets.set_g import G_SET
    from crdtmesh.crdts.sets.set_rw import RW_SET
    from crdtmesh.crdts.state import State
    from crdtmesh.crdts.yjs.text import TEXT
    from crdtmesh.crdts.yjs.y_document import Y_DOCUMENT

__all__ = [
    "BOUNDED_COUNTER",
    "DW_FLAG",
    "EW_FLAG",
    "EXACT_COUNTER",
    "FWW_REGISTER",
    "G_COUNTER",
    "G_SET",
    "JSON_DOCUMENT",
    "LWW_MAP",
    "LWW_REGISTER",
    "MAX_REGISTER",
    "MIN_REGISTER",
    "MV_REGISTER",
    "OR_MAP",
    "OR_MULTI_MAP",
    "OR_SET",
    "PN_COUNTER",
    "PN_COUNTER_MAP",
    "RW_MAP",
    "RW_SET",
    "TEXT",
    "TWO_PHASE_SET",
    "UW_MAP",
    "VOTE",
    "WHOLE",
    "Y_DOCUMENT",
    "CausalContext",
    "CodecError",
    "CrdtError",
    "DataType",
    "DataTypeMismatch",
    "Delta",
    "Dot",
    "HybridClock",
    "InsufficientRights",
    "InvalidOperation",
    "InvalidValue",
    "JsonValue",
    "LocalMutation",
    "Mutation",
    "Operation",
    "PlainValue",
    "Reader",
    "ReplicaTable",
    "ReplicaTableFull",
    "ReplicaTableMismatch",
    "Stamp",
    "State",
    "Tally",
    "Touched",
    "UnknownType",
    "Writer",
    "decode_delta",
    "encode_delta",
    "encode_store",
    "json_form",
    "json_text",
]

_MODULES: Final = {
    "core.base": ("WHOLE", "DataType", "Delta", "Mutation", "Touched"),
    "core.clock": ("HybridClock", "Stamp"),
    "core.codec": ("Reader", "Writer"),
    "core.context": ("CausalContext",),
    "counters.counter_bounded": ("BOUNDED_COUNTER",),
    "counters.counter_pn": ("PN_COUNTER",),
    "core.deltas": ("decode_delta", "encode_delta", "encode_store"),
    "core.dots": ("Dot", "ReplicaTable"),
    "errors": (
        "CodecError",
        "DataTypeMismatch",
        "CrdtError",
        "InsufficientRights",
        "InvalidOperation",
        "InvalidValue",
        "ReplicaTableFull",
        "ReplicaTableMismatch",
        "UnknownType",
    ),
    "sets.set_g": ("G_SET",),
    "counters.counter_g": ("G_COUNTER",),
    "counters.counter_exact": ("EXACT_COUNTER",),
    "registers.register_mv": ("MV_REGISTER",),
    "flags.flag_ew": ("EW_FLAG",),
    "flags.flag_dw": ("DW_FLAG",),
    "sets.set_rw": ("RW_SET",),
    "json.json_document": ("JSON_DOCUMENT",),
    "json_form": ("JsonValue", "json_form", "json_text"),
    "maps.map_or": ("OR_MAP",),
    "maps.map_rw": ("RW_MAP",),
    "maps.map_uw": ("UW_MAP",),
    "maps.map_lww": ("LWW_MAP",),
    "maps.map_counter": ("PN_COUNTER_MAP",),
    "maps.multimap": ("OR_MULTI_MAP",),
    "core.mutation": ("LocalMutation",),
    "core.operations": ("Operation",),
    "registers.register_fww": ("FWW_REGISTER",),
    "registers.register_lww": ("LWW_REGISTER",),
    "registers.register_max": ("MAX_REGISTER",),
    "registers.register_min": ("MIN_REGISTER",),
    "sets.set_2p": ("TWO_PHASE_SET",),
    "sets.set_aw": ("OR_SET",),
    "state": ("State",),
    "yjs.text": ("TEXT",),
    "core.values": ("PlainValue",),
    "flags.vote": ("VOTE", "Tally"),
    "yjs.y_document": ("Y_DOCUMENT",),
}
_MODULE_OF: Final = {name: module for module, names in _MODULES.items() for name in names}


if not TYPE_CHECKING:  # which would take every misspelt name for one that is there

    def __getattr__(name: str) -> object:
        module = _MODULE_OF.get(name)
        if module is None:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(importlib.import_module(f"{__name__}.{module}"), name)
