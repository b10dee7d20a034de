/**
 * A path MTU black hole: the links between one member and its peers pass only small frames. Heartbeats, votes and
 * handshakes still arrive, so every member believes that the others are well.
 */
import { encodeFrame } from "../../../cluster/transport/frame-codec.ts";
import type { PeerFrame } from "../../../cluster/transport/transport.ts";

export interface BlackHole {
  /** The machine whose links are affected. */
  readonly machine: string;
  readonly direction: "inbound" | "outbound" | "both";
  /** The size of the largest encoded frame that passes. */
  readonly bytesMax: number;
  /** Whether a large frame also holds up the later frames of its connection until that is redialled, as over TCP. */
  readonly stalls: boolean;
}

/** Returns whether the black hole drops a frame on its way between these two machines. */
export function drops(hole: BlackHole, from: string, to: string, frame: PeerFrame): boolean {
  const { machine, direction, bytesMax } = hole;
  const isOnPath =
    (from === machine && direction !== "inbound") || (to === machine && direction !== "outbound");
  return isOnPath && encodeFrame(frame).byteLength > bytesMax;
}
