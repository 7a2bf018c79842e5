"""Path templates match paths and bind fields as `google/api/http.proto` specifies."""

from __future__ import annotations

import pytest

from crdtmesh.edge.contracts.path_templates import normalized, read_template
from crdtmesh.errors import ConfigError


@pytest.mark.parametrize(
    ("template", "path", "fields"),
    [
        ("/v1/{name=files/*}", "/v1/files/a%2Fb", ("files/a%2Fb",)),
        ("/v1/{name=files/*}", "/v1/files/a%2fb%20c", ("files/a%2fb c",)),
        ("/v3/items/{name}", "/v3/items/a%2Fb%20c", ("a/b c",)),
        ("/a/{x=p/*/q/*}/c", "/a/p/foo%20foo/q/bar%2Fbar/c", ("p/foo foo/q/bar%2Fbar",)),
        ("/star/*/x/**", "/star/1/x", ()),
        ("/star/*/x/**", "/star/1/x/", ()),
        ("/star/*/x/**", "/star/1/x/2/3", ()),
        ("/star/*/x/**", "/star/1/xy", None),
        ("/tail/{name=docs/**}:read", "/tail/docs:read", ("docs",)),
        ("/tail/{name=docs/**}:read", "/tail/docs/a/b:read", ("docs/a/b",)),
        ("/tail/{name=docs/**}:read", "/tail/docs/a/b", None),
        ("/**", "/", ()),
        ("/**", "/a/b", ()),
        ("/v1/{name=**}", "/v1", ("",)),
        ("/v1/{name=**}", "/v1/a/b", ("a/b",)),
        ("/{x=**}/a/b", "/a/b", ("",)),
        ("/{x=**}/a/b", "/foo/bar/a/b", ("foo/bar",)),
        ("/a/**/c", "/a/c", ()),
        ("/a/{x=b/*/**/y/z}/foo", "/a/b/foo/bar/baz/y/z/foo", ("b/foo/bar/baz/y/z",)),
        ("/c/*/d/**", "/c//d/w", None),
        ("/*/*:verb", "/some:verb/const:verb", ()),
        ("/some/*:verb", "/some/other:verb/", None),
        ("/v1/caf\u00e9/{x}", "/v1/caf%c3%a9/%61b", ("ab",)),
        ("/v1/a b/{x.y}", "/v1/a%20b/1", ("1",)),
        ("/v1/hello", "/v1/h%65llo", ()),
        ("/v1/{x}", "/v1/a/b", None),
        ("/v1/{x}", "/v1/%252F", ("%2F",)),
    ],
)
def test_a_path_fits_and_its_fields_are_read(template: str, path: str, fields: tuple[str, ...] | None) -> None:
    assert fields == read_template(template).match(normalized(path))


@pytest.mark.parametrize(
    "template",
    [
        "",
        "v1",
        "{x}",
        "/a/{",
        "/a/{x",
        "/a/}",
        "/{}",
        "/{x=}",
        "/{x=a/{y=b}}",
        "/a/**/b/**",
        "/a/{x=**}/{y=**}",
        "/{x}/{x}",
    ],
)
def test_a_template_that_no_path_can_fit_is_refused(template: str) -> None:
    with pytest.raises(ConfigError, match="expected"):
        read_template(template)
