/**
 * Records in the history what the nodes do: the packets that they read, the commands that they submit, the messages that
 * they store, and what they report. From inside the rate limiter, it takes only which publishes overflow a queue.
 */
import type { Clock } from "../../src/base/runtime/clock.ts";
import { type Logger, silentLogger } from "../../src/base/runtime/logger.ts";
import type { ProtocolMetrics } from "../../src/base/runtime/metrics.ts";
import { Client } from "../../src/protocols/mqtt/client.ts";
import { Overflow } from "../../src/protocols/mqtt/overflow.ts";
import { PacketType, packetType } from "../../src/protocols/mqtt/packets/protocol.ts";
import type { MqttServer } from "../../src/protocols/mqtt/server.ts";
import type { Done } from "../../src/replica/submitting/batch.ts";
import { type ClientEventInput, ClientEvents } from "../../src/services/overview/clients/events.ts";
import type { Command, Envelope } from "../../src/state-machine/command.ts";
import type { Applied } from "../../src/state-machine/effects.ts";
import type { ConnectionRecord, History, Publish } from "./history.ts";
import { numberIn, willOwnerIn } from "./packets.ts";

/** The methods by which a `Client` learns that its connection is ending. */
const ENDINGS = ["closeAfterQueue", "displaced", "stopping", "ended"] as const;
const TIMEOUTS: ReadonlySet<string> = new Set(["outcome_unknown", "no_leader"]);
const UNCOUNTED = { inc: () => undefined, total: 0 };

interface Accepted {
  readonly record: ConnectionRecord;
  /** The publishes that the server has read, by their message's number. */
  readonly read: Map<number, Publish>;
}

/**
 * Runs `task`, and returns whether a full queue dropped a publish in it. The server reports such drops once for each
 * read from the socket, which does not show which of its publishes they were.
 */
function overflowsIn(task: () => void): boolean {
  const { drop } = Overflow.prototype;
  let hasDropped = false;
  Overflow.prototype.drop = function (this: Overflow) {
    hasDropped = true;
    drop.call(this);
  };
  try {
    task();
  } finally {
    Overflow.prototype.drop = drop;
  }
  return hasDropped;
}

export class Observer {
  readonly metrics: ProtocolMetrics;
  readonly logger: Logger;
  readonly clientEvents: ClientEvents;
  readonly #history: History;
  /** The accepted connections, by session and epoch. */
  readonly #accepted = new Map<string, Accepted>();
  /** The connection whose events have just noted `rate_limited`. */
  #lastNoted: ConnectionRecord | null = null;

  constructor(history: History, clock: Clock) {
    this.#history = history;
    this.metrics = {
      messagesIn: UNCOUNTED,
      bytesIn: UNCOUNTED,
      messagesOut: UNCOUNTED,
      bytesOut: UNCOUNTED,
      connections: UNCOUNTED,
      refused: (code) => this.#refused(code),
      droppedTotal: () => 0,
      dropped: (reason, messages) => {
        history.dropped.set(reason, (history.dropped.get(reason) ?? 0) + messages);
        this.#lastNoted = null;
      },
    };
    this.logger = {
      ...silentLogger,
      warn: (facts: unknown) => {
        const { code, clientId } = facts as { code?: string; clientId?: string };
        if (code === "rate_limited" && clientId !== undefined) history.logged.add(clientId);
      },
      error: (facts: unknown) =>
        void history.errors.push(`the log has an error: ${(facts as { err?: Error }).err?.stack}`),
    };
    this.clientEvents = new ClientEvents(clock, 0);
    this.clientEvents.note = ({ address }, event) => this.#noted(address, event);
  }

  /** Records a command that a node submits. Returns a callback that records its result and passes it to `done`. */
  submitted(server: MqttServer, command: Command, done: Done): Done {
    if (command.kind === "open-session") {
      return (result) => {
        done(result);
        const client = server.clients().find(({ id }) => id === command.clientId);
        if (result.kind === "opened" && client instanceof Client) this.#watch(client);
      };
    }
    const publish = this.#publishOf(command);
    const record =
      command.kind === "release"
        ? this.#accepted.get(`${command.session} ${command.epoch}`)?.record
        : publish?.connection;
    if (record === undefined) return done;
    if (publish?.submitted !== undefined)
      this.#history.errors.push(`${record.name} has a publish submitted twice`);
    if (publish !== undefined)
      publish.submitted = this.#history.note(record.name, "has submitted", publish.message.number);
    return (result) => {
      if (result.kind === "failed") {
        this.#history.note(record.name, `fails with ${result.code}`, publish?.message.number);
        if (publish !== undefined) publish.failure = result.code;
        if (TIMEOUTS.has(result.code)) record.hasTimedOut = true;
      }
      done(result);
    };
  }

  /** Records the messages that a log entry has stored. */
  applied({ commands }: Envelope, { results, effects }: Applied): void {
    for (const [index, command] of commands.entries()) {
      const result = results[index];
      const publish = this.#publishOf(command);
      if (publish === undefined || result?.kind !== "published" || result.replayed) continue;
      publish.position = result.firstPosition;
      this.#history.note(publish.connection.name, "has stored", publish.message.number);
    }
    for (const effect of effects) {
      for (const { payload, position } of effect.kind === "append" ? effect.messages : []) {
        const record = this.#history.connections.get(willOwnerIn(payload) ?? "");
        record?.wills.push({ ...this.#history.note(record.name, "has its will stored"), position });
      }
    }
  }

  #publishOf(command: Command): Publish | undefined {
    if (command.kind !== "publish" || command.messages[0] === undefined) return undefined;
    const accepted = this.#accepted.get(
      `${command.sessionNumber} ${command.receipt?.epoch ?? command.epoch}`,
    );
    return accepted?.read.get(numberIn(command.messages[0].payload));
  }

  /** Wraps a new client's methods, to record when each publish is read and when the connection begins to end. */
  #watch(client: Client): void {
    const history = this.#history;
    const record = history.connections.get(client.address);
    if (record === undefined || record.opened !== undefined) return;
    const { number: session, epoch } = client.session;
    const read = new Map<number, Publish>();
    record.opened = { ...history.note(record.name, "is accepted"), session, epoch };
    this.#accepted.set(`${session} ${epoch}`, { record, read });
    const frame = client.frame.bind(client);
    client.frame = (first, ...rest) => {
      const type = packetType(first);
      if (type === PacketType.Disconnect && record.ending === undefined)
        record.disconnectRead = history.note(record.name, "has read DISCONNECT");
      const publish = type === PacketType.Publish && !record.ending ? record.publishes[read.size] : undefined;
      if (publish !== undefined) {
        publish.read = history.note(record.name, "has read", publish.message.number);
        read.set(publish.message.number, publish);
      }
      const isDropped = overflowsIn(() => frame(first, ...rest));
      if (publish !== undefined && isDropped) publish.isDroppedOnArrival = true;
    };
    const beforeTakeover = client.beforeTakeover.bind(client);
    client.beforeTakeover = () => {
      record.flushes.push(history.note(record.name, "is about to be taken over"));
      beforeTakeover();
    };
    for (const name of ENDINGS) {
      const method = client[name].bind(client) as (argument: unknown) => void;
      client[name] = (argument?: unknown) => {
        record.ending ??= history.note(record.name, `begins to end (${name})`);
        method(argument);
      };
    }
  }

  #noted(address: string, { kind, code = "" }: ClientEventInput): void {
    const record = this.#history.connections.get(address);
    if (record === undefined) return;
    if (kind === "disconnected" || kind === "connect_refused")
      record.closed = { ...this.#history.note(address, `is closed: ${code}`), code };
    if (kind !== "publish_refused" || code !== "rate_limited") return;
    record.notes += 1;
    this.#lastNoted = record;
  }

  /** Records a refused publish. The server notes one in its client's events just before it counts it. */
  #refused(code: string): void {
    const record = this.#lastNoted;
    if (code === "rate_limited" && record !== null && record.closed === undefined)
      record.refusals.push(this.#history.note(record.name, "has a publish refused"));
    this.#lastNoted = null;
  }
}
