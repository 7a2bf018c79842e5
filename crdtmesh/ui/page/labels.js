// Short labels that tell nodes apart, for their circles.

const LENGTH_MAX = 3;

/** The words and numbers of a name, without leading zeros. */
const partsOf = (name) => (name.match(/\p{L}+|\d+/gu) ?? [name]).map((part) => part.replace(/^0+(?=\d)/, ""));

/** Removes the items with which all lists begin. Each list keeps at least one. */
function withoutCommonStart(lists) {
  let length = 0;
  while (lists.every((list) => length < list.length - 1 && list[length] === lists[0][length])) length++;
  return lists.map((list) => list.slice(length));
}

const reversed = (lists) => lists.map((list) => [...list].reverse());
const differing = (lists) => reversed(withoutCommonStart(reversed(withoutCommonStart(lists))));
const start = (text, length) => [...text].slice(0, length).join("").replace(/^./u, (first) => first.toUpperCase());
const abbreviated = (parts, letters) => parts.map((part) => (/^\d/.test(part) ? part : start(part, letters))).join("");

/**
 * Returns a Map from each name to a distinct label: "N" for north beside south, "2" for node-2, "E1" for till-east-1.
 * Names that have no such abbreviation are numbered.
 */
export function labelsOf(names) {
  if (!names.length) return new Map();
  const parts = differing(names.map(partsOf));
  const letters = differing(names.map((name) => [...name]));
  const candidates = [
    names.map((name) => start(name, 1)),
    ...[1, 2, 3].map((length) => parts.map((each) => abbreviated(each, length))),
    letters.map((each) => each.slice(0, LENGTH_MAX).join("")),
    letters.map((each) => each.slice(-LENGTH_MAX).join("")),
  ];
  const fit = (labels) => new Set(labels).size === names.length && labels.every((label) => [...label].length <= LENGTH_MAX);
  const labels = candidates.find(fit) ?? names.map((_, index) => String(index + 1));
  return new Map(names.map((name, index) => [name, labels[index]]));
}

/** Shortens a name in its middle, because similar names usually differ at one of their ends. */
export const shortened = (name) => (name.length > 20 ? `${name.slice(0, 9)}…${name.slice(-9)}` : name);
