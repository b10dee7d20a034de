/**
 * Encodes the commands for MQTT sessions and nodes, for the Raft log. Each row lists the fields that follow a
 * command's type code. A flag says whether a field in brackets is present, and `count x...` is a list
 * preceded by its length.
 *
 *     open         flags clientId expirySeconds [will] [login] [arrivedMs] [seenMs]   (access/codec.ts)
 *     will         flags topic [contentType] [expirySeconds] [properties] [delaySeconds] payload
 *     close        flags session epoch [expirySeconds] sentThrough [count blamed...] [reason]
 *                  [reasonCode reasonString]
 *     displace     flags clientId
 *     subscribe    session epoch count (flags filter [share] [subscriptionId])... [historyAfter]
 *     unsubscribe  session epoch count (filter share)...
 *     release      session epoch packetId
 *     reauthenticate  session epoch login
 *     progress     count (flags session epoch [source] [through] [sentThrough] [count received...]
 *                  [count done...] [inflight] [window] [count begun...] [drops])...   (drops.ts)
 *     inflight     through count exchange...   (open-exchange.ts)
 *     node-up      mqtt
 *     node-down    node incarnation
 *     admit-edge   name
 *
 * - `open` is a CONNECT, `release` is a PUBREL, and `progress` carries clients' acknowledgements.
 * - `displace` disconnects a client for an operator. `admit-edge` registers a node that is not a Raft member.
 * - `will` and `inflight` are not commands, but parts of `open` and `progress`.
 * - `session` and `epoch` together identify one connection. commands.ts describes the other fields.
 *
 * The decoder checks every count against the remaining bytes.
 */

import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import { readPacketId, writePacketId } from "../../base/codec/packet-id.ts";
import { readIdentity, writeIdentity } from "../access/codec.ts";
import { NO_DROPS, readDrops, writeDrops } from "../drops.ts";
import { createMessage } from "../message.ts";
import {
  flagsOfMessage,
  MESSAGE_BITS,
  readMessageAfterFlags,
  writeOptionalFields,
} from "../message-codec.ts";
import type {
  AdmitEdgeCommand,
  CloseSessionCommand,
  DisplaceSessionCommand,
  Draft,
  InflightTable,
  NodeDownCommand,
  NodeUpCommand,
  OfSession,
  OpenSessionCommand,
  ProgressCommand,
  ReauthenticateCommand,
  ReleaseCommand,
  SessionProgress,
  SubscribeCommand,
  SubscriptionOptions,
  UnsubscribeCommand,
  Will,
} from "./commands.ts";
import { readExchange, writeExchange } from "./open-exchange.ts";

/** The flag bits of an encoded `open-session` command. */
const OPEN_CLEAN_START = 0x01;
const OPEN_WILL = 0x02;
const OPEN_HAS_IDENTITY = 0x04;
const OPEN_WITHOUT_TOPIC = 0x08;
const OPEN_ARRIVAL = 0x10;
const OPEN_SEEN = 0x20;
const OPEN_OWNER_UNREACHABLE = 0x40;
const OPEN_BITS = 0x7f;

/** The flag bit for a will delay. An encoded will message otherwise uses the same flags as any message. */
const WILL_DELAY = 0x40;

/** The flag bits of an encoded `close-session` command. */
const CLOSE_WITH_WILL = 0x01;
const CLOSE_EXPIRY = 0x02;
const CLOSE_REASON = 0x04;
const CLOSE_CLIENT_REASON = 0x08;
const CLOSE_BLAMED = 0x10;
const CLOSE_BITS = 0x1f;

/**
 * The flag bit, in the encoded command that disconnects a client, that says to delete the client's session
 * too.
 */
const DISPLACE_FORGET = 0x01;

/** The flag bit in the `subscribe` command code that marks a subscription that replays history. */
const SUBSCRIBE_HISTORY = 0x80;
/** The flag bit in the `subscribe` command code that marks subscriptions that ask for publishers. */
const SUBSCRIBE_PUBLISHER = 0x40;

/**
 * The flag bits of an encoded subscription. Bits 0 and 1 hold the QoS, and bits 4 and 5 hold Retain Handling.
 */
const SUBSCRIPTION_QOS_MASK = 0x03;
const SUBSCRIPTION_NO_LOCAL = 0x04;
const SUBSCRIPTION_RETAIN_AS_PUBLISHED = 0x08;
const SUBSCRIPTION_RETAIN_HANDLING_SHIFT = 4;
const SUBSCRIPTION_SHARE = 0x40;
const SUBSCRIPTION_ID = 0x80;

/** The flag bit in the `progress` command code that says that every entry ends with a list of drops. */
const PROGRESS_WITH_DROPS = 0x80;
/** The flag bit in that code that says that every entry also ends with `count (position reason)...`. */
const PROGRESS_WITH_REFUSALS = 0x40;

/** The flag bits that indicate which fields are present in one session's encoded progress. */
const PROGRESS_SOURCE = 0x01;
const PROGRESS_THROUGH = 0x02;
const PROGRESS_SENT_THROUGH = 0x04;
const PROGRESS_RECEIVED = 0x08;
const PROGRESS_DONE = 0x10;
const PROGRESS_INFLIGHT = 0x20;
const PROGRESS_WINDOW = 0x40;
const PROGRESS_BEGUN = 0x80;

/** The minimum encoded size of each kind of list item, used to validate counts during decoding. */
const SUBSCRIPTION_BYTES_MIN = 2;
const FILTER_BYTES_MIN = 2;
const ENTRY_BYTES_MIN = 3;
const EXCHANGE_BYTES_MIN = 3;
const POSITION_BYTES_MIN = 1;

const NO_POSITIONS: readonly number[] = Object.freeze([]);

export const OPEN_SESSION_CODEC: CommandCodec<OpenSessionCommand> = {
  code: [0x0e],
  write: encodeOpen,
  read: decodeOpen,
};

export const CLOSE_SESSION_CODEC: CommandCodec<CloseSessionCommand> = {
  code: [0x16],
  write: encodeClose,
  read: decodeClose,
};

export const DISPLACE_SESSION_CODEC: CommandCodec<DisplaceSessionCommand> = {
  code: [0x1e],
  write(writer, { forget, clientId }) {
    writer.byte(forget ? DISPLACE_FORGET : 0);
    writer.text(clientId);
  },
  read(reader) {
    const forget = readFlags(reader, DISPLACE_FORGET) !== 0;
    return { kind: "displace-session", clientId: reader.text(), forget };
  },
};

export const SUBSCRIBE_CODEC: CommandCodec<SubscribeCommand> = {
  code: [0x26],
  flagBits: SUBSCRIBE_HISTORY | SUBSCRIBE_PUBLISHER,
  write: encodeSubscribe,
  read(reader, first) {
    const { session, epoch } = readConnection(reader);
    const subscriptions = readList(reader, SUBSCRIPTION_BYTES_MIN, decodeSubscription);
    const command: Draft<SubscribeCommand> = { kind: "subscribe", session, epoch, subscriptions };
    if ((first & SUBSCRIBE_HISTORY) !== 0) command.historyAfter = reader.varint();
    if ((first & SUBSCRIBE_PUBLISHER) !== 0) command.withPublisher = true;
    return command;
  },
};

export const UNSUBSCRIBE_CODEC: CommandCodec<UnsubscribeCommand> = {
  code: [0x2e],
  write: encodeUnsubscribe,
  read: (reader) => ({
    kind: "unsubscribe",
    ...readConnection(reader),
    filters: readList(reader, FILTER_BYTES_MIN, decodeFilter),
  }),
};

export const RELEASE_CODEC: CommandCodec<ReleaseCommand> = {
  code: [0x36],
  write(writer, command) {
    writeConnection(writer, command);
    writePacketId(writer, command.packetId);
  },
  read: (reader) => ({ kind: "release", ...readConnection(reader), packetId: readPacketId(reader) }),
};

export const REAUTHENTICATE_CODEC: CommandCodec<ReauthenticateCommand> = {
  code: [0x98, 7],
  write(writer, command) {
    writeConnection(writer, command);
    writeIdentity(writer, command.identity);
  },
  read: (reader) => ({ kind: "reauthenticate", ...readConnection(reader), identity: readIdentity(reader) }),
};

export const PROGRESS_CODEC: CommandCodec<ProgressCommand> = {
  code: [0x3e],
  flagBits: PROGRESS_WITH_DROPS | PROGRESS_WITH_REFUSALS,
  write: encodeProgress,
  read(reader, first) {
    const decode = (first & PROGRESS_WITH_DROPS) === 0 ? decodeEntry : decodeEntryWithDrops;
    const decodeAll =
      (first & PROGRESS_WITH_REFUSALS) === 0 ? decode : () => withRefusals(decode(reader), reader);
    return { kind: "progress", entries: readList(reader, ENTRY_BYTES_MIN, decodeAll) };
  },
};

export const NODE_UP_CODEC: CommandCodec<NodeUpCommand> = {
  code: [0x46],
  write: (writer, { mqtt }) => writer.text(mqtt),
  read: (reader) => ({ kind: "node-up", mqtt: reader.text() }),
};

export const NODE_DOWN_CODEC: CommandCodec<NodeDownCommand> = {
  code: [0x4e],
  write(writer, { node, incarnation }) {
    writer.text(node);
    writer.varint(incarnation);
  },
  read: (reader) => ({ kind: "node-down", node: reader.sharedText(), incarnation: reader.varint() }),
};

export const ADMIT_EDGE_CODEC: CommandCodec<AdmitEdgeCommand> = {
  code: [0x1f],
  write: (writer, { name }) => writer.text(name),
  read: (reader) => ({ kind: "admit-edge", name: reader.text() }),
};

function writeConnection(writer: ByteWriter, of: OfSession): void {
  writer.varint(of.session);
  writer.varint(of.epoch);
}

function encodeOpen(writer: ByteWriter, command: OpenSessionCommand): void {
  const { will, identity, arrivedMs, seenMs } = command;
  let flags = 0;
  if (command.cleanStart) flags |= OPEN_CLEAN_START;
  if (will !== null) flags |= OPEN_WILL;
  if (identity !== undefined) flags |= OPEN_HAS_IDENTITY;
  if (command.withoutTopic) flags |= OPEN_WITHOUT_TOPIC;
  if (arrivedMs !== undefined) flags |= OPEN_ARRIVAL;
  if (seenMs !== undefined) flags |= OPEN_SEEN;
  if (command.isOwnerUnreachable) flags |= OPEN_OWNER_UNREACHABLE;
  writer.byte(flags);
  writer.text(command.clientId);
  writer.varint(command.expirySeconds);
  if (will !== null) encodeWill(writer, will);
  if (identity !== undefined) writeIdentity(writer, identity);
  if (arrivedMs !== undefined) writer.varint(arrivedMs);
  if (seenMs !== undefined) writer.varint(seenMs);
}

/** Encodes a will like a message, with its expiry interval in the place of the expiry time. */
function encodeWill(writer: ByteWriter, will: Will): void {
  const { topic, expirySeconds, delaySeconds } = will;
  const message = createMessage({ ...will, expiresAtMs: expirySeconds });
  writer.byte(flagsOfMessage(message) | (delaySeconds === 0 ? 0 : WILL_DELAY));
  writer.text(topic);
  writeOptionalFields(writer, message);
  if (delaySeconds !== 0) writer.varint(delaySeconds);
  writer.blob(message.payload);
}

function encodeClose(writer: ByteWriter, command: CloseSessionCommand): void {
  const { expirySeconds, clientReason, blamed } = command;
  let flags = 0;
  if (command.withWill) flags |= CLOSE_WITH_WILL;
  if (expirySeconds !== null) flags |= CLOSE_EXPIRY;
  if (command.reason !== undefined) flags |= CLOSE_REASON;
  if (clientReason !== undefined) flags |= CLOSE_CLIENT_REASON;
  if (blamed !== undefined) flags |= CLOSE_BLAMED;
  writer.byte(flags);
  writeConnection(writer, command);
  if (expirySeconds !== null) writer.varint(expirySeconds);
  writer.varint(command.sentThrough);
  if (blamed !== undefined) for (const value of [blamed.length, ...blamed]) writer.varint(value);
  if (command.reason !== undefined) writer.text(command.reason);
  if (clientReason === undefined) return;
  writer.byte(clientReason.reasonCode);
  writer.text(clientReason.reasonString);
}

function encodeSubscribe(writer: ByteWriter, command: SubscribeCommand): void {
  const { historyAfter } = command;
  if (historyAfter !== undefined) writer.addFlags(SUBSCRIBE_HISTORY);
  if (command.withPublisher) writer.addFlags(SUBSCRIBE_PUBLISHER);
  writeConnection(writer, command);
  writer.varint(command.subscriptions.length);
  for (const subscription of command.subscriptions) encodeSubscription(writer, subscription);
  if (historyAfter !== undefined) writer.varint(historyAfter);
}

function encodeSubscription(writer: ByteWriter, subscription: SubscriptionOptions): void {
  const { filter, share, subscriptionId } = subscription;
  let flags = subscription.qos | (subscription.retainHandling << SUBSCRIPTION_RETAIN_HANDLING_SHIFT);
  if (subscription.noLocal) flags |= SUBSCRIPTION_NO_LOCAL;
  if (subscription.retainAsPublished) flags |= SUBSCRIPTION_RETAIN_AS_PUBLISHED;
  if (share !== "") flags |= SUBSCRIPTION_SHARE;
  if (subscriptionId !== 0) flags |= SUBSCRIPTION_ID;
  writer.byte(flags);
  writer.text(filter);
  if (share !== "") writer.text(share);
  if (subscriptionId !== 0) writer.varint(subscriptionId);
}

function encodeUnsubscribe(writer: ByteWriter, command: UnsubscribeCommand): void {
  writeConnection(writer, command);
  writer.varint(command.filters.length);
  for (const { filter, share } of command.filters) {
    writer.text(filter);
    writer.text(share);
  }
}

function encodeProgress(writer: ByteWriter, command: ProgressCommand): void {
  const hasDrops = command.entries.some(({ drops }) => drops !== undefined);
  if (hasDrops) writer.addFlags(PROGRESS_WITH_DROPS);
  const hasRefusals = command.entries.some(({ setAside }) => setAside !== undefined);
  if (hasRefusals) writer.addFlags(PROGRESS_WITH_REFUSALS);
  writer.varint(command.entries.length);
  for (const entry of command.entries) {
    encodeEntry(writer, entry);
    if (hasDrops) writeDrops(writer, entry.drops ?? NO_DROPS);
    if (hasRefusals) writeRefusals(writer, entry);
  }
}

function writeRefusals(writer: ByteWriter, { setAside = [] }: SessionProgress): void {
  writer.varint(setAside.length);
  for (const { position, reason } of setAside) {
    writer.varint(position);
    writer.text(reason);
  }
}

function withRefusals(entry: SessionProgress, reader: ByteReader): SessionProgress {
  const setAside = reader.list(() => ({ position: reader.varint(), reason: reader.sharedText() }));
  return setAside.length === 0 ? entry : { ...entry, setAside };
}

function encodeEntry(writer: ByteWriter, entry: SessionProgress): void {
  const { source, through, sentThrough, received, done, inflight, window, begun } = entry;
  let flags = 0;
  if (source !== 0) flags |= PROGRESS_SOURCE;
  if (through !== 0) flags |= PROGRESS_THROUGH;
  if (sentThrough !== 0) flags |= PROGRESS_SENT_THROUGH;
  if (received.length !== 0) flags |= PROGRESS_RECEIVED;
  if (done.length !== 0) flags |= PROGRESS_DONE;
  if (inflight !== undefined) flags |= PROGRESS_INFLIGHT;
  if (window !== undefined) flags |= PROGRESS_WINDOW;
  if (begun !== undefined) flags |= PROGRESS_BEGUN;
  writer.byte(flags);
  writeConnection(writer, entry);
  if (source !== 0) writer.varint(source);
  if (through !== 0) writer.varint(through);
  if (sentThrough !== 0) writer.varint(sentThrough);
  if (received.length !== 0) writePositions(writer, received);
  if (done.length !== 0) writePositions(writer, done);
  if (inflight !== undefined) writeInflightTable(writer, inflight);
  if (window !== undefined) writer.varint(window);
  if (begun !== undefined) writePositions(writer, begun);
}

function writeInflightTable(writer: ByteWriter, inflight: InflightTable): void {
  writer.varint(inflight.through);
  writer.varint(inflight.exchanges.length);
  for (const exchange of inflight.exchanges) writeExchange(writer, exchange);
}

function writePositions(writer: ByteWriter, positions: readonly number[]): void {
  writer.varint(positions.length);
  for (const position of positions) writer.varint(position);
}

function readFlags(reader: ByteReader, known: number): number {
  const flags = reader.byte();
  if ((flags & ~known) !== 0) throw reader.malformed("unknown flag");
  return flags;
}

function readConnection(reader: ByteReader): OfSession {
  return { session: reader.varint(), epoch: reader.varint() };
}

function readList<Item>(reader: ByteReader, bytesMin: number, read: (reader: ByteReader) => Item): Item[] {
  const count = reader.varint();
  if (count * bytesMin > reader.remaining) throw reader.malformed("count too large");
  const items: Item[] = new Array(count);
  for (let i = 0; i < count; i += 1) items[i] = read(reader);
  return items;
}

function decodeOpen(reader: ByteReader): OpenSessionCommand {
  const flags = readFlags(reader, OPEN_BITS);
  const clientId = reader.text();
  const expirySeconds = reader.varint();
  const will = (flags & OPEN_WILL) !== 0 ? decodeWill(reader) : null;
  const cleanStart = (flags & OPEN_CLEAN_START) !== 0;
  const command: Draft<OpenSessionCommand> = {
    kind: "open-session",
    clientId,
    cleanStart,
    expirySeconds,
    will,
  };
  if ((flags & OPEN_HAS_IDENTITY) !== 0) command.identity = readIdentity(reader);
  if ((flags & OPEN_WITHOUT_TOPIC) !== 0) command.withoutTopic = true;
  if ((flags & OPEN_ARRIVAL) !== 0) command.arrivedMs = reader.varint();
  if ((flags & OPEN_SEEN) !== 0) command.seenMs = reader.varint();
  if ((flags & OPEN_OWNER_UNREACHABLE) !== 0) command.isOwnerUnreachable = true;
  return command;
}

function decodeWill(reader: ByteReader): Will {
  const flags = readFlags(reader, MESSAGE_BITS | WILL_DELAY);
  const topic = reader.sharedText();
  let delaySeconds = 0;
  const { expiresAtMs: expirySeconds, ...message } = readMessageAfterFlags(reader, flags, () => {
    if ((flags & WILL_DELAY) !== 0) delaySeconds = reader.varint();
  });
  return { topic, ...message, expirySeconds, delaySeconds };
}

function decodeClose(reader: ByteReader): CloseSessionCommand {
  const flags = readFlags(reader, CLOSE_BITS);
  const connection = readConnection(reader);
  const expirySeconds = (flags & CLOSE_EXPIRY) !== 0 ? reader.varint() : null;
  const sentThrough = reader.varint();
  const blamed = (flags & CLOSE_BLAMED) === 0 ? {} : { blamed: reader.list(() => reader.varint()) };
  const withWill = (flags & CLOSE_WITH_WILL) !== 0;
  const reason = (flags & CLOSE_REASON) === 0 ? {} : { reason: reader.sharedText() };
  const ofClient =
    (flags & CLOSE_CLIENT_REASON) === 0
      ? {}
      : { clientReason: { reasonCode: reader.byte(), reasonString: reader.text() } };
  return {
    kind: "close-session",
    ...connection,
    withWill,
    expirySeconds,
    sentThrough,
    ...reason,
    ...ofClient,
    ...blamed,
  };
}

function decodeSubscription(reader: ByteReader): SubscriptionOptions {
  const flags = reader.byte();
  const qos = flags & SUBSCRIPTION_QOS_MASK;
  if (qos !== 0 && qos !== 1 && qos !== 2) throw reader.malformed("no such QoS");
  const retainHandling = (flags >>> SUBSCRIPTION_RETAIN_HANDLING_SHIFT) & 0x03;
  if (retainHandling !== 0 && retainHandling !== 1 && retainHandling !== 2) {
    throw reader.malformed("no such retain handling");
  }
  const filter = reader.sharedText();
  const share = (flags & SUBSCRIPTION_SHARE) !== 0 ? reader.sharedText() : "";
  const subscriptionId = (flags & SUBSCRIPTION_ID) !== 0 ? reader.varint() : 0;
  return {
    filter,
    share,
    qos,
    noLocal: (flags & SUBSCRIPTION_NO_LOCAL) !== 0,
    retainAsPublished: (flags & SUBSCRIPTION_RETAIN_AS_PUBLISHED) !== 0,
    retainHandling,
    subscriptionId,
  };
}

function decodeFilter(reader: ByteReader): { readonly filter: string; readonly share: string } {
  return { filter: reader.sharedText(), share: reader.sharedText() };
}

function decodeEntry(reader: ByteReader): SessionProgress {
  const flags = reader.byte();
  const connection = readConnection(reader);
  const source = (flags & PROGRESS_SOURCE) !== 0 ? reader.varint() : 0;
  const through = (flags & PROGRESS_THROUGH) !== 0 ? reader.varint() : 0;
  const sentThrough = (flags & PROGRESS_SENT_THROUGH) !== 0 ? reader.varint() : 0;
  const received = (flags & PROGRESS_RECEIVED) !== 0 ? readPositions(reader) : NO_POSITIONS;
  const done = (flags & PROGRESS_DONE) !== 0 ? readPositions(reader) : NO_POSITIONS;
  let entry: SessionProgress = {
    session: connection.session,
    epoch: connection.epoch,
    source,
    through,
    sentThrough,
    received,
    done,
  };
  if ((flags & PROGRESS_INFLIGHT) !== 0) entry = { ...entry, inflight: readInflightTable(reader, source) };
  if ((flags & PROGRESS_WINDOW) !== 0) entry = { ...entry, window: reader.varint() };
  if ((flags & PROGRESS_BEGUN) !== 0) entry = { ...entry, begun: readPositions(reader) };
  return entry;
}

function decodeEntryWithDrops(reader: ByteReader): SessionProgress {
  const entry = decodeEntry(reader);
  const drops = readDrops(reader);
  return drops.length === 0 ? entry : { ...entry, drops };
}

function readInflightTable(reader: ByteReader, source: number): InflightTable {
  return {
    through: reader.varint(),
    exchanges: readList(reader, EXCHANGE_BYTES_MIN, () => readExchange(reader, source)),
  };
}

function readPositions(reader: ByteReader): readonly number[] {
  return readList(reader, POSITION_BYTES_MIN, (from) => from.varint());
}
