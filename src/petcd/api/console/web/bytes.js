// Keys and values are bytes. The console stores them as binary strings, with one character per byte,
// which compare, slice and search like bytes and convert directly to base64.

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export const toBase64 = (bytes) => btoa(bytes);
export const fromBase64 = (text) => atob(text ?? "");

/** Encode text as UTF-8. */
export function bytesOf(text) {
  const array = new TextEncoder().encode(text);
  let bytes = "";
  for (let at = 0; at < array.length; at += 8192) {
    bytes += String.fromCharCode(...array.subarray(at, at + 8192));
  }
  return bytes;
}

/** Decode UTF-8. Returns null if the bytes are not valid UTF-8. */
export function textOf(bytes) {
  try {
    return utf8.decode(arrayOf(bytes));
  } catch {
    return null;
  }
}

export const arrayOf = (bytes) => Uint8Array.from(bytes, (byte) => byte.charCodeAt(0));

/** Format bytes for display on one line. Invisible and bidirectional control characters are escaped. */
export function show(bytes) {
  const text = textOf(bytes) ?? bytes.replace(/[^\x20-\x7e]/g, (byte) => `\\x${hex(byte)}`);
  return text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, (sign) => {
    if (sign === "\n") return "\\n";
    return `\\u{${sign.codePointAt(0).toString(16)}}`;
  });
}

const isContinuation = (bytes, at) => (bytes.charCodeAt(at) & 0xc0) === 0x80;

/** Move an offset back to the start of its UTF-8 character. */
function characterStart(bytes, offset) {
  let at = Math.max(0, offset);
  while (at > 0 && offset - at < 3 && isContinuation(bytes, at)) at -= 1;
  return at;
}

/** Return the bytes before or from an offset, without splitting a character. */
export const headOf = (bytes, offset) => bytes.slice(0, characterStart(bytes, offset));
export const tailOf = (bytes, offset) => bytes.slice(characterStart(bytes, offset));

export const hex = (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0");

/** Format bytes as lines of hexadecimal. `fromHex` is the inverse, and returns null for invalid input. */
export function toHex(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    lines.push(Array.from(bytes.slice(at, at + 16), hex).join(" "));
  }
  return lines.join("\n");
}

export function fromHex(text) {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) return null;
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/** Return the range end for a prefix. "\0" means that the range has no end. */
export function endOf(prefix) {
  const head = prefix.replace(/\xff+$/, "");
  if (!head) return "\0";
  return head.slice(0, -1) + String.fromCharCode(head.charCodeAt(head.length - 1) + 1);
}

/** Percent-encode a key for the URL fragment. `fromPath` is the inverse. */
export const toPath = (bytes) => bytes.replace(/[^\w\-.~/:@]/g, (byte) => `%${hex(byte)}`);
export const fromPath = (path) =>
  path.replace(/%([0-9a-f]{2})/gi, (_, code) => String.fromCharCode(parseInt(code, 16)));

export function size(count) {
  const units = ["B", "kB", "MB", "GB", "TB"];
  let unit = 0;
  while (count >= 1000 && unit < units.length - 1) {
    count /= 1000;
    unit += 1;
  }
  return `${unit && count < 10 ? count.toFixed(1) : Math.round(count)} ${units[unit]}`;
}
