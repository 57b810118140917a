// Decodes Kubernetes values: a magic prefix followed by protobuf. The type, name and namespace have
// fixed field numbers. All other fields are shown by number, because the schema is unknown.

import { show, textOf, toHex } from "./bytes.js";

export const KUBERNETES = "k8s\0";

/** Parse a protobuf message into [number, value] pairs. Returns null if it is invalid. */
function fieldsOf(bytes) {
  const fields = [];
  let at = 0;
  const varint = () => {
    let [value, factor] = [0n, 1n];
    for (;;) {
      if (at >= bytes.length || factor > 1n << 63n) throw new RangeError();
      const byte = BigInt(bytes.charCodeAt(at++));
      value += (byte & 127n) * factor;
      if (byte < 128n) return value;
      factor <<= 7n;
    }
  };
  const take = (length) => {
    if (at + length > bytes.length) throw new RangeError();
    at += length;
    return bytes.slice(at - length, at);
  };
  try {
    while (at < bytes.length) {
      const tag = Number(varint());
      if (tag < 8) return null;
      const read = { 0: varint, 1: () => take(8), 2: () => take(Number(varint())), 5: () => take(4) }[tag & 7];
      if (!read) return null;
      fields.push([tag >> 3, read()]);
    }
  } catch {
    return null;
  }
  return fields;
}

const first = (fields, number) => (fields ?? []).find(([each]) => each === number)?.[1] ?? "";

/** Format a Kubernetes object as text. Returns null for any other value. */
export function describe(bytes) {
  if (!bytes.startsWith(KUBERNETES)) return null;
  const whole = fieldsOf(bytes.slice(KUBERNETES.length));
  const [type, raw] = [fieldsOf(first(whole, 1)), first(whole, 2)];
  const object = fieldsOf(raw);
  const about = fieldsOf(first(object, 1));
  const known = [
    ["apiVersion", first(type, 1)],
    ["kind", first(type, 2)],
    ["name", first(about, 1)],
    ["namespace", first(about, 3)],
  ];
  const head = known.filter(([, text]) => text).map(([name, text]) => `${name}: ${show(text)}`);
  return [...head, "", ...(object ? outline(object, "") : [toHex(raw)])].join("\n");
}

function outline(fields, indent) {
  return fields.flatMap(([number, value]) => {
    if (typeof value !== "string") return [`${indent}${number}: ${value}`];
    const isText = textOf(value) !== null && !/[\x00-\x1f]/.test(value);
    const inner = isText || indent.length > 20 ? null : fieldsOf(value);
    return inner?.length ? [`${indent}${number}:`, ...outline(inner, `${indent}  `)] : [`${indent}${number}: ${show(value)}`];
  });
}
