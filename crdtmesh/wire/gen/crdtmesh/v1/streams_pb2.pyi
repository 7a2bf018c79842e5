from ...crdtmesh.v1 import values_pb2 as _values_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class StreamRecord(_message.Message):
    __slots__ = ("value", "key", "at_ms", "node", "id")
    VALUE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    value: _values_pb2.Data
    key: str
    at_ms: int
    node: str
    id: str
    def __init__(self, value: _Optional[_Union[_values_pb2.Data, _Mapping]] = ..., key: _Optional[str] = ..., at_ms: _Optional[int] = ..., node: _Optional[str] = ..., id: _Optional[str] = ...) -> None: ...

class AppendRequest(_message.Message):
    __slots__ = ("system", "name", "records", "retention_ms", "level", "level_options", "operation_id")
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    LEVEL_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    OPERATION_ID_FIELD_NUMBER: _ClassVar[int]
    system: str
    name: str
    records: _containers.RepeatedCompositeFieldContainer[StreamRecord]
    retention_ms: int
    level: _values_pb2.Level
    level_options: _values_pb2.LevelOptions
    operation_id: str
    def __init__(self, system: _Optional[str] = ..., name: _Optional[str] = ..., records: _Optional[_Iterable[_Union[StreamRecord, _Mapping]]] = ..., retention_ms: _Optional[int] = ..., level: _Optional[_Union[_values_pb2.Level, str]] = ..., level_options: _Optional[_Union[_values_pb2.LevelOptions, _Mapping]] = ..., operation_id: _Optional[str] = ...) -> None: ...

class AppendResponse(_message.Message):
    __slots__ = ("appended",)
    APPENDED_FIELD_NUMBER: _ClassVar[int]
    appended: bool
    def __init__(self, appended: _Optional[bool] = ...) -> None: ...

class ReadStreamRequest(_message.Message):
    __slots__ = ("system", "name", "key", "since_ms", "until_ms", "last", "page_token")
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    system: str
    name: str
    key: str
    since_ms: int
    until_ms: int
    last: int
    page_token: str
    def __init__(self, system: _Optional[str] = ..., name: _Optional[str] = ..., key: _Optional[str] = ..., since_ms: _Optional[int] = ..., until_ms: _Optional[int] = ..., last: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ReadStreamResponse(_message.Message):
    __slots__ = ("records", "next_page_token")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[StreamRecord]
    next_page_token: str
    def __init__(self, records: _Optional[_Iterable[_Union[StreamRecord, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class FollowRequest(_message.Message):
    __slots__ = ("system", "name", "cursor")
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    system: str
    name: str
    cursor: str
    def __init__(self, system: _Optional[str] = ..., name: _Optional[str] = ..., cursor: _Optional[str] = ...) -> None: ...

class StreamBatch(_message.Message):
    __slots__ = ("records", "missing", "cursor")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[StreamRecord]
    missing: int
    cursor: str
    def __init__(self, records: _Optional[_Iterable[_Union[StreamRecord, _Mapping]]] = ..., missing: _Optional[int] = ..., cursor: _Optional[str] = ...) -> None: ...

class TrimRequest(_message.Message):
    __slots__ = ("system", "name", "before_ms", "level", "level_options", "after_ms")
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    BEFORE_MS_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    LEVEL_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    system: str
    name: str
    before_ms: int
    level: _values_pb2.Level
    level_options: _values_pb2.LevelOptions
    after_ms: int
    def __init__(self, system: _Optional[str] = ..., name: _Optional[str] = ..., before_ms: _Optional[int] = ..., level: _Optional[_Union[_values_pb2.Level, str]] = ..., level_options: _Optional[_Union[_values_pb2.LevelOptions, _Mapping]] = ..., after_ms: _Optional[int] = ...) -> None: ...

class TrimResponse(_message.Message):
    __slots__ = ("removed",)
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    removed: int
    def __init__(self, removed: _Optional[int] = ...) -> None: ...

class ListStreamsRequest(_message.Message):
    __slots__ = ("system",)
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    system: str
    def __init__(self, system: _Optional[str] = ...) -> None: ...

class ListStreamsResponse(_message.Message):
    __slots__ = ("streams",)
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    streams: _containers.RepeatedCompositeFieldContainer[StreamInfo]
    def __init__(self, streams: _Optional[_Iterable[_Union[StreamInfo, _Mapping]]] = ...) -> None: ...

class StreamInfo(_message.Message):
    __slots__ = ("name", "records", "bytes")
    NAME_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    name: str
    records: int
    bytes: int
    def __init__(self, name: _Optional[str] = ..., records: _Optional[int] = ..., bytes: _Optional[int] = ...) -> None: ...
