/**
 * Encodes and decodes the key-value records in which MQTT sessions and nodes are saved. Fields are listed in
 * stored order; session-view.ts describes most of them. `[x]` is optional, and `count x...` is a list
 * preceded by its length.
 *
 * Each session has one record, which includes its will message and subscriptions:
 *
 *     s/<number>   flags clientId epoch expirySeconds createdAtMs sinceMs openedAt closedAt [node] [endsAtMs]
 *                  [willAtMs] [will] [will's refusal] count subscription...
 *     will         flags topic contentType expirySeconds delaySeconds properties payload
 *     subscription flags filter since end [share source] [subscriptionId]
 *
 * A persistent session's acknowledgements change often, so they have a separate record. `state` lists the
 * acknowledged messages, and `inflight` the unacknowledged ones. The first `state` is for ordinary
 * subscriptions. The group after it repeats for each SUBSCRIBE whose retained messages are still being sent:
 *
 *     p/<number>   sentThrough state count (source asOf state count option... [count gone...])...
 *                  count packetId... [inflight]
 *     inflight     inflightThrough... count (source exchange)...   one inflightThrough for each `state`
 *     state        through count done... count received...
 *     option       flags filter [subscriptionId]
 *
 * A node has records for its last applied Raft proposal and its MQTT address. `incarnation` changes with each
 * restart:
 *
 *     o/<origin>   incarnation sequence   format version 3 means that the proposal missed its deadline
 *     n/<node>     flags incarnation mqtt
 *
 * Format version 5 adds the client's identity before the subscriptions, the permitted parts of the filter
 * (`flag [count part...]`) after each subscription and option, and a flag before `inflight`. Version 7 adds
 * the start of a replay of stored messages (`flag [historyAfter]`) after each list of options. Version 10 of a
 * progress record ends with `startedAt changedThrough retainedThrough replayedThrough drops` (drops.ts).
 * Sessions are written in version 5, and their progress in version 10.
 */

import { OPEN_IDENTITY } from "../../base/access/model.ts";
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import { readIdentity, writeIdentity } from "../access/codec.ts";
import { NO_DROPS, readDrops, writeDrops } from "../drops.ts";
import { checkedQos, flagsOfDelivery, readDelivery } from "../message-codec.ts";
import {
  openRecord,
  RECORD_VERSION,
  RECORD_VERSION_ACCESS,
  RECORD_VERSION_DROPS,
  RECORD_VERSION_GONE,
  RECORD_VERSION_HISTORY,
  RECORD_VERSION_INFLIGHT,
  RECORD_VERSION_LATE,
} from "../records/records.ts";
import type { OpenExchange, SubscriptionOptions, Will } from "./commands.ts";
import { DeliveryProgress, PassProgress } from "./delivery-progress.ts";
import { readExchange, writeExchange } from "./open-exchange.ts";
import { ownedWill, SessionState } from "./session-state.ts";
import type { SessionHistory } from "./session-view.ts";
import { StoredSubscription, termsOf } from "./subscription.ts";

const SESSION_PERSISTENT = 1;
const SESSION_OWNED = 2;
const SESSION_ENDS = 4;
const SESSION_WILL = 8;
const SESSION_WILL_WAITS = 16;
/** Added in cluster version 10, without a new format version. */
const SESSION_LACKS_EXPIRY = 32;
/** Added in cluster version 13, without a new format version. */
const SESSION_WILL_REFUSED = 64;
const SESSION_BITS = 127;

const SUBSCRIPTION_SHARE = 64;
const SUBSCRIPTION_ID = 128;

/** The flags that follow a subscription from format version 5. The last two were added in cluster versions 10 and 11. */
const ACCESS_WITHIN = 1;
const ACCESS_PUBLISHER = 2;
const ACCESS_EXCEPT = 4;
const ACCESS_BITS = 7;

/**
 * A decoded session and the name of the node that it is connected to, whose record may not have been read
 * yet.
 */
export interface LoadedSession {
  readonly session: SessionState;
  readonly node: string | null;
}

export function encodeSession(writer: ByteWriter, session: SessionState): void {
  const { owner, endsAtMs, will, willAtMs } = session;
  writer.byte(RECORD_VERSION_ACCESS);
  writer.byte(
    (session.isPersistent ? SESSION_PERSISTENT : 0) |
      (owner === null ? 0 : SESSION_OWNED) |
      (endsAtMs === 0 ? 0 : SESSION_ENDS) |
      (will === null ? 0 : SESSION_WILL) |
      (will?.refusal === undefined ? 0 : SESSION_WILL_REFUSED) |
      (willAtMs === 0 ? 0 : SESSION_WILL_WAITS) |
      (session.lacksExpiry ? SESSION_LACKS_EXPIRY : 0),
  );
  writer.text(session.clientId);
  writer.varint(session.epoch);
  writer.varint(session.expirySeconds);
  writer.varint(session.createdAtMs);
  writer.varint(session.sinceMs);
  writer.varint(session.openedAt);
  writer.varint(session.closedAt);
  if (owner !== null) writer.text(owner.node);
  if (endsAtMs !== 0) writer.varint(endsAtMs);
  if (willAtMs !== 0) writer.varint(willAtMs);
  if (will !== null) encodeWill(writer, will);
  if (will?.refusal !== undefined) writer.text(will.refusal);
  writeIdentity(writer, session.identity);
  writer.varint(session.subscriptions.length);
  for (const subscription of session.subscriptions) {
    encodeSubscription(writer, subscription);
    encodeAccess(writer, subscription);
  }
}

/** Decodes a session record. The result keeps no reference to the bytes of `value`. */
export function decodeSession(number: number, value: Uint8Array): LoadedSession {
  const version = value[0] ?? 0;
  // Accept format version 5 (`RECORD_VERSION_ACCESS`) and versions up to 2 (`RECORD_VERSION`). Session
  // records never used 3 or 4. `openRecord` rejects any version above its second argument.
  const reader = openRecord(value, version === RECORD_VERSION_ACCESS ? version : RECORD_VERSION);
  const flags = flagsOf(reader, SESSION_BITS);
  const clientId = reader.text();
  const epoch = reader.varint();
  const expirySeconds = reader.varint();
  const session = new SessionState(number, clientId, (flags & SESSION_PERSISTENT) !== 0, reader.varint(), 0);
  session.lacksExpiry = (flags & SESSION_LACKS_EXPIRY) !== 0;
  session.epoch = epoch;
  session.expirySeconds = expirySeconds;
  session.sinceMs = reader.varint();
  session.openedAt = reader.varint();
  session.closedAt = reader.varint();
  const node = (flags & SESSION_OWNED) === 0 ? null : reader.sharedText();
  if ((flags & SESSION_ENDS) !== 0) session.endsAtMs = reader.varint();
  if ((flags & SESSION_WILL_WAITS) !== 0) session.willAtMs = reader.varint();
  if ((flags & SESSION_WILL) !== 0) session.will = decodeWill(reader);
  if ((flags & SESSION_WILL_REFUSED) !== 0 && session.will !== null)
    session.will = { ...session.will, refusal: reader.text() };
  const identity = version === RECORD_VERSION_ACCESS ? readIdentity(reader) : OPEN_IDENTITY;
  // The sessions of a cluster without access control share one object, which saves memory.
  session.identity = identity.by === "open" ? OPEN_IDENTITY : identity;
  const subscriptions = reader.list(() => decodeSubscription(reader, version));
  if (subscriptions.length > 0) session.subscriptions = subscriptions;
  reader.end();
  return { session, node };
}

function encodeWill(writer: ByteWriter, will: Will): void {
  writer.byte(flagsOfDelivery(will));
  writer.text(will.topic);
  writer.text(will.contentType);
  writer.varint(will.expirySeconds);
  writer.varint(will.delaySeconds);
  writer.blob(will.properties);
  writer.blob(will.payload);
}

function decodeWill(reader: ByteReader): Will {
  const { qos, retain } = readDelivery(reader);
  return ownedWill({
    qos,
    retain,
    topic: reader.text(),
    contentType: reader.sharedText(),
    expirySeconds: reader.varint(),
    delaySeconds: reader.varint(),
    properties: reader.blob(),
    payload: reader.blob(),
  });
}

function optionFlags(options: SubscriptionOptions): number {
  return (
    options.qos |
    (options.retainHandling << 2) |
    (options.noLocal ? 16 : 0) |
    (options.retainAsPublished ? 32 : 0) |
    (options.share === "" ? 0 : SUBSCRIPTION_SHARE) |
    (options.subscriptionId === 0 ? 0 : SUBSCRIPTION_ID)
  );
}

function encodeSubscription(writer: ByteWriter, subscription: StoredSubscription): void {
  const { filter, share, source, since, end, subscriptionId } = subscription;
  writer.byte(optionFlags(subscription));
  writer.text(filter);
  writer.varint(since);
  writer.varint(end);
  if (share !== "") {
    writer.text(share);
    writer.varint(source);
  }
  if (subscriptionId !== 0) writer.varint(subscriptionId);
}

function decodeSubscription(reader: ByteReader, version: number): StoredSubscription {
  const flags = reader.byte();
  const filter = reader.sharedText();
  const since = reader.varint();
  const end = reader.varint();
  const isShared = (flags & SUBSCRIPTION_SHARE) !== 0;
  const share = isShared ? reader.sharedText() : "";
  const source = isShared ? reader.varint() : 0;
  const terms = termsOf({ ...decodeOptions(reader, flags), ...decodeAccess(reader, version), share }, source);
  return new StoredSubscription(filter, terms, since, end);
}

/**
 * Decodes subscription options from `flags`, and reads the Subscription Identifier if the flags announce one.
 */
function decodeOptions(reader: ByteReader, flags: number): Omit<SubscriptionOptions, "filter" | "share"> {
  return {
    qos: checkedQos(reader, flags & 3),
    retainHandling: checkedQos(reader, (flags >> 2) & 3),
    noLocal: (flags & 16) !== 0,
    retainAsPublished: (flags & 32) !== 0,
    subscriptionId: (flags & SUBSCRIPTION_ID) === 0 ? 0 : reader.varint(),
  };
}

/** The stored delivery progress of a persistent session. */
export interface ProgressRecord {
  readonly sentThrough: number;
  readonly live: DeliveryProgress;
  readonly passes: readonly PassProgress[];
  readonly incoming: readonly number[];
  readonly inflight: readonly OpenExchange[] | null;
  readonly history: SessionHistory;
}

const NO_HISTORY: SessionHistory = Object.freeze({
  startedAt: 0,
  changedThrough: 0,
  retainedThrough: 0,
  replayedThrough: 0,
  drops: NO_DROPS,
});

/** Adds a decoded progress record to the session that was decoded from the main record. */
export function restoreProgress(session: SessionState, progress: ProgressRecord): void {
  session.sentThrough = progress.sentThrough;
  session.live = progress.live;
  session.inflight = progress.inflight;
  if (progress.passes.length > 0) session.passes = progress.passes;
  for (const packetId of progress.incoming) session.addIncoming(packetId);
  Object.assign(session, progress.history);
}

export function encodeProgress(writer: ByteWriter, session: SessionState): void {
  writer.byte(RECORD_VERSION_DROPS);
  writer.varint(session.sentThrough);
  encodeState(writer, session.live);
  encodePasses(writer, session.passes);
  encodeIncoming(writer, session.incoming);
  writer.byte(session.inflight === null ? 0 : 1);
  if (session.inflight !== null) encodeInflight(writer, session, session.inflight);
  encodeHistory(writer, session);
}

function encodeInflight(writer: ByteWriter, session: SessionState, inflight: readonly OpenExchange[]): void {
  writer.varint(session.live.inflightThrough);
  if (session.passes.length > 0) for (const pass of session.passes) writer.varint(pass.inflightThrough);
  writer.varint(inflight.length);
  if (inflight.length === 0) return;
  for (const exchange of inflight) {
    writer.varint(exchange.source);
    writeExchange(writer, exchange);
  }
}

function encodeHistory(writer: ByteWriter, history: SessionHistory): void {
  writer.varint(history.startedAt);
  writer.varint(history.changedThrough);
  writer.varint(history.retainedThrough);
  writer.varint(history.replayedThrough);
  writeDrops(writer, history.drops);
}

function decodeHistory(reader: ByteReader): SessionHistory {
  return {
    startedAt: reader.varint(),
    changedThrough: reader.varint(),
    retainedThrough: reader.varint(),
    replayedThrough: reader.varint(),
    drops: readDrops(reader),
  };
}

function encodePasses(writer: ByteWriter, passes: readonly PassProgress[]): void {
  writer.varint(passes.length);
  if (passes.length === 0) return;
  for (const pass of passes) {
    encodePass(writer, pass);
    encodePositions(writer, pass.gone, pass.through);
  }
}

/**
 * Writes the packet identifiers of the client's unreleased QoS 2 publishes. They are sorted, so that equal
 * states encode to equal bytes regardless of insertion order.
 */
function encodeIncoming(writer: ByteWriter, incoming: ReadonlySet<number>): void {
  writer.varint(incoming.size);
  if (incoming.size === 0) return;
  for (const packetId of [...incoming].sort((a, b) => a - b)) writer.varint(packetId);
}

export function decodeProgress(value: Uint8Array): ProgressRecord {
  const version = value[0] ?? 0;
  // Reject format versions 6, 8 and 9, which were never used for a session's delivery progress.
  const newest = [RECORD_VERSION_DROPS, RECORD_VERSION_HISTORY].find((known) => known <= version);
  const reader = openRecord(value, newest ?? RECORD_VERSION_ACCESS);
  const sentThrough = reader.varint();
  const live = decodeState(reader, new DeliveryProgress(0));
  const passes = reader.list(() => decodePass(reader, version));
  const incoming = reader.list(() => reader.varint());
  const hasInflightTable =
    version >= RECORD_VERSION_ACCESS ? flagsOf(reader, 1) === 1 : version === RECORD_VERSION_INFLIGHT;
  const inflight = hasInflightTable ? decodeInflight(reader, [live, ...passes]) : null;
  const history = version === RECORD_VERSION_DROPS ? decodeHistory(reader) : NO_HISTORY;
  reader.end();
  return { sentThrough, live, passes, incoming, inflight, history };
}

function decodeInflight(reader: ByteReader, sources: readonly DeliveryProgress[]): readonly OpenExchange[] {
  for (const source of sources) source.inflightThrough = reader.varint();
  return reader.list(() => readExchange(reader, reader.varint()));
}

function encodePass(writer: ByteWriter, pass: PassProgress): void {
  writer.varint(pass.source);
  writer.varint(pass.asOf);
  encodeState(writer, pass);
  writer.varint(pass.subscriptions.length);
  for (const options of pass.subscriptions) {
    writer.byte(optionFlags(options));
    writer.text(options.filter);
    if (options.subscriptionId !== 0) writer.varint(options.subscriptionId);
    encodeAccess(writer, options);
  }
  writer.byte(pass.historyAfter === undefined ? 0 : 1);
  if (pass.historyAfter !== undefined) writer.varint(pass.historyAfter);
}

function decodePass(reader: ByteReader, version: number): PassProgress {
  const source = reader.varint();
  const asOf = reader.varint();
  const state = decodeState(reader, new DeliveryProgress(0));
  const subscriptions = reader.list(() => {
    const flags = reader.byte();
    const filter = reader.sharedText();
    return Object.freeze({
      filter,
      share: "",
      ...decodeOptions(reader, flags),
      ...decodeAccess(reader, version),
    });
  });
  const hasReplay = version >= RECORD_VERSION_HISTORY && flagsOf(reader, 1) === 1;
  const pass = new PassProgress(source, asOf, subscriptions, hasReplay ? reader.varint() : undefined);
  pass.take(state);
  if (version >= RECORD_VERSION_GONE) pass.gone = decodeGone(reader, pass);
  return pass;
}

function decodeGone(reader: ByteReader, { through, asOf }: PassProgress): readonly number[] {
  const gone = decodePositions(reader, through);
  const isInOrder = gone.every((position, index) => position > (gone[index - 1] ?? through));
  if (!isInOrder || (gone.at(-1) ?? 0) > asOf) throw reader.malformed("positions that are gone");
  return Object.freeze(gone);
}

function encodeState(writer: ByteWriter, { through, done, received }: DeliveryProgress): void {
  writer.varint(through);
  encodePositions(writer, done, through);
  encodePositions(writer, received, through);
}

function decodeState(reader: ByteReader, state: DeliveryProgress): DeliveryProgress {
  const through = reader.varint();
  const done = decodePositions(reader, through);
  const received = decodePositions(reader, through);
  state.take({ through, done, received });
  return state;
}

/**
 * Encodes a list of message positions compactly, by writing each as its distance from the base position
 * `through`.
 */
function encodePositions(writer: ByteWriter, positions: readonly number[], through: number): void {
  writer.varint(positions.length);
  if (positions.length === 0) return;
  for (const position of positions) writer.varint(position - through);
}

function decodePositions(reader: ByteReader, through: number): number[] {
  return reader.list(() => through + reader.varint());
}

/**
 * What is saved about a node: a number that increases with each restart (`incarnation`), its MQTT address,
 * and whether it is considered alive.
 */
export interface NodeRecord {
  readonly incarnation: number;
  readonly mqtt: string;
  readonly isUp: boolean;
}

export function encodeNode(writer: ByteWriter, node: NodeRecord): void {
  writer.byte(RECORD_VERSION);
  writer.byte(node.isUp ? 1 : 0);
  writer.varint(node.incarnation);
  writer.text(node.mqtt);
}

export function decodeNode(value: Uint8Array): NodeRecord {
  const reader = openRecord(value);
  const isUp = flagsOf(reader, 1) === 1;
  const record = { isUp, incarnation: reader.varint(), mqtt: reader.text() };
  reader.end();
  return record;
}

function encodeAccess(writer: ByteWriter, { within, except, withPublisher }: SubscriptionOptions): void {
  writer.byte(
    (within === undefined ? 0 : ACCESS_WITHIN) |
      (withPublisher ? ACCESS_PUBLISHER : 0) |
      (except === undefined ? 0 : ACCESS_EXCEPT),
  );
  if (within !== undefined) writer.texts(within);
  if (except !== undefined) writer.texts(except);
}

function decodeAccess(
  reader: ByteReader,
  version: number,
): Pick<SubscriptionOptions, "within" | "except" | "withPublisher"> {
  const flags = version >= RECORD_VERSION_ACCESS ? flagsOf(reader, ACCESS_BITS) : 0;
  return {
    ...((flags & ACCESS_WITHIN) !== 0 && { within: reader.texts() }),
    ...((flags & ACCESS_EXCEPT) !== 0 && { except: reader.texts() }),
    ...((flags & ACCESS_PUBLISHER) !== 0 && { withPublisher: true }),
  };
}

function flagsOf(reader: ByteReader, known: number): number {
  const flags = reader.byte();
  if ((flags & ~known) !== 0) throw reader.malformed("unknown flag");
  return flags;
}

/** Validates a decoded QoS or Retain Handling value, both of which must be 0, 1 or 2. */
/** Identifies the last applied proposal of one node. */
export interface OriginRecord {
  readonly incarnation: number;
  readonly sequence: number;
  /** Whether the node's last batch of commands reached the Raft log after its deadline. */
  readonly isLate?: true;
}

export function encodeOrigin(writer: ByteWriter, record: OriginRecord): void {
  writer.byte(record.isLate ? RECORD_VERSION_LATE : RECORD_VERSION);
  writer.varint(record.incarnation);
  writer.varint(record.sequence);
}

export function decodeOrigin(value: Uint8Array): OriginRecord {
  const reader = openRecord(value, RECORD_VERSION_LATE);
  const record = { incarnation: reader.varint(), sequence: reader.varint() };
  reader.end();
  return value[0] === RECORD_VERSION_LATE ? { ...record, isLate: true } : record;
}
