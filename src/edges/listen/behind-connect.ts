/** MQTT 5.0, 2.1.2. Like the types above it, PINGREQ asks for no work. */
const PINGREQ = 12;
const LENGTH_BYTES_MAX = 4;

/** Whether an MQTT packet that asks for work follows the first one, so that the connection counts even after its client has left. */
export function hasWorkBehindConnect(bytes: Buffer): boolean {
  let length = 0;
  for (let nth = 0; nth < LENGTH_BYTES_MAX; nth += 1) {
    const digit = bytes[1 + nth];
    if (digit === undefined) break;
    length += (digit & 0x7f) * 0x80 ** nth;
    if (digit >= 0x80) continue;
    const next = bytes[2 + nth + length];
    return next !== undefined && next >> 4 < PINGREQ;
  }
  return false;
}
