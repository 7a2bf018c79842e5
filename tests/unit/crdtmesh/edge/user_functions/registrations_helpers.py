"""What `test_registrations` shares with other tests."""

from crdtmesh.wire.gen.spawn.actors.protocol_pb2 import RegistrationRequest


def request(system: str, **actions: str) -> RegistrationRequest:
    made = RegistrationRequest()
    made.actor_system.name = system
    for actor, action in actions.items():
        made.actor_system.registry.actors[actor].actions.add(name=action)
    return made
