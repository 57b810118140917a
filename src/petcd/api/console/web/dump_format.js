// Writes the lines of `petcd dump` (docs/getting-started/keys.md). import_formats.js reads them.

import { textOf, toBase64 } from "./bytes.js";

const line = (fields) => `${JSON.stringify(fields)}\n`;
const data = (bytes) => textOf(bytes) ?? { base64: toBase64(bytes) };
const hexId = (lease) => BigInt(lease).toString(16);

export const headerLine = (revision) => `{"dump":1,"api":3,"revision":${revision},"time":"${new Date().toISOString().slice(0, 19)}Z"}\n`;
export const leaseLine = (lease, { TTL = 0, grantedTTL = 0 }) => line({ lease: hexId(lease), granted: Number(grantedTTL), remaining: Number(TTL) });
export const keyLine = ({ key, value, lease }) => line({ key: data(key), value: data(value), ...(lease !== "0" && { lease: hexId(lease) }) });
export const endLine = () => line({ end: true });
