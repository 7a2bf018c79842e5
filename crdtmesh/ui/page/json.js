// JSON whose integers stay whole: one beyond 2^53 is a BigInt, where browsers tell how a number was written.

const read = (key, value, context) => (typeof value === "number" && !Number.isSafeInteger(value) && /^-?\d+$/.test(context?.source ?? "") ? BigInt(context.source) : value);
const readExactly = (key, value, context) => (Number.isInteger(value) && /[.e]/i.test(context?.source ?? "") ? JSON.rawJSON(context.source) : read(key, value, context));

function write(key, value) {
  if (typeof value === "number" && !Number.isFinite(value)) throw new Error("This number is too large. To store it as text, put it in quotes."); // JSON would make it null
  return typeof value === "bigint" ? JSON.rawJSON(String(value)) : value;
}

export const parse = (text) => (/\d{16}/.test(text) ? JSON.parse(text, read) : JSON.parse(text));
export const stringify = (value) => JSON.stringify(value, write);

/** Like `parse`, but a whole float such as 4.0 becomes raw JSON, so that it is shown and written as a float. */
export const parseExactly = (text) => JSON.parse(text, readExactly);
export const isNumber = (value) => typeof value === "number" || typeof value === "bigint" || Boolean(JSON.isRawJSON?.(value));
