/**
 * A plain MQTT connection that waits for its turn. Its CONNECT is read meanwhile, to notice a client that gives up. Let in later, that CONNECT
 * would take the session from the client's next connection, and publish the will of a device that is well.
 */
import type { Socket } from "node:net";
import { limits } from "../../limits.js";
import type { Admission } from "./admission.js";

/** MQTT 5.0, 2.1.2. Like the types above it, PINGREQ asks for no work. */
const PINGREQ = 12;
const LENGTH_BYTES_MAX = 4;
const NOTHING: Buffer = Buffer.alloc(0);

/** Whether a packet that asks for work follows the first one, so that the connection counts even after its client has left. */
function hasWorkBehindConnect(bytes: Buffer): boolean {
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

/** Takes a paused socket, and calls `enter` with it paused and all its bytes unread. Destroys it if the client gives up. */
export function waitForTurn(socket: Socket, admission: Admission, enter: () => void): void {
  let isWaiting = true;
  let bytes = NOTHING;
  const giveUp = (): void => void socket.destroy();
  const read = (chunk: Buffer): void => {
    bytes = Buffer.concat([bytes, chunk]);
    if (hasWorkBehindConnect(bytes) || bytes.length > limits.connectPacketBytesMax) stopReading();
  };
  const stopReading = (): void => {
    socket.pause().off("data", read).off("end", giveUp);
    if (bytes.length > 0) socket.unshift(bytes);
    bytes = NOTHING;
  };
  let cancel = (): void => undefined;
  cancel = admission.add(() => {
    isWaiting = false;
    socket.off("close", cancel);
    stopReading();
    enter();
  });
  if (isWaiting) socket.on("data", read).on("end", giveUp).on("close", cancel).resume();
}
