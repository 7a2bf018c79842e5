"""Finds the ttl of each template, from the declarations of its hosts on all live nodes."""

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.definition import OPAQUE_TYPE, STATE_TYPE_PREFIX, StateKind
from crdtmesh.runtime.hosts.hosts import Hosts
from crdtmesh.runtime.placement.remote_offers import RemoteOffers


def declared_ttls(hosts: Hosts, remote_offers: RemoteOffers) -> dict[EntryKey, list[int]]:
    """Returns the ttls of each template's hosts, with 0 for none. Complexity: O(templates and their hosts)."""
    declared: dict[EntryKey, list[int]] = {}
    for template in sorted(hosts.templates | remote_offers.templates):
        key = EntryKey(template.system, template.name, OPAQUE_TYPE)
        for _, definition in hosts.declared(template):
            if (type_name := definition.entry_type) is not None:
                declared.setdefault(key._replace(type_name=type_name), []).append(definition.ttl_ms)
        for offer in (*remote_offers.by_node(template).values(), *remote_offers.displaced(template).values()):
            if offer.state is StateKind.OPAQUE:
                declared.setdefault(key, []).append(offer.ttl_ms)
            elif offer.state is StateKind.MERGED:
                type_name = offer.state_type.removeprefix(STATE_TYPE_PREFIX)
                declared.setdefault(key._replace(type_name=type_name), []).append(offer.ttl_ms)
    return declared
