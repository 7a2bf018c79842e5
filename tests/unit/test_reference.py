"""The reference has every public name of the Python SDK, and the SDK exports every type that its methods return."""

import inspect
import re
from pathlib import Path

import pytest

from crdtmesh import sdk
from crdtmesh.sdk import errors, sync
from crdtmesh.sdk.state import StateClient
from crdtmesh.testing import ActorTestKit
from scripts.reference.python_omissions import COMMON_TO_HANDLES, internal_members

REFERENCE = Path(__file__).parents[2] / "docs" / "reference"
TEXT = (REFERENCE / "python.md").read_text() + (REFERENCE / "python-states.md").read_text()
CLASSES = [each for name in sdk.__all__ if inspect.isclass(each := getattr(sdk, name))]


def members(owner):
    """The public methods and properties that crdtmesh defines for a class."""
    ours = [each for each in owner.__mro__ if each.__module__.startswith("crdtmesh.")]
    found = {name: value for each in ours for name, value in vars(each).items() if not name.startswith("_")}
    # Fields of slots and named tuples are descriptors too, but are not ours.
    return {
        name
        for name, value in found.items()
        if isinstance(value, property) or inspect.isfunction(value) or type(value).__module__ == "crdtmesh.sdk.modes"
    }


def documented(owner):
    return members(owner) - internal_members(owner)


def section_of(name):
    section = re.split(r"\n#+ `", TEXT.partition(f"# `{name}`\n")[2])[0]
    twin = re.search(r"It has the members of \[`(\w+)`\]", section)
    return section_of(twin[1]) if twin else section


def test_every_exported_name_has_an_entry():
    missing = [name for name in sdk.__all__ if not re.search(rf"^(#+ |\| )[`@]{name}\b", TEXT, re.MULTILINE)]

    assert [] == missing


@pytest.mark.parametrize(
    ("owner", "instance"),
    [
        (sdk.Client, "client"),
        (StateClient, "client.state"),
        (sdk.Context, "ctx"),
        (sdk.Job, "job"),
        (sdk.ChannelMessage, "message"),
        (ActorTestKit, "kit"),
    ],
)
def test_every_method_has_a_heading_and_an_annotated_signature(owner, instance):
    methods = {name for name in documented(owner) if not isinstance(inspect.getattr_static(owner, name), property)}
    entry = r"^### {0}\n\n```python\n{0}\([^`]*\) -> "

    assert methods
    assert [] == [name for name in methods if not re.search(entry.format(f"{instance}.{name}"), TEXT, re.MULTILINE)]


def test_every_member_of_an_exported_class_is_in_its_section():
    missing = []
    for owner in (each for each in CLASSES if members(each) and not issubclass(each, sdk.SdkError)):
        section = section_of(owner.__name__)
        own = documented(owner) - (COMMON_TO_HANDLES if owner.__name__.endswith("Handle") else set())
        missing += [f"{owner.__name__}.{name}" for name in own if not re.search(rf"\b{name}[(:]", section)]

    assert [] == sorted(missing)


def test_methods_that_are_described_once_are_the_same_in_every_handle():
    handles = [each for each in CLASSES if each.__name__.endswith("Handle")]
    introduction = TEXT.partition("\n## Handles\n")[2].partition("\n#")[0]

    for name in COMMON_TO_HANDLES:
        assert f"`{name}(" in introduction
        assert 1 == len({inspect.getattr_static(each, name) for each in handles})


def test_the_blocking_client_has_the_methods_that_the_reference_lists():
    assert members(sdk.Client) <= members(sync.Client)


def test_every_error_class_is_exported():
    assert {name for name in errors.__all__ if inspect.isclass(getattr(errors, name))} <= set(sdk.__all__)


@pytest.mark.slow
def test_every_class_that_the_client_returns_is_exported():
    returned = set(
        re.findall(r"\b[A-Z]\w+", " ".join(re.findall(r"^(?:client\..*|job\..*)?\) -> (.*)", TEXT, re.MULTILINE)))
    )
    sources = "".join(path.read_text() for path in Path(sdk.__file__).parent.rglob("*.py"))
    ours = {name for name in returned if re.search(rf"^class {name}\b", sources, re.MULTILINE)}

    assert "Job" in ours
    assert set() == ours - set(sdk.__all__)
