from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PageSignIn(_message.Message):
    __slots__ = ("holder", "system", "template", "issued_s", "expires_s", "used")
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    TEMPLATE_FIELD_NUMBER: _ClassVar[int]
    ISSUED_S_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_S_FIELD_NUMBER: _ClassVar[int]
    USED_FIELD_NUMBER: _ClassVar[int]
    holder: str
    system: str
    template: str
    issued_s: int
    expires_s: int
    used: bool
    def __init__(self, holder: _Optional[str] = ..., system: _Optional[str] = ..., template: _Optional[str] = ..., issued_s: _Optional[int] = ..., expires_s: _Optional[int] = ..., used: _Optional[bool] = ...) -> None: ...

class InvitePageRequest(_message.Message):
    __slots__ = ("holder", "system", "template", "days", "url")
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    TEMPLATE_FIELD_NUMBER: _ClassVar[int]
    DAYS_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    holder: str
    system: str
    template: str
    days: int
    url: str
    def __init__(self, holder: _Optional[str] = ..., system: _Optional[str] = ..., template: _Optional[str] = ..., days: _Optional[int] = ..., url: _Optional[str] = ...) -> None: ...

class InvitePageResponse(_message.Message):
    __slots__ = ("link", "sign_in")
    LINK_FIELD_NUMBER: _ClassVar[int]
    SIGN_IN_FIELD_NUMBER: _ClassVar[int]
    link: str
    sign_in: PageSignIn
    def __init__(self, link: _Optional[str] = ..., sign_in: _Optional[_Union[PageSignIn, _Mapping]] = ...) -> None: ...

class ListPagesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListPagesResponse(_message.Message):
    __slots__ = ("sign_ins",)
    SIGN_INS_FIELD_NUMBER: _ClassVar[int]
    sign_ins: _containers.RepeatedCompositeFieldContainer[PageSignIn]
    def __init__(self, sign_ins: _Optional[_Iterable[_Union[PageSignIn, _Mapping]]] = ...) -> None: ...

class RevokePageRequest(_message.Message):
    __slots__ = ("holder",)
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    holder: str
    def __init__(self, holder: _Optional[str] = ...) -> None: ...

class RevokePageResponse(_message.Message):
    __slots__ = ("count",)
    COUNT_FIELD_NUMBER: _ClassVar[int]
    count: int
    def __init__(self, count: _Optional[int] = ...) -> None: ...
