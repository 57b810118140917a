// 64-bit integers. A JavaScript number rounds above 2^53, and a restore can raise the revision that far.
//
// Revisions, versions and terms are BigInt values. Lease IDs and member IDs are decimal strings, as in
// the JSON API. Counts, sizes and durations are numbers.

export const smallest = (integers) => integers.reduce((a, b) => (b < a ? b : a), integers[0] ?? 0n);
export const largest = (integers) => integers.reduce((a, b) => (b > a ? b : a), integers[0] ?? 0n);

/** Like JSON.stringify, but writes a BigInt as a decimal string, as the JSON API does. */
export const toJson = (value) => JSON.stringify(value, (_, part) => (typeof part === "bigint" ? String(part) : part));

/** Like JSON.parse, but an integer that a number cannot hold becomes a BigInt. `revive` converts each part. */
export const parseJson = (text, revive = (part) => part) => JSON.parse(text, (_, part, context) =>
  revive(typeof part === "number" && !Number.isSafeInteger(part) && /^-?\d+$/.test(context?.source) ? BigInt(context.source) : part));
