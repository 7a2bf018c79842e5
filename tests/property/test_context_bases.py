"""A causal context behaves like a plain set of dots, whichever version of a base it is expressed against."""

import random

import pytest

from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable, pack_dot
from crdtmesh.crdts.core.stores import KeyedDots, absorb_dot_fun
from crdtmesh.replication.state.entries.events import covers
from crdtmesh.replication.state.shards.base_tree import ROOT, BaseTree, encode_step
from crdtmesh.replication.state.shards.stability import prefixes

DOTS = [pack_dot(replica, n) for replica in range(1, 7) for n in range(1, 5)]


def grown(rng: random.Random) -> tuple[BaseTree, list[tuple[CausalContext, set[int], bytes]]]:
    """Returns a tree with branches, and contexts from all its stages with their dots and their encodings."""
    table = ReplicaTable()
    table.names_bases = True
    for number in range(6):
        table.intern(bytes([9 - number]) * 16)
    tree = BaseTree(table, 1)
    versions = {ROOT: CausalContext(table)}
    samples = []
    for _ in range(7):
        parent = rng.choice(list(versions))
        whole = versions[parent].union(prefixes(CausalContext(table, rng.sample(DOTS, 12))))
        for step in tree.add([encode_step(parent, table, {0: whole.difference(versions[parent])})]):
            versions[step.name] = whole
        dots = set(rng.sample(DOTS, rng.randrange(len(DOTS)))) | set(rng.choice((whole, ())))
        context = CausalContext(table, dots)
        if rng.random() < 0.8:
            context.rebase(tree.base(0))
        writer = Writer(table)
        writer.shard_context(context)
        samples.append((context, dots, writer.finish()))
    return tree, samples


@pytest.mark.parametrize("seed", range(25))
def test_operations_on_two_contexts_match_those_on_sets(seed: int) -> None:
    _, samples = grown(random.Random(seed))
    for a, ours, _ in samples:
        for b, theirs, _ in samples:
            assert CausalContext(a.table, ours | theirs).bounds == a.union(b).flat()
            assert CausalContext(a.table, ours & theirs).bounds == a.intersection(b).flat()
            assert CausalContext(a.table, ours - theirs).bounds == a.difference(b).flat()
            assert len(ours | theirs) == len(a.union(b))
            assert (ours <= theirs) == a.issubset(b)
            assert (ours == theirs) == (a == b)
            live, sent = set(sorted(ours)[::2]), set(sorted(theirs)[::3])
            joined = (live & sent) | (live - theirs) | (sent - ours)
            store = dict.fromkeys(live, 1)
            absorb_dot_fun(store, a, dict.fromkeys(sent, 1), b)
            assert joined == set(store)
            keyed = KeyedDots({b"%d" % dot: dot for dot in live})
            keyed.absorb(a, KeyedDots({b"%d" % dot: dot for dot in sent}), b)
            assert joined == set(keyed.dots())


@pytest.mark.parametrize("seed", range(25))
def test_context_keeps_its_dots_after_the_base_has_moved(seed: int) -> None:
    tree, samples = grown(random.Random(seed))
    for context, dots, encoded in samples:
        plain = CausalContext(context.table, dots)
        assert dots == set(Reader(encoded, context.table).shard_context())
        context.rebase(tree.base(0))
        assert dots == {dot for dot in DOTS if dot in context}
        assert prefixes(plain) == prefixes(context)
        assert [covers(plain, dot, dot + 1) for dot in DOTS] == [covers(context, dot, dot + 1) for dot in DOTS]
        assert (plain.greatest(2), plain.contiguous(2)) == (context.greatest(2), context.contiguous(2))
        for dot in DOTS[::3]:
            context.add(dot)
        assert dots | set(DOTS[::3]) == set(context)


@pytest.mark.parametrize("seed", range(10))
def test_trees_with_different_branches_converge_in_small_batches(seed: int) -> None:
    one, other = grown(random.Random(seed))[0], grown(random.Random(seed + 100))[0]
    for source, target in ((one, other), (other, one)):
        after = ROOT
        while steps := source.missing(target.landmarks(), after, 2):
            target.add([step.data for step in steps])
            after = steps[-1].name
    assert one.checksum == other.checksum
    assert one.base(0).flat() == other.base(0).flat()
