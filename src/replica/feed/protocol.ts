/**
 * What an edge and its member say to each other. The edge begins with `hello`. The member answers with `refusal`, or with
 * `status` and then the feed: the entries after the edge's last one, or first the whole state if its log has them no more.
 *
 *     notice   JSON: the types below
 *     entries  firstIndex lastTerm count data...
 *     records  the format of state.bin, between the notices `state-begins` and `state-ends`
 *     floors   topic id f64, floor f64 ...: up to where the member's retention has trimmed each topic
 *     page     the bytes of the answer to `read`: (position offset topicId timestampMs publisher message)...
 */

import type { MemberMemory } from "../../../cluster/disk-pressure.js";
import type { CommittedEntry } from "../../../cluster/state-machine.js";
import { encodeLinkFrame, WireKind } from "../../../cluster/transport/frame-codec.js";
import { ByteReader } from "../../base/codec/byte-reader.js";
import { ByteWriter } from "../../base/codec/byte-writer.js";
import type { ClockReport } from "../../commands/log-clock.js";
import type { StoredMessage, TopicRef } from "../../state-machine/effects.js";
import { decodeMessage, encodeMessage } from "../../state-machine/topics/message-codec.js";
import type { NodeStatus } from "../broker.js";
import type { DiskRoom } from "../disk-shares.js";

/** A member serves the edges of this version and of older ones. Unknown notices and fields are passed over. */
export const FEED_VERSION = 1;

/** What an edge says of itself, for lists. */
export interface EdgeFacts {
  readonly version: string;
  /** `host:port` of its listeners; "" before it listens. */
  readonly mqtt: string;
  readonly http: string;
  readonly clients: number;
}

export interface Hello {
  readonly kind: "hello";
  readonly feedVersion: number;
  readonly name: string;
  /** The newest behaviour that the edge's build knows. */
  readonly behaviour: number;
  /** Where the edge's state stands; "" and zeros without one. The term is 0 until an entry has followed the state. */
  readonly streamTag: string;
  readonly index: number;
  readonly term: number;
  readonly facts: EdgeFacts;
  /** The edge's monotonic clock, for `ClockReport.notBeforeMs`. Release 1.0.0 does not send it. */
  readonly sentMs?: number;
}

/** These do not pass by themselves. */
type LastingRefusal = "edge_too_old" | "member_too_old" | "history_differs";
export type RefusalCode = "member_unfit" | LastingRefusal;

export interface MemberStatus {
  readonly cluster: NodeStatus;
  /** See `DiskPressure.isPaused`. */
  readonly isPaused: boolean;
  /** See `ContactWatch.isInDoubt`. An older member does not say. */
  readonly isInDoubt?: boolean;
  /** The commands that are refused for lack of disk space: those that add data, or all that free none. */
  readonly refuses: "nothing" | "growth" | "all";
  /** An edge's share of the room on the member's disk, for commands that are submitted and not yet applied. */
  readonly spareBytes: number;
  /** Missing from a member of behaviour 7. */
  readonly diskRoom?: DiskRoom | undefined;
  /** The member's `FeedLimits.beatMs`, which the edge takes over. */
  readonly beatMs: number;
  readonly memories: readonly (readonly [string, MemberMemory])[];
  /** See `Broker.otherNode`. */
  readonly otherNode: string | null;
  /** Missing from a member of behaviour 6. */
  readonly clock?: ClockReport | null;
}

export type Notice =
  | Hello
  | ({ readonly kind: "beat" } & Pick<Hello, "index" | "facts" | "sentMs">)
  /** The edge stops, and has no clients left. */
  | { readonly kind: "leaving" }
  | { readonly kind: "refusal"; readonly code: RefusalCode; readonly text: string }
  | { readonly kind: "status"; readonly status: MemberStatus }
  /** Raft did not take a proposal. */
  | { readonly kind: "propose-again" }
  | { readonly kind: "state-begins" }
  | { readonly kind: "state-ends" };

/** Whether a member can use what an edge says. Its lists of edges and its reads of the log would fail on anything else. */
export function isWellFormed(notice: Notice): boolean {
  if (notice.kind !== "hello" && notice.kind !== "beat") return true;
  const { version, mqtt, http, clients } = notice.facts ?? {};
  const texts = [version, mqtt, http];
  const counts = [clients, notice.index];
  if (notice.kind === "hello") {
    texts.push(notice.name, notice.streamTag);
    counts.push(notice.feedVersion, notice.behaviour, notice.term);
  }
  return (
    texts.every((text) => typeof text === "string") &&
    counts.every((count) => Number.isSafeInteger(count) && count >= 0)
  );
}

/** A `TopicSelection` as it crosses the link. */
export type SentTopics = { readonly ids: readonly number[] } | { readonly filters: readonly string[] };

const MALFORMED = "invalid_command";
const writer = new ByteWriter(64 * 1024);

/** The entries must be contiguous, and at least one. */
export function entriesFrame(entries: readonly CommittedEntry[]): Buffer {
  writer.rewind(0);
  writer.varint(entries[0]?.index ?? 0);
  writer.varint(entries.at(-1)?.term ?? 0);
  writer.varint(entries.length);
  for (const { data } of entries) writer.blob(data);
  return encodeLinkFrame(WireKind.Entries, writer.take());
}

/** Each entry is given the term of the last. */
export function decodeEntries(content: Uint8Array): readonly CommittedEntry[] {
  const reader = new ByteReader(content, MALFORMED);
  const first = reader.varint();
  const term = reader.varint();
  const entries: CommittedEntry[] = [];
  for (let left = reader.varint(); left > 0; left -= 1)
    entries.push({ index: first + entries.length, term, data: reader.blob() });
  return entries;
}

export function floorsFrame(floors: readonly number[]): Buffer {
  const bytes = Buffer.allocUnsafe(8 * floors.length);
  for (const [at, number] of floors.entries()) bytes.writeDoubleLE(number, 8 * at);
  return encodeLinkFrame(WireKind.Floors, bytes);
}

export function decodeFloors(content: Buffer): Float64Array {
  return Float64Array.from({ length: content.byteLength / 8 }, (_, at) => content.readDoubleLE(8 * at));
}

export function encodePage(messages: readonly StoredMessage[]): Uint8Array {
  writer.rewind(0);
  for (const message of messages) {
    writer.varint(message.position);
    writer.varint(message.offset);
    writer.varint(message.topic.id);
    writer.varint(message.timestampMs);
    writer.varint(message.publisher);
    encodeMessage(writer, message);
  }
  return writer.take();
}

/** Leaves out the messages of topics that `resolve` does not know, which were deleted. */
export function decodePage(
  bytes: Uint8Array,
  resolve: (topicId: number) => TopicRef | undefined,
): readonly StoredMessage[] {
  const reader = new ByteReader(bytes, MALFORMED);
  const messages: StoredMessage[] = [];
  while (reader.remaining > 0) {
    const position = reader.varint();
    const offset = reader.varint();
    const topic = resolve(reader.varint());
    const timestampMs = reader.varint();
    const publisher = reader.varint();
    const { payload, contentType, qos, retain, expiresAtMs, properties } = decodeMessage(reader);
    if (topic === undefined) continue;
    // In the order of the state machine's messages, so that delivery sees one shape of object.
    messages.push({
      position,
      offset,
      topic,
      timestampMs,
      payload,
      contentType,
      qos,
      retain,
      expiresAtMs,
      properties,
      publisher,
    });
  }
  return messages;
}
