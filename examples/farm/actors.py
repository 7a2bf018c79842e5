"""Each gateway waters its zones at five, and records their moisture every hour. Neither needs the other machines."""

from dataclasses import dataclass

from crdtmesh.sdk import Context, Record, System, action, timer

from .hardware import hardware

system = System("farm")


@dataclass
class Zone:
    """A row of the table `zones`. Its fields can be edited at different machines at the same time."""

    id: str
    gateway: str
    minutes: int
    note: str = ""


@dataclass
class Reading:
    """A record of the stream `soil`, whose key is the zone."""

    moisture: float


async def own_zones(ctx: Context) -> list[Zone]:
    """Returns this gateway's zones, from its own copy of the table."""
    zones = ctx.client.table("farm", "zones", of=Zone, key="id")
    return [zone async for zone in zones.where(gateway=ctx.node_name)]


@system.actor("gateway", per_node=True)
class Gateway:
    """One instance runs on each machine, and works its valves."""

    # A gateway that is switched on at noon must not water in the sun.
    @timer(cron="0 5 * * *", expires="30m")
    async def irrigate(self, ctx: Context) -> None:
        """Opens the valves of this gateway's zones."""
        for zone in await own_zones(ctx):
            if zone.minutes <= 0:
                continue
            # Both calls are stored together. The first expires before the second is due, which never expires.
            ctx.effect("gateway", "open", zone.id, expires=zone.minutes * 30)
            ctx.effect("gateway", "close", zone.id, delay=zone.minutes * 60)

    @action
    def open(self, ctx: Context, zone: str) -> None:
        """Opens a valve."""
        hardware.set_valve(zone, is_open=True)

    @action
    def close(self, ctx: Context, zone: str) -> None:
        """Closes a valve."""
        hardware.set_valve(zone, is_open=False)

    @timer(cron="30 * * * *", expires="10m")
    async def measure(self, ctx: Context) -> None:
        """Appends one batch of readings. The operation id keeps a retry from appending it twice."""
        soil = ctx.client.stream("farm", "soil", of=Reading, retention="30d")
        records = [Record(Reading(hardware.moisture(zone.id)), key=zone.id) for zone in await own_zones(ctx)]
        if records:
            await soil.append_many(records, operation_id=ctx.operation_id)
