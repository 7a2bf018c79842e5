"""Mocks behind `cluster.outside`."""

import inspect
from unittest.mock import AsyncMock, MagicMock, call, create_autospec, patch

import pytest

from tests.unit.crdtmesh.testing.cluster.scenarios import passes

pytestmark = pytest.mark.slow


class Provider:
    async def charge(self, order: str) -> int: ...


async def charge(order: str) -> int: ...


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    "make",
    [
        lambda outside: outside(AsyncMock()).payments.charge,
        lambda outside: outside(AsyncMock()),
        lambda outside: outside(create_autospec(Provider, instance=True)).charge,
        lambda outside: outside(create_autospec(charge)),
    ],
)
def test_mock_keeps_its_settings_and_assertions_and_its_calls_take_time(make) -> None:
    async def test(cluster) -> None:
        mock, began = make(cluster.outside), cluster.now
        mock.return_value = 7
        assert 7 == await mock("o1")
        mock.assert_awaited_once_with("o1")
        mock.side_effect = OSError
        with pytest.raises(OSError):  # noqa: PT011
            await mock("o2")
        assert call("o2") == mock.call_args
        assert cluster.now > began

    assert 2 == len(passes(test).story.lines)


def test_mock_keeps_its_special_methods_and_its_story_repeats() -> None:
    async def test(cluster) -> None:
        mock = cluster.outside(MagicMock(), "db")
        mock.find.return_value.total = 3
        mock.rows.__iter__.return_value = [1, 2]
        with patch.object(mock, "find", return_value=0):
            assert 0 == mock.find()
        async with mock.pool:
            assert 3 == mock.find().total
        assert [1, 2] == list(mock.rows)
        provider = cluster.outside(MagicMock(spec=Provider))
        assert isinstance(provider, Provider)
        assert inspect.iscoroutinefunction(provider.charge)

    lines = [line.text.strip() for line in passes(test).story.lines]

    assert ["db.find() -> 0", "db.find() -> <MagicMock name='mock.find()'>"] == lines
