// Edits of a text that others change at the same time; the same rules as crdtmesh/trial/edits.py.

// The comparison takes the square of the changed characters. With more of them, it yields one replacement.
const CHANGED_MAX = 2000;

/** Myers' algorithm. Returns the [index in old, index in fresh, length] of each common run, the last first. */
function commonRuns(old, fresh) {
  const paths = new Map([[1, { x: 0, runs: null }]]); // the farthest path on each diagonal
  for (let changed = 0; changed <= CHANGED_MAX; changed++) {
    for (let diagonal = -changed; diagonal <= changed; diagonal += 2) {
      const [left, above] = [paths.get(diagonal - 1), paths.get(diagonal + 1)];
      const isInsertion = diagonal === -changed || (diagonal < changed && left.x < above.x);
      const from = isInsertion ? above.x : left.x + 1;
      let { runs } = isInsertion ? above : left;
      let x = from;
      while (x < old.length && old[x] === fresh[x - diagonal]) x++;
      if (x > from) runs = { run: [from, from - diagonal, x - from], earlier: runs };
      paths.set(diagonal, { x, runs });
      if (x < old.length || x - diagonal < fresh.length) continue;
      const found = [];
      for (; runs; runs = runs.earlier) found.push(runs.run);
      return found;
    }
  }
  return [];
}

/** The changes {start, removed, inserted} from one text to another, the last first, so that one does not shift the next. */
export function editsBetween(before, after) {
  // By characters, because two emojis may have one half in common.
  const [old, fresh] = [[...before], [...after]];
  let start = 0;
  while (start < old.length && old[start] === fresh[start]) start++;
  let end = 0;
  while (end < Math.min(old.length, fresh.length) - start && old.at(-1 - end) === fresh.at(-1 - end)) end++;
  const [removable, insertable] = [old, fresh].map((each) => each.slice(start, each.length - end));
  const offsets = [0];
  for (const each of old) offsets.push(offsets.at(-1) + each.length);
  const edits = [];
  let [oldEnd, freshEnd] = [removable.length, insertable.length];
  for (const [x, y, length] of [...commonRuns(removable, insertable), [0, 0, 0]]) {
    const at = offsets[start + x + length];
    const edit = { start: at, removed: offsets[start + oldEnd] - at, inserted: insertable.slice(y + length, freshEnd).join("") };
    if (edit.removed || edit.inserted) edits.push(edit);
    [oldEnd, freshEnd] = [x, y];
  }
  return edits;
}

/** Returns `base` with the edits of both writers. At the same position, what they have inserted comes first. */
export function merged(base, mine, theirs) {
  const kept = [...base.split(""), ""];
  const inserted = kept.map(() => "");
  for (const edit of [...editsBetween(base, theirs), ...editsBetween(base, mine)]) {
    inserted[edit.start] += edit.inserted;
    kept.fill("", edit.start, edit.start + edit.removed);
  }
  return kept.map((each, at) => inserted[at] + each).join("");
}

/** Where a place in a text is after changes of it. */
export const placeAfter = (place, edits) =>
  edits.reduce((at, { start, removed, inserted }) => (at <= start ? at : Math.max(start, at - removed) + inserted.length), place);
