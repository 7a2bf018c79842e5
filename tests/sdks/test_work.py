"""Jobs, consumer groups and schedules as programs in Go and TypeScript use them, on a real node."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
from datetime import UTC, datetime

import psutil
import pytest

from crdtmesh.sdk import Client, JobStep
from crdtmesh.sdk.errors import CallError
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes
from tests.sdks.programs import build_source

# With a second argument, each program reads that subscription. It prints a message, and accepts it after a line of
# input, unless the line says "reject", or "large" for an oversized answer and reason. Without one, it hosts the
# actor `work`.
IN_GO = """package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	. "example.com/crdtmesh"
)

type traced struct{ error }

func (e traced) Format(out fmt.State, verb rune) {
	if fmt.Fprint(out, e.Error()); out.Flag('+') {
		fmt.Fprint(out, "\\nat readDisk")
	}
}

func explode() { panic("broken") }

func main() {
	ctx := context.Background()
	mesh, _ := Connect(ctx, At(os.Args[1]))
	if len(os.Args) > 2 {
		consume, lines := Consume[int], bufio.NewScanner(os.Stdin)
		if os.Args[2] == "ordered" {
			consume = ConsumeInOrder[int]
		}
		for message := range consume(ctx, mesh, "s", "orders", os.Args[2]) {
			fmt.Println(message.Value)
			if lines.Scan(); lines.Text() == "reject" {
				message.Reject("not now")
			} else if lines.Text() == "large" {
				large := strings.Repeat("x", 17<<20)
				message.Reject(message.Accept(large).Error() + large)
			} else {
				_ = message.Accept(nil)
			}
		}
	}
	self, work := mesh.Actor("s", "work"), NewActor("work", Stateless)
	work.Handle("steps", func(ctx context.Context, _ *None, ending string) error {
		TurnOf(ctx).Progress(0.1, "first")
		TurnOf(ctx).Progress(0.9, "last")
		switch ending {
		case "wait":
			<-ctx.Done()
		case "crash":
			explode()
		case "wrap":
			return fmt.Errorf("broken: %w", traced{errors.New("no disk")})
		}
		return nil
	})
	work.Handle("child", func(ctx context.Context, _ *None) error {
		return exec.CommandContext(ctx, "sleep", "600").Run()
	})
	work.Handle("single", func(ctx context.Context, _ *None, priority int) error {
		if fmt.Println(priority); priority == 0 {
			<-ctx.Done()
		}
		return nil
	}).Limit("single", 1)
	work.Handle("submit", func(ctx context.Context, _ *None, priority int) (string, error) {
		job, err := Submit(ctx, self, "single", priority, WithPriority(priority))
		return job.ID, err
	})
	work.Handle("schedule", func(ctx context.Context, _ *None, given [3]string) (time.Time, error) {
		return Schedule(ctx, self, "tomorrow", given[0], given[1], given[2])
	})
	work.Handle("tomorrow", func(_ context.Context, _ *None, now time.Time) (time.Time, error) {
		return now.Add(24 * time.Hour), nil
	})
	work.Cron("0 0 1 1 *", "Europe/Berlin", "steps")
	host, err := mesh.Serve(ctx, "s", work)
	if err != nil {
		panic(err)
	}
	fmt.Println("ready")
	_ = host.Wait()
}
"""

IN_TYPESCRIPT = """
import assert from 'node:assert'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { actor, connect, Stateless } from 'crdtmesh'
const [address, name] = process.argv.slice(2)
const mesh = connect({ addresses: address })
if (name) {
  const lines = createInterface(process.stdin)[Symbol.asyncIterator]()
  for await (const message of mesh.subscribe('s/orders', { name, inOrder: name === 'ordered' })) {
    console.log(message.value)
    const { value: line } = await lines.next()
    if (line === 'reject') message.reject('not now')
    else if (line === 'large') {
      const large = 'x'.repeat(17 << 20)
      try { message.accept(large) } catch (error) { message.reject(error.message + large) }
    } else message.accept()
  }
}
assert.throws(() => actor('bad', Stateless, { x() {} }, { listens: { a: 'x' }, inOrder: ['a'] }), TypeError)
assert.throws(() => actor('bad', Stateless, { x() {} }, { limits: { x: 0 } }), RangeError)
function explode() { throw new Error('broken') }
function readDisk() { return new Error('no disk') }
await mesh.serve('s', actor('work', Stateless, {
  async steps(_, ending, turn) {
    turn.progress(0.1, 'first')
    turn.progress(0.9, 'last')
    if (ending === 'wait') await once(turn.signal, 'abort')
    if (ending === 'crash') explode()
    if (ending === 'wrap') throw new Error('broken', { cause: readDisk() })
  },
  child: (_, __, turn) => once(spawn('sleep', ['600'], { signal: turn.signal }), 'exit'),
  async single(_, priority, turn) {
    console.log(priority)
    if (priority === 0) await once(turn.signal, 'abort')
  },
  submit: async (_, priority) => (await mesh.submit('s/work', 'single', priority, { priority })).id,
  schedule: (_, [argument, cron, zone]) => mesh.schedule('s/work', 'tomorrow', argument, { cron, zone }),
  tomorrow: (_, now) => new Date(Date.parse(now) + 86_400_000),
}, { limits: { single: 1 }, crons: { steps: ['TZ=Europe/Berlin 0 0 1 1 *'] } }))
console.log('ready')
"""

IN_PYTHON = """
import asyncio, sys
from crdtmesh.sdk import Client, Context, System, action
from crdtmesh.sdk.host.host import main
system = System("s")

@system.actor("work")
class Work:
    @action
    async def steps(self, ctx: Context, ending: str) -> None:
        ctx.progress(0.1, "first")
        ctx.progress(0.9, "last")
        if ending == "wait":
            await asyncio.Event().wait()
        if ending == "crash":
            raise ValueError("broken")

async def read(name):
    async with Client(sys.argv[1]) as client:
        async for message in client.subscribe("s", "orders", name=name, in_order=name == "ordered"):
            print(message.value, flush=True)
            line = await asyncio.to_thread(input)
            large = "x" * (17 << 20) if line == "large" else None
            try:
                await (message.reject("not now") if line == "reject" else message.accept(large))
            except ValueError as error:
                await message.reject(f"{error}{large}")

if sys.argv[2:]:
    asyncio.run(read(sys.argv[2]))
print("ready", flush=True)
sys.exit(main(["__main__:system", "--endpoint", sys.argv[1]]))
"""

without_python = pytest.mark.parametrize("command", ["go", "typescript"], indirect=True)
every_language = pytest.mark.parametrize("command", ["go", "typescript", "python"], indirect=True)


@pytest.fixture(scope="module")
def command(request):
    if request.param == "python":
        return [sys.executable, "-c", IN_PYTHON]
    return build_source(request, "work", go=IN_GO, typescript=IN_TYPESCRIPT)


class Bed:
    """A node, a client of it, and the programs of one language."""

    def __init__(self, command, node, client, exits):
        self.command, self.node, self.client, self._exits = command, node, client, exits

    async def start(self, *arguments):
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), asyncio.subprocess.PIPE)
        program = await asyncio.create_subprocess_exec(*self.command, self.node.grpc, *arguments, **pipes)
        self._exits.push_async_callback(program.wait)
        self._exits.callback(lambda: program.returncode is not None or program.kill())
        return program

    async def host(self):
        host = await self.start()
        assert b"ready\n" == await host.stdout.readline()
        assert await eventually(self.client.actors)
        return host

    async def cli(self, *arguments):
        return await crdtmesh(*arguments, endpoint=self.node.grpc)


@contextlib.asynccontextmanager
async def bed_of(command, folder):
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(180):
        nodes = Nodes(folder)
        exits.push_async_callback(nodes.kill)
        node = await nodes.start("a")
        yield Bed(command, node, await exits.enter_async_context(Client(node.grpc)), exits)


async def printed(program):
    return json.loads(await program.stdout.readline())


@pytest.mark.sampled(1)
@every_language
async def test_last_progress_report_arrives_even_if_it_follows_another_at_once(command, tmp_path):
    async with bed_of(command, tmp_path) as bed:
        await bed.host()
        waiting = await bed.client.submit("s", "work", "steps", "wait")
        async with contextlib.aclosing(waiting.progress()) as steps:
            while JobStep(0.9, "last") != await anext(steps):
                pass
        for ending, phase in (("return", "done"), ("crash", "failed")):
            job = await bed.client.submit("s", "work", "steps", ending)
            with contextlib.suppress(CallError):
                await job.result()
            assert (phase, JobStep(0.9, "last")) == (await job.status())[:2]


@without_python
async def test_jobs_have_tracebacks_slots_and_priorities_and_their_children_end(command, tmp_path):
    async with bed_of(command, tmp_path) as bed:
        host, client = await bed.host(), bed.client
        for ending, function in (("crash", "explode"), ("wrap", "readDisk")):
            job = await client.submit("s", "work", "steps", ending)
            with pytest.raises(CallError, match="broken"):
                await job.result()
            assert function in (await bed.cli("job", job.id)).err

        blocker = client.job(await client.invoke("s", "work", "submit", 0))
        assert 0 == await printed(host)
        for priority in (-1, 5, 2):
            await client.invoke("s", "work", "submit", priority)
        await blocker.cancel()
        assert [5, 2, -1] == [await printed(host) for _ in range(3)]

        async def has_children(count):
            return count == len(psutil.Process(host.pid).children())

        await client.submit("s", "work", "child")
        assert await eventually(lambda: has_children(1))
        await bed.node.kill()
        assert await eventually(lambda: has_children(0))


@without_python
async def test_schedules_take_common_syntax_and_warn_and_times_cross_languages(command, tmp_path):
    async with bed_of(command, tmp_path) as bed:
        host, client = await bed.host(), bed.client
        tomorrow = await client.invoke("s", "work", "tomorrow", datetime(2030, 1, 1, tzinfo=UTC), returns=datetime)
        assert datetime(2030, 1, 2, tzinfo=UTC) == tomorrow

        async def schedule(argument, cron, zone=""):
            due = await client.invoke("s", "work", "schedule", [argument, cron, zone], returns=datetime)
            return due.astimezone(UTC)

        assert 0 == (await schedule("a", "@every 90s")).timestamp() % 90
        assert (await schedule("a", "0 6 ? * SAT-SUN")).weekday() in (5, 6)
        assert 21 == (await schedule("a", "CRON_TZ=Asia/Tokyo 0 6 * * *")).hour
        with pytest.raises(CallError, match="61"):
            await schedule("a", "61 * * * *")
        await schedule("b", "0 6 ? * SAT-SUN")
        with pytest.raises(CallError, match="the zone 'localtime' can differ between nodes"):
            await schedule("a", "0 7 * * *", "localtime")
        await host.stderr.readuntil(b"this replaced a schedule of s/work tomorrow")


@every_language
async def test_ordered_reader_gets_one_message_at_a_time_and_a_standby_continues(command, tmp_path):
    async with bed_of(command, tmp_path) as bed:
        await bed.client.create_subscription("s", "orders", "ordered")
        for number in range(8):
            await bed.client.publish("s", "orders", number, keep=True)
        readers = [await bed.start("ordered")]
        assert 0 == await printed(readers[0])
        readers.append(await bed.start("ordered"))
        lines = asyncio.Queue()

        async def collect(reader):
            async for line in reader.stdout:
                lines.put_nowait((reader, int(line)))

        collectors = [asyncio.create_task(collect(reader)) for reader in readers]
        active, seen = readers[0], []
        # An unordered reader would get message 2 while the rejected message 1 waits for its redelivery.
        for reply in (b"\n", b"reject\n", b"\n", b"\n"):
            active.stdin.write(reply)
            active, number = await lines.get()
            seen.append(number)
        assert [1, 1, 2, 3] == seen

        active.kill()
        for number in range(3, 8):
            standby, found = await lines.get()
            assert number == found
            standby.stdin.write(b"\n")
        for collector in collectors:
            collector.cancel()


@every_language
async def test_oversized_answer_is_refused_and_oversized_reason_is_shortened(command, tmp_path):
    async with bed_of(command, tmp_path) as bed:
        await bed.client.create_subscription("s", "orders", "ordered")
        for number in (1, 2):
            await bed.client.publish("s", "orders", number, keep=True)
        reader = await bed.start("ordered")
        reader.stdin.write(b"large\n")
        assert [1, 1] == [await printed(reader) for _ in range(2)]
        (reason,) = {call.reason for call in await bed.client.kept_calls()} - {""}
        assert f"exceeds {15 << 20}xxx" in reason
        reader.stdin.write(b"\n")
        assert 2 == await printed(reader)


@without_python
async def test_readers_of_one_name_share_its_messages(command, tmp_path):
    async with bed_of(command, tmp_path) as bed:
        await bed.client.create_subscription("s", "orders", "shared")
        readers = [await bed.start("shared") for _ in range(2)]
        seen = [[], []]

        async def collect(reader, numbers):
            async for line in reader.stdout:
                numbers.append(int(line))
                reader.stdin.write(b"\n")

        async def has_all():
            return count <= sum(map(len, seen))

        collectors = [asyncio.create_task(collect(*each)) for each in zip(readers, seen, strict=True)]
        count = 0
        while min(map(len, seen)) < 5:
            await bed.client.publish("s", "orders", count, keep=True)
            count += 1
            await asyncio.sleep(0.02)
        assert await eventually(has_all)
        assert list(range(count)) == sorted(seen[0] + seen[1])
        for collector in collectors:
            collector.cancel()


@pytest.mark.parametrize("command", ["python"], indirect=True)
async def test_command_line_names_replaces_and_cancels_a_delayed_call(command, tmp_path):
    async with bed_of(command, tmp_path) as bed:
        await bed.host()
        for delay in ("1h", "2h"):
            ran = await bed.cli("invoke", "s/work", "steps", "return", "--delay", delay, "--call-id", "remind-7")
            assert 0 == ran.code, ran.err
        (call,) = (await bed.cli("calls", "--format", "json")).json()["calls"]
        assert ("remind-7", "waiting") == (call["id"], call["phase"])
        assert 1 == (await bed.cli("calls", "cancel", "other", "remind-7")).code
        assert {"cancelled": "remind-7"} == (
            await bed.cli("calls", "cancel", "s", "remind-7", "--format", "json")
        ).json()
        assert [] == await bed.client.kept_calls()
        again = await bed.cli("calls", "cancel", "s", "remind-7")
        assert (1, True) == (again.code, "no call 'remind-7' is waiting" in again.err)
