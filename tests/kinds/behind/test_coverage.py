"""Each method, route and background duty has a row in the table, or a reason why it needs none."""

import importlib
import pkgutil
import re
from pathlib import Path

import crdtmesh
from crdtmesh.replication.task_kinds import MaintenanceTask, Timer
from crdtmesh.runtime.model.phases import TimedTask
from crdtmesh.wire.gen.crdtmesh import v1
from tests.kinds.behind import duties, entries, instances, operators, test_stories, work

SOURCE = Path(crdtmesh.__file__).parent


def because(reason, names):
    return dict.fromkeys(names.split(", "), reason)


METHODS = {
    "ActorHost.Connect": duties.InitOfALocalActor,
    "Actors.CancelCall": work.CancellationOfANewCall,
    "Actors.CheckRelease": operators.CheckOfARelease,
    "Actors.Consume": work.ReaderOfANewSubscription,
    "Actors.CreateSubscription": work.CreationOfAnEndedSubscription,
    "Actors.Delete": instances.DeletionByANewBareName,
    "Actors.DropCalls": work.DropOfANewCall,
    "Actors.DropWork": work.DropByASelector,
    "Actors.ForgetSite": operators.ForgettingASiteAgain,
    "Actors.History": entries.History,
    "Actors.IgnoreField": operators.UndoingANewlyIgnoredField,
    "Actors.Invoke": work.ReplacementOfANewCall,
    "Actors.InvokeStream": instances.CallOfALocalActor,
    "Actors.Job": work.ResultOfANewJob,
    "Actors.PauseCalls": work.PauseOfAResumedQueue,
    "Actors.Publish": work.MessageForANewSubscriber,
    "Actors.RebuildProjection": operators.RebuildOfAProjection,
    "Actors.Register": operators.RegistrationOfARename,
    "Actors.ResumeCalls": work.EndOfANewPause,
    "Actors.RetryCalls": work.RetryOfANewDeadLetter,
    "Actors.Schedule": work.ReplacementOfANewSchedule,
    "Actors.Spawn": instances.SpawnOfADeletedInstance,
    "Actors.Stop": instances.StopOfANewTimer,
    "Actors.Unsubscribe": work.EndOfANewSubscription,
    "Actors.Watch": instances.WatchByANewBareName,
    "Cluster.Leave": test_stories.test_node_that_leaves_while_it_is_behind_loses_no_write_of_either_side,
    "Cluster.Reclaim": operators.SearchForNewlyStrandedStock,
    "Cluster.RemoveMember": operators.RemovalOfANewMember,
    "State.AwaitLock": entries.Lock,
    "State.CompareAndSet": entries.CompareAndSet,
    "State.FlushWatch": entries.SyncOfALiveCopy,
    "State.Swap": entries.Swap,
    "State.Update": entries.UpdateOfAnExtendedEntry,
    **because("`twins` draws it", "State.Delete, State.Get, State.List, State.UpdateMany"),
    **because("`twins` draws it", "State.AwaitSelect, State.Select"),
    **because("`twins` draws it", "Streams.Append, Streams.Follow, Streams.Read, Streams.Trim"),
    **because("a local read", "Actors.List, Actors.Calls, Actors.KeptCalls, Actors.FindWork, Actors.Probe"),
    **because("a local read", "Cluster.Members, Cluster.Status, Cluster.Explain, Cluster.Changes"),
    **because("a local read", "State.Tables, Streams.List"),
    **because("it catches up with every member", "Cluster.Sync"),
    **because("it shows what arrives, and stores nothing", "Actors.Subscribe, State.Watch"),
    **because("a local read", "Pages.List"),
    **because("it awaits the directory; a simulated node has no page", "Pages.Invite, Pages.Revoke"),
    **because("it carries other methods", "Multiplex.Unary, Shortcuts.Open"),
    **because("it uses the node's identity files, which are not part of the copy", "Cluster.Revoke, Tickets.Issue"),
}

# The routes of the web UI, of contracts and of editors call the methods above.
ROUTES = {
    "/system": operators.RegistrationOfARename,
    "/system/{system}/actors/spawn": instances.HttpSpawnOfADeletedTimer,
    "/system/{system}/actors/{actor}/invoke": instances.HttpCallByANewBareName,
    **because("a local read", "/health/live, /health/ready, /metrics"),
}

RUNTIME_DUTIES = {
    "EXPIRE": duties.ExpiryOfAnExtendedInstance,
    "FETCH": entries.UpdateOfAnExtendedEntry,
    "JOBS": duties.CancelledJobThatCameDue,
    "PACE": duties.TimerOfADeletedInstance,
    "PUBLISH": work.MessageOfATurn,
    "REPAIR": test_stories.test_restart_does_not_list_a_deleted_namesake_again,
    "RIGHTS": entries.SaleOfSoldStock,
    "SCHEDULE": (
        duties.CancelledCallThatCameDue,
        duties.DroppedSchedule,
        duties.Projection,
        duties.RetentionOfAHistory,
    ),
    **because("it asks a majority", "DECIDE, REPEAT, RELAY, SHARE"),
    **because("it only resumes or ends requests", "RETRY, RESUME, REQUESTS, HANDOFF, REBALANCE, SHED, WITHHOLD"),
    **because("it stores nothing", "MOVE, PASSIVATE, LINKS, DETECT, OPEN_WORK, STANDING"),
    **because("`OpenWork` says when work has ended, after a catch-up", "WAITING_ROUTES, PIPED_RESULTS, FINISHED"),
}

REPLICA_DUTIES = {
    "SUCCESSION": duties.RightsOfAnEndedRun,
    **because("it needs a current lease", "STREAMS"),
    **because("it only resumes or ends requests", "LEVEL, TOKEN, EXPLANATION"),
    **because("it replicates", "WRITE, FORWARD, PUSH, ANNOUNCE, BACKGROUND, ROUND, LACK, AUDIT, STEP"),
    **because("it changes no value", "LEASE, AGE, BASES, TRIM"),
}

NODE_DUTIES = {
    "rights": duties.RightsOfAnEndedRun,
    "late rights": duties.RightsOfAnEndedRun,
    "stranded rights": operators.SearchForNewlyStrandedStock,
    "first state": duties.InitOfALocalActor,
    **because("it asks a majority", "voters, store pool, new disk"),
    **because("it only waits for a catch-up", "restored streams"),
    **because("it stores this node's own clock", "last time"),
    **because("it stores this node's own crashes", "crash file"),
    **because("it forwards calls", "remote replies, remote calls, remote probes, remote window, remote {system}"),
    **because("it uses the node's identity files", "identity, renewal, revocations, revoked tokens, trust exchange"),
    **because("it follows the files and the address of this machine", "page certificate, page files, page url"),
    **because("a revocation that it lacks only delays it", "page revocations"),
    **because("it follows gossip", "membership, own tag, own address, remembered peers, absent members"),
    **because("it monitors", "health, health checks, readiness, projection lag, store, store test, host-process"),
}


def test_each_grpc_method_is_classified():
    modules = [each.name for each in pkgutil.iter_modules(v1.__path__) if each.name.endswith("_pb2")]
    files = [importlib.import_module(f"{v1.__name__}.{name}").DESCRIPTOR for name in modules]
    services = [service for file in files for service in file.services_by_name.values()]

    assert METHODS.keys() == {f"{service.name}.{method.name}" for service in services for method in service.methods}


def test_each_http_route_with_its_own_path_is_classified():
    assert ROUTES.keys() == set(re.findall(r'Route\(\s*"(/.*?)"', (SOURCE / "edge/http_api/api.py").read_text()))


def test_each_background_duty_is_classified():
    node = "".join(file.read_text() for file in (SOURCE / "node").rglob("*.py"))

    assert RUNTIME_DUTIES.keys() == {each.name for each in TimedTask}
    assert REPLICA_DUTIES.keys() == {each.name for each in (*Timer, *MaintenanceTask)}
    assert NODE_DUTIES.keys() == set(re.findall(r'start_task\(.*name=f?"(.*?)"', node))
