from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class IssueTicketRequest(_message.Message):
    __slots__ = ("keys", "call", "read", "write", "ttl_s")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    WRITE_FIELD_NUMBER: _ClassVar[int]
    TTL_S_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedScalarFieldContainer[str]
    call: bool
    read: bool
    write: bool
    ttl_s: int
    def __init__(self, keys: _Optional[_Iterable[str]] = ..., call: _Optional[bool] = ..., read: _Optional[bool] = ..., write: _Optional[bool] = ..., ttl_s: _Optional[int] = ...) -> None: ...

class IssueTicketResponse(_message.Message):
    __slots__ = ("ticket", "expires_s")
    TICKET_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_S_FIELD_NUMBER: _ClassVar[int]
    ticket: str
    expires_s: int
    def __init__(self, ticket: _Optional[str] = ..., expires_s: _Optional[int] = ...) -> None: ...
