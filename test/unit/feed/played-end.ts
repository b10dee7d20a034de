/** A `FeedSocket` whose other end is the test, which reads the written frames and can send invalid ones. */
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  BODY_BYTES_MAX,
  encodeLinkFrame,
  FrameDecoder,
  type WireFrame,
  WireKind,
} from "../../../cluster/transport/frame-codec.ts";
import type { FeedLimits, FeedSocket } from "../../../src/replica/feed/link.ts";
import type { MemberStatus, Notice } from "../../../src/replica/feed/protocol.ts";

export const LIMITS: FeedLimits = {
  beatMs: 100,
  memberSilenceBeats: 6,
  edgeSilenceBeats: 10,
  queueBytesMax: 1_000,
  timeoutMs: 2_000,
  recentBytesMax: 1_000,
};

export const FACTS = { version: "1.0.0", mqtt: "", http: "", clients: 0 } as const;

export const STATUS: MemberStatus = {
  cluster: { nodeId: "1", leaderId: "1", term: 1, commitIndex: 2, appliedIndex: 2, members: [] },
  isPaused: false,
  refuses: "nothing",
  spareBytes: 1e9,
  beatMs: LIMITS.beatMs,
  memories: [],
  otherNode: null,
  isInDoubt: false,
  diskRoom: undefined,
  unreachableMembers: [],
  clock: null,
};

/** A frame whose checksum is wrong. */
export function damagedFrame(): Buffer {
  return encodeLinkFrame(WireKind.Notice, Buffer.from("{}")).fill("[", 11, 12);
}

export class PlayedEnd implements FeedSocket {
  readonly frames: WireFrame[] = [];
  queuedBytes = 0;
  isClosed = false;
  readonly #decoder = new FrameDecoder(BODY_BYTES_MAX);
  #events: Parameters<FeedSocket["listen"]>[0] | null = null;

  get notices(): Notice[] {
    return this.frames.flatMap(({ kind, content }) =>
      kind === WireKind.Notice ? [JSON.parse(String(content))] : [],
    );
  }

  listen(events: Parameters<FeedSocket["listen"]>[0]): void {
    this.#events = events;
  }

  write(parts: readonly Uint8Array[]): void {
    this.#decoder.push(Buffer.concat(parts));
    for (let frame = this.#decoder.next(); frame !== null; frame = this.#decoder.next())
      this.frames.push(frame);
  }

  close(): void {
    this.isClosed = true;
  }

  /** Resolves when the receiver has processed the bytes. */
  async send(...parts: readonly Uint8Array[]): Promise<void> {
    this.#events?.onData(Buffer.concat(parts));
    await nextTurn();
  }

  tell(notice: object): Promise<void> {
    return this.send(encodeLinkFrame(WireKind.Notice, Buffer.from(JSON.stringify(notice))));
  }
}
