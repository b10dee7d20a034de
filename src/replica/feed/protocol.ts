/**
 * The protocol by which an edge server, which serves clients but stores no log, replicates from a Raft
 * member. The edge server sends `hello` with its last applied log index. The member responds with `refusal`,
 * or with `status` followed by the later log entries. If those have been compacted, it first sends a
 * snapshot.
 *
 * The kinds of data that are sent, and their contents:
 *
 *     notice   A JSON control message, such as `hello`. The types are declared below.
 *     entries  Log entries: the first one's index, the last one's term, their count, then each one's data.
 *     records  Part of a snapshot, in the format of the snapshot file state.bin. The parts are sent
 *              between the notices `state-begins` and `state-ends`.
 *     floors   Pairs of 64-bit floats: a topic id, and the newest position that retention deleted from it.
 *     page     Stored messages, in response to a `read` RPC. Each has the fields position, offset,
 *              topicId, timestampMs and sessionNumber, followed by the message itself. A message that has a
 *              publisher is preceded by 0, which is never a position, and that publisher.
 */

import type { MemberMemory } from "../../../cluster/disk-pressure.ts";
import type { CommittedEntry } from "../../../cluster/state-machine.ts";
import { encodeLinkFrame, WireKind } from "../../../cluster/transport/frame-codec.ts";
import { ByteReader } from "../../base/codec/byte-reader.ts";
import { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { ClockReport } from "../../commands/log-clock.ts";
import type { StoredMessage, TopicRef } from "../../state-machine/message.ts";
import { storedMessage } from "../../state-machine/message.ts";
import { decodeOutgoingMessage, encodeOutgoingMessage } from "../../state-machine/message-codec.ts";
import { readPublisher, writePublisher } from "../../state-machine/publisher-codec.ts";
import type { BacklogFloor } from "../../store/messages/format/trims.ts";
import type { NodeStatus } from "../broker.ts";
import type { DiskFreeSpace } from "../disk/disk-quotas.ts";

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
   * The random id of the cluster whose state the edge server has copied, or "" if it has no state yet. A
   * cluster gets a new id when it is restored from a copy.
   *
   * The next two fields, `index` and `term`, identify the last Raft log entry in that state. Both are 0
   * without state, and `term` is also 0 right after loading a snapshot.
   */
  readonly streamTag: string;
  readonly index: number;
  readonly term: number;
  readonly facts: EdgeFacts;
  /**
   * When the edge server sent this message, on its monotonic clock. It is used for clock synchronization (see
   * `ClockReport.notBeforeMs`).
   */
  readonly sentMs: number;
}

/**
 * The reasons for rejecting an edge server's connection that last until an operator acts: one side's release
 * is too old, or the edge's state does not come from this member's Raft log.
 */
type LastingRefusal = "edge_too_old" | "member_too_old" | "history_differs";
export type FeedRefusalCode = "member_unfit" | LastingRefusal;

export interface MemberStatus {
  readonly cluster: NodeStatus;
  /** Whether the member has paused replication because its disk is full. See `DiskPressure.isPaused`. */
  readonly isPaused: boolean;
  /**
   * Whether the node that sends this status has recently failed to reach the cluster, and may be cut off (see
   * `ContactWatch.isInDoubt`).
   */
  readonly isInDoubt: boolean;
  /**
   * Which commands are rejected for lack of disk space: none, those that add data ("growth"), or all except
   * those that free space ("all").
   */
  readonly refuses: "nothing" | "growth" | "all";
  /**
   * How many bytes of this Raft member's free disk space the uncommitted commands of one edge server may
   * take.
   */
  readonly spareBytes: number;
  /** The Raft member's free disk space, from which the edge server computes users' disk quotas. */
  readonly diskRoom: DiskFreeSpace | undefined;
  /** The member's heartbeat interval, which the edge adopts. */
  readonly beatMs: number;
  readonly memories: readonly (readonly [string, MemberMemory])[];
  /**
   * The MQTT address of another running node to redirect clients to, or `null`. See `NodeBroker.otherNode`.
   */
  readonly otherNode: string | null;
  /** The members to which this one has no connection. */
  readonly unreachableMembers: readonly string[];
  /** The current time on the cluster's replicated clock, by which the edge server sets its own. */
  readonly clock: ClockReport | null;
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
  /** Lists the topics of the next `floors` frame whose latest removals cost sessions only QoS 0 messages. */
  | { readonly kind: "backlog-floors"; readonly floors: readonly BacklogFloor[] }
  | { readonly kind: "state-begins" }
  | { readonly kind: "state-ends" };

/**
 * Returns whether the fields of an edge server's `hello` or heartbeat message have the right types. The Raft
 * member keeps these values, so a bad one would cause errors later, when it lists edge servers or reads the
 * log.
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
    Number.isFinite(notice.sentMs) &&
    texts.every((text) => typeof text === "string") &&
    counts.every((count) => Number.isSafeInteger(count) && count >= 0)
  );
}

/**
 * The topics whose stored messages an edge server requests from a Raft member, given as topic ids or as topic
 * filters. `except` comes from deny rules.
 */
export type SentTopics =
  | { readonly ids: readonly number[] }
  | { readonly filters: readonly string[]; readonly except?: readonly string[] };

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
 * Decodes a frame of log entries that a Raft member sent to an edge server. Every entry is given the last
 * entry's term, the only one in the frame. An edge server needs only the term of the last entry that it has
 * applied.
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

export function noticeFrame(notice: Notice): Buffer {
  return encodeLinkFrame(WireKind.Notice, Buffer.from(JSON.stringify(notice)));
}

export function floorsFrame(floors: readonly number[]): Buffer {
  const bytes = Buffer.allocUnsafe(8 * floors.length);
  for (const [at, number] of floors.entries()) bytes.writeDoubleLE(number, 8 * at);
  return encodeLinkFrame(WireKind.Floors, bytes);
}

export function decodeFloors(content: Buffer): Float64Array {
  return Float64Array.from({ length: content.byteLength / 8 }, (_, at) => content.readDoubleLE(8 * at));
}

/** Marks a message's publisher in a page. */
const PUBLISHER_FOLLOWS = 0;

export function encodeFeedPage(messages: readonly StoredMessage[]): Uint8Array {
  writer.rewind(0);
  for (const message of messages) {
    if (message.publisher !== null) {
      writer.varint(PUBLISHER_FOLLOWS);
      writePublisher(writer, message.publisher);
    }
    writer.varint(message.position);
    writer.varint(message.offset);
    writer.varint(message.topic.id);
    writer.varint(message.timestampMs);
    writer.varint(message.sessionNumber);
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
    const first = reader.varint();
    const publisher = first === PUBLISHER_FOLLOWS ? readPublisher(reader) : null;
    const position = first === PUBLISHER_FOLLOWS ? reader.varint() : first;
    const offset = reader.varint();
    const topic = resolve(reader.varint());
    const timestampMs = reader.varint();
    const sessionNumber = reader.varint();
    const message = decodeOutgoingMessage(reader);
    if (topic !== undefined)
      messages.push(
        storedMessage(message, { position, offset, topic, timestampMs, sessionNumber, publisher }),
      );
  }
  return messages;
}
