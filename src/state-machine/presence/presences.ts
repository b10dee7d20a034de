/**
 * Tracks presence topics, which show whether a client is online. A connection names its presence topic, and
 * that topic has a retained "online" message while any such connection is open.
 * The state is saved in these key-value records:
 *
 *     v/<number>  topic endsAtMs count (node incarnation hold graceMs)... [token token...]
 *     v/0         no fields; it exists while connect and disconnect events are turned on
 *
 * The group in parentheses repeats for each connection: its node, that node's restart count, an id that the
 * node assigned, and the time it is given to reconnect. The "online" message is not cleared before
 * `endsAtMs`. From format version 11, a record ends with `Presence.graceToken` and the
 * token of each connection. Each is a flag and, if that is set, an identity.
 */
import type { Identity } from "../../base/access/model.ts";
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import { readIdentity, writeIdentity } from "../access/codec.ts";
import { DueTimes } from "../due-times.ts";
import { nodeOfProcess, type SessionOwner } from "../effects.ts";
import { COSTS, textCost } from "../footprint.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import {
  corruptStateError,
  openRecord,
  RECORD_VERSION,
  recordKey,
  recordNumberOf,
  type StateRecord,
} from "../records/records.ts";
import type { ClientReason } from "../sessions/commands.ts";
import type { Session } from "../sessions/session-view.ts";
import { tokenCost } from "./costs.ts";

/** The format version that added the tokens. */
const RECORD_VERSION_TOKENS = 11;
const PRESENCE_PREFIX = "v/";
const CLIENTS_NUMBER = 0;

/**
 * A client connection that keeps a presence topic's retained "online" message in place. `hold` is the id of
 * this registration, unique within the broker process that serves the connection.
 */
interface Holder extends SessionOwner {
  readonly hold: number;
  readonly graceMs: number;
  readonly presence: Presence;
  /** Identifies the client's token, so that it can be revoked. It is `null` for other credentials. */
  token: Identity | null;
}

export class Presence {
  readonly number: number;
  readonly topic: string;
  /**
   * The client connections that are registered as online on this topic, oldest first. The topic keeps its
   * retained "online" message while there are any.
   */
  readonly holders = new Set<Holder>();
  /**
   * The earliest time at which the topic's retained "online" message may be cleared, on the cluster's
   * replicated clock. Each client that disconnects gets a grace period to reconnect, and this is the end of
   * the latest such period.
   */
  endsAtMs = 0;
  /** The token of the client whose grace period ends at `endsAtMs`, or `null` if it had none. */
  graceToken: Identity | null = null;
  /**
   * When the topic's retained "online" message is cleared, on the cluster's replicated clock. It is 0 while
   * any connection is registered as online on the topic, and otherwise equals `endsAtMs`.
   */
  dueMs = 0;

  constructor(number: number, topic: string) {
    this.number = number;
    this.topic = topic;
  }
}

/** A client connect or disconnect that happened during the current command. */
export interface ClientConnectionEvent {
  readonly clientId: string;
  readonly user: string;
  readonly node: string;
  /** The reason for the disconnect, or `null` for a connect. */
  readonly reason: string | null;
  readonly clientReason: ClientReason | undefined;
  /** Whether the session is non-persistent, so that it ends with its connection. */
  readonly isPassing: boolean;
  /** See `Session.lacksExpiry`. */
  readonly lacksExpiry: boolean;
  readonly makesTopic: boolean;
}

export class PresenceTable {
  /**
   * The connects and disconnects that are yet to be published. The list is emptied after each command, so it
   * is never stored.
   */
  readonly clientEvents: ClientConnectionEvent[] = [];
  #announcesClients = false;
  readonly #byTopic = new Map<string, Presence>();
  /**
   * The client connections that keep a retained "online" message in place, grouped by node so that all can be
   * removed when a node fails. The inner key identifies a connection by the node's restart count and an id
   * that the node assigned.
   */
  readonly #byNode = new Map<string, Map<string, Holder>>();
  readonly #due = new DueTimes<Presence>();
  /**
   * The presence topics (topics that show whether a client is online) that have changed since the state was
   * last saved to disk, keyed by id. `null` marks one that was removed.
   */
  readonly #changed = new Map<number, Presence | null>();
  #holders = 0;
  #topicBytes = 0;
  #tokenBytes = 0;
  readonly #stretched: (durationMs: number) => number;

  /**
   * `stretched` converts a real duration to one on the cluster's replicated clock, which sometimes runs fast
   * to catch up with real time. It keeps a client's grace period for reconnecting from ending early.
   */
  constructor(stretched: (durationMs: number) => number) {
    this.#stretched = stretched;
  }

  get size(): number {
    return this.#byTopic.size;
  }

  get holders(): number {
    return this.#holders;
  }

  /**
   * The estimated bytes of memory used to track which clients are shown as online on which topics. See
   * footprint.ts.
   */
  get memoryBytes(): number {
    return COSTS.presence * this.size + this.#topicBytes + COSTS.holder * this.#holders + this.#tokenBytes;
  }

  get changedCount(): number {
    return this.#changed.size;
  }

  get announcesClients(): boolean {
    return this.#announcesClients;
  }

  set announcesClients(isOn: boolean) {
    this.#announcesClients = isOn;
    this.#changed.set(CLIENTS_NUMBER, null);
  }

  /**
   * Queues a message for a client's status topic under `$clients/`. `reason` says why the client
   * disconnected, or is `null` if it has just connected. `makesTopic` allows the topic to be created if it is
   * missing.
   *
   * For a disconnect, call this before the session forgets its node, because the message names that node.
   */
  noteClient(
    { clientId, identity, owner, isPersistent, lacksExpiry }: Session,
    reason: string | null,
    {
      makesTopic = false,
      clientReason,
    }: Partial<Pick<ClientConnectionEvent, "makesTopic" | "clientReason">> = {},
  ): void {
    if (!this.#announcesClients || owner === null) return;
    const node = nodeOfProcess(owner.node);
    this.clientEvents.push({
      clientId,
      user: identity.user,
      node,
      reason,
      clientReason,
      isPassing: !isPersistent,
      lacksExpiry,
      makesTopic,
    });
  }

  byTopic(topic: string): Presence | undefined {
    return this.#byTopic.get(topic);
  }

  all(): Iterable<Presence> {
    return this.#byTopic.values();
  }

  nextDueMs(): number {
    return this.#due.nextMs();
  }

  /**
   * Removes and returns the next topic whose retained "online" message must be cleared, because its clients
   * have disconnected and their time to reconnect has run out by `nowMs`.
   */
  takeDue(nowMs: number): Presence | undefined {
    const presence = this.#due.take(nowMs);
    if (presence === undefined) return undefined;
    presence.dueMs = 0;
    this.#byTopic.delete(presence.topic);
    this.#topicBytes -= textCost(presence.topic);
    this.#tokenBytes -= tokenCost(presence.graceToken);
    this.#changed.set(presence.number, null);
    return presence;
  }

  create(number: number, topic: string): Presence {
    const presence = new Presence(number, topic);
    this.#byTopic.set(topic, presence);
    this.#topicBytes += textCost(topic);
    return presence;
  }

  has({ node, incarnation }: SessionOwner, hold: number): boolean {
    return this.#byNode.get(node)?.has(keyOf(incarnation, hold)) === true;
  }

  hold(
    presence: Presence,
    { node, incarnation }: SessionOwner,
    hold: number,
    graceMs: number,
    token: Identity | null = null,
  ): void {
    const holder = { node, incarnation, hold, graceMs, presence, token };
    const ofNode = this.#byNode.get(node) ?? new Map<string, Holder>();
    this.#byNode.set(node, ofNode.set(keyOf(incarnation, hold), holder));
    presence.holders.add(holder);
    presence.dueMs = 0;
    this.#holders += 1;
    this.#tokenBytes += tokenCost(token);
    this.#changed.set(presence.number, presence);
  }

  release({ node, incarnation }: SessionOwner, hold: number, nowMs: number): void {
    const holder = this.#byNode.get(node)?.get(keyOf(incarnation, hold));
    if (holder !== undefined) this.#release(holder, nowMs);
  }

  /** Releases a connection without its grace period. Those of the topic's other connections still apply. */
  end({ node, incarnation }: SessionOwner, hold: number, nowMs: number): void {
    const holder = this.#byNode.get(node)?.get(keyOf(incarnation, hold));
    if (holder !== undefined) this.#release(holder, nowMs, 0);
  }

  /**
   * Marks all client connections of `node` as no longer online in their presence topics. If `node` is `null`,
   * it does so for every node. Returns whether there were any such connections.
   */
  releaseAll(node: string | null, nowMs: number): boolean {
    const before = this.#holders;
    for (const [name, holders] of this.#byNode) {
      if (node === null || name === node) for (const holder of holders.values()) this.#release(holder, nowMs);
    }
    return this.#holders < before;
  }

  /**
   * Removes the connections of revoked tokens without a grace period, and ends the grace periods that such
   * tokens have left. A client chooses that period, and could otherwise appear online for another day.
   */
  revoke(isRevoked: (token: Identity) => boolean, nowMs: number): void {
    for (const presence of this.all()) {
      if (presence.graceToken !== null && isRevoked(presence.graceToken)) {
        this.#setGrace(presence, nowMs, null);
        this.#changed.set(presence.number, presence);
        this.#schedule(presence);
      }
      for (const holder of presence.holders)
        if (holder.token !== null && isRevoked(holder.token)) this.#release(holder, nowMs, 0);
    }
  }

  writeChanges(out: RecordBatch): void {
    for (const [number, presence] of this.#changed) {
      if (out.isFull) return;
      if (presence !== null) writePresence(out, presence);
      else if (number === CLIENTS_NUMBER && this.#announcesClients) writeClients(out);
      else out.remove(recordKey("v", number));
      this.#changed.delete(number);
    }
  }

  writeAll(out: RecordBatch): void {
    if (this.#announcesClients) writeClients(out);
    for (const presence of this.all()) writePresence(out, presence);
  }

  /** Loads a presence record, or returns false for any other record. See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (!key.startsWith(PRESENCE_PREFIX)) return false;
    const number = recordNumberOf("v", key);
    const hasTokens = number !== CLIENTS_NUMBER && (value[0] ?? 0) >= RECORD_VERSION_TOKENS;
    const reader = openRecord(value, hasTokens ? RECORD_VERSION_TOKENS : RECORD_VERSION);
    if (number === CLIENTS_NUMBER) this.#announcesClients = true;
    else this.#loadPresence(number, reader, hasTokens);
    reader.end();
    return true;
  }

  /**
   * Checks, after the last record is loaded, that every loaded id is below `nextSource`, the next id to be
   * allocated. Throws `FatalError` `store_corrupt` otherwise.
   */
  loaded(nextSource: number): void {
    for (const { number } of this.all())
      if (number >= nextSource) throw corruptStateError("a presence is newer than the state");
  }

  #loadPresence(number: number, reader: ByteReader, hasTokens: boolean): void {
    const topic = reader.text();
    if (this.#byTopic.has(topic)) throw corruptStateError(`two presences of one topic, ${number} among them`);
    const presence = this.create(number, topic);
    presence.endsAtMs = reader.varint();
    reader.list(() => {
      const owner = { node: reader.sharedText(), incarnation: reader.varint() };
      const hold = reader.varint();
      if (this.has(owner, hold)) throw corruptStateError(`a holder of presence ${number} is there twice`);
      this.hold(presence, owner, hold, reader.varint());
    });
    if (hasTokens) {
      this.#setGrace(presence, presence.endsAtMs, readToken(reader));
      for (const holder of presence.holders) {
        holder.token = readToken(reader);
        this.#tokenBytes += tokenCost(holder.token);
      }
    }
    this.#changed.delete(number);
    this.#schedule(presence);
  }

  #release(holder: Holder, nowMs: number, graceMs = holder.graceMs): void {
    const { node, incarnation, hold, presence, token } = holder;
    const ofNode = this.#byNode.get(node);
    ofNode?.delete(keyOf(incarnation, hold));
    if (ofNode?.size === 0) this.#byNode.delete(node);
    presence.holders.delete(holder);
    const endsAtMs = nowMs + this.#stretched(graceMs);
    if (endsAtMs > presence.endsAtMs) this.#setGrace(presence, endsAtMs, token);
    this.#holders -= 1;
    this.#tokenBytes -= tokenCost(token);
    this.#changed.set(presence.number, presence);
    this.#schedule(presence);
  }

  #setGrace(presence: Presence, endsAtMs: number, token: Identity | null): void {
    this.#tokenBytes += tokenCost(token) - tokenCost(presence.graceToken);
    presence.endsAtMs = endsAtMs;
    presence.graceToken = token;
  }

  #schedule(presence: Presence): void {
    if (presence.holders.size > 0) return;
    // Use at least 1, because a due time of 0 means "never".
    presence.dueMs = Math.max(1, presence.endsAtMs);
    this.#due.changed(presence);
    this.#due.tidy(this.all(), this.size);
  }
}

function keyOf(incarnation: number, hold: number): string {
  return `${incarnation}/${hold}`;
}

function writeClients(out: RecordBatch): void {
  out.writer.byte(RECORD_VERSION);
  out.put(recordKey("v", CLIENTS_NUMBER));
}

function readToken(reader: ByteReader): Identity | null {
  return reader.flag() ? readIdentity(reader) : null;
}

function writePresence(out: RecordBatch, { number, topic, endsAtMs, graceToken, holders }: Presence): void {
  const { writer } = out;
  const tokens = [graceToken, ...Array.from(holders, ({ token }) => token)];
  writer.byte(RECORD_VERSION_TOKENS);
  writer.text(topic);
  writer.varint(endsAtMs);
  writer.varint(holders.size);
  for (const { node, incarnation, hold, graceMs } of holders) {
    writer.text(node);
    for (const value of [incarnation, hold, graceMs]) writer.varint(value);
  }
  for (const token of tokens) {
    writer.byte(Number(token !== null));
    if (token !== null) writeIdentity(writer, token);
  }
  out.put(recordKey("v", number));
}
