/**
 * The protocol between an edge and its member. The edge sends `hello` first. The member responds with
 * `refusal`, or with `status` followed by the log entries after the edge's last one. If its log no longer has
 * those entries, it first sends the whole state.
 *
 *     notice   JSON: the types below
 *     entries  firstIndex lastTerm count data...
 *     records  the format of state.bin, between the notices `state-begins` and `state-ends`
 *     floors   topic id f64, floor f64 ...: the position up to which retention has trimmed each topic
 *     page     the response to `read`: (position offset topicId timestampMs publisher message)...
 */

import type { MemberMemory } from "../../../cluster/disk-pressure.js";
import type { CommittedEntry } from "../../../cluster/state-machine.js";
import { encodeLinkFrame, WireKind } from "../../../cluster/transport/frame-codec.js";
import { ByteReader } from "../../base/codec/byte-reader.js";
import { ByteWriter } from "../../base/codec/byte-writer.js";
import type { ClockReport } from "../../commands/log-clock.js";
import type { StoredMessage, TopicRef } from "../../state-machine/effects.js";
import { decodeOutgoingMessage, encodeOutgoingMessage } from "../../state-machine/topics/message-codec.js";
import type { NodeStatus } from "../broker.js";
import type { DiskFreeSpace } from "../disk-quotas.js";

/**
 * The version of the protocol between edges and members. A member accepts edges of this version and older
 * ones. Unknown notices and fields are ignored.
 */
export const FEED_VERSION = 1;

/** The information that an edge reports about itself, shown in cluster listings. */
export interface EdgeFacts {
  readonly version: string;
  /** The `host:port` of the edge's MQTT listener. Like `http`, it is "" until the edge listens. */
  readonly mqtt: string;
  readonly http: string;
  readonly clients: number;
}

export interface Hello {
  readonly kind: "hello";
  readonly feedVersion: number;
  readonly name: string;
  /** The highest cluster version that the edge's build supports. */
  readonly behaviour: number;
  /**
   * Identifies the state that the edge already has, together with `index` and `term`. They are "" and 0 if it
   * has none. `term` is also 0 until the edge applies an entry after loading the state.
   */
  readonly streamTag: string;
  readonly index: number;
  readonly term: number;
  readonly facts: EdgeFacts;
  /**
   * The edge's monotonic time when it sent this message, used for `ClockReport.notBeforeMs`. Release 1.0.0
   * does not send it.
   */
  readonly sentMs?: number;
}

/** The reasons for rejecting an edge that waiting alone does not resolve. */
type LastingRefusal = "edge_too_old" | "member_too_old" | "history_differs";
export type FeedRefusalCode = "member_unfit" | LastingRefusal;

export interface MemberStatus {
  readonly cluster: NodeStatus;
  /** Whether the member has paused replication because its disk is full. See `DiskPressure.isPaused`. */
  readonly isPaused: boolean;
  /**
   * Whether the member may be cut off from the cluster (see `ContactWatch.isInDoubt`). Older members do not
   * send this.
   */
  readonly isInDoubt?: boolean;
  /**
   * Which commands are rejected for lack of disk space: none, those that add data ("growth"), or all except
   * those that free space ("all").
   */
  readonly refuses: "nothing" | "growth" | "all";
  /**
   * The part of the member's free disk space that one edge may use for commands that are submitted but not
   * yet applied.
   */
  readonly spareBytes: number;
  /**
   * The member's free disk space, from which users' quotas are computed. Members whose highest cluster
   * version is 7 do not send it.
   */
  readonly diskRoom?: DiskFreeSpace | undefined;
  /** The member's heartbeat interval, which the edge adopts. */
  readonly beatMs: number;
  readonly memories: readonly (readonly [string, MemberMemory])[];
  /** The MQTT address of another running node to redirect clients to, or `null`. See `Broker.otherNode`. */
  readonly otherNode: string | null;
  /**
   * The member's log time, which the edge synchronizes to. Members whose highest cluster version is 6 do not
   * send it.
   */
  readonly clock?: ClockReport | null;
}

export type Notice =
  | Hello
  | ({ readonly kind: "beat" } & Pick<Hello, "index" | "facts" | "sentMs">)
  /** Sent by an edge that is shutting down and has no clients left. */
  | { readonly kind: "leaving" }
  | { readonly kind: "refusal"; readonly code: FeedRefusalCode; readonly text: string }
  | { readonly kind: "status"; readonly status: MemberStatus }
  /** Sent by a member when Raft did not accept the edge's proposal, so that the edge retries. */
  | { readonly kind: "propose-again" }
  | { readonly kind: "state-begins" }
  | { readonly kind: "state-ends" };

/**
 * Returns whether a notice from an edge has valid fields. Invalid ones would make the member's edge listings
 * and log reads fail.
 */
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

/** The wire form of a `TopicSelection` between an edge and its member. */
export type SentTopics = { readonly ids: readonly number[] } | { readonly filters: readonly string[] };

const MALFORMED = "invalid_command";
const writer = new ByteWriter(64 * 1024);

/** Encodes log entries as one frame. `entries` must be contiguous and not empty. */
export function entriesFrame(entries: readonly CommittedEntry[]): Buffer {
  writer.rewind(0);
  writer.varint(entries[0]?.index ?? 0);
  writer.varint(entries.at(-1)?.term ?? 0);
  writer.varint(entries.length);
  for (const { data } of entries) writer.blob(data);
  return encodeLinkFrame(WireKind.Entries, writer.take());
}

/**
 * Decodes a frame of log entries. The frame holds only the last entry's term, so every entry is given that
 * term.
 */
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

export function encodeFeedPage(messages: readonly StoredMessage[]): Uint8Array {
  writer.rewind(0);
  for (const message of messages) {
    writer.varint(message.position);
    writer.varint(message.offset);
    writer.varint(message.topic.id);
    writer.varint(message.timestampMs);
    writer.varint(message.publisher);
    encodeOutgoingMessage(writer, message);
  }
  return writer.take();
}

/**
 * Decodes a page of messages. Messages are omitted if `resolve` does not know their topic, which means that
 * it was deleted.
 */
export function decodeFeedPage(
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
    const { payload, contentType, qos, retain, expiresAtMs, properties } = decodeOutgoingMessage(reader);
    if (topic === undefined) continue;
    // Use the same property order as the state machine's messages, so that the delivery code sees a single V8
    // object shape.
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
