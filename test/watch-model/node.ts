/**
 * One node of the watch model: the production state machine, permission checks, stream routes and watches. It applies
 * the model's log instead of Raft's, and its sockets are in memory.
 */
import { EventEmitter } from "node:events";
import { Writable } from "node:stream";
import { ANONYMOUS_IDENTITY } from "../../src/base/access/model.ts";
import { JangadaError } from "../../src/base/errors.ts";
import { BufferPool } from "../../src/base/limits/buffer-pool.ts";
import type { Clock } from "../../src/base/runtime/clock.ts";
import { silentLogger } from "../../src/base/runtime/logger.ts";
import { Guard } from "../../src/protocols/http/access/guard.ts";
import { problemOfError } from "../../src/protocols/http/problem.ts";
import type { RouteContext } from "../../src/protocols/http/routes/route.ts";
import { openSharedStreams } from "../../src/protocols/http/routes/shared-streams.ts";
import { openStream } from "../../src/protocols/http/routes/stream-opening.ts";
import { listValues } from "../../src/protocols/http/routes/watch-list.ts";
import { createStreamFormats } from "../../src/protocols/http/stream/stream-formats.ts";
import { EventStreams } from "../../src/protocols/http/stream/streams.ts";
import { AccessEvents } from "../../src/replica/client-events.ts";
import { LocalBroker } from "../../src/replica/local-broker.ts";
import { EventIds } from "../../src/replica/reading/event-id.ts";
import { Meters } from "../../src/services/overview/statistics/meters.ts";
import { Gate } from "../../src/services/security/gate.ts";
import type { Envelope } from "../../src/state-machine/command.ts";
import { Machine } from "../../src/state-machine/machine.ts";
import { admissionOf } from "../support/admission.ts";
import { buffersOf } from "../support/buffers.ts";

/** What the nodes share. */
export interface Replicated {
  readonly log: Envelope[];
  readonly tags: Pick<Machine, "streamTag" | "formerTags">;
  /** The position up to which retention has removed the history. */
  trimmedThrough: number;
}

/** The node's end of a connection. */
export interface Link {
  respond(status: number, headers: Readonly<Record<string, string>>): void;
  /** The link calls `done` when the client has taken the bytes. */
  write(bytes: Uint8Array, done: () => void): void;
  end(): void;
  fail(): void;
}

interface Sent {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string | Buffer;
}

const ignore = (): void => undefined;
const COUNTER = { inc: ignore };

export class ModelNode {
  /** Whether the node applies no entries for now. */
  isLagging = false;
  /** What the node logged as errors. */
  readonly errors: unknown[] = [];
  readonly #replicated: Replicated;
  readonly #replica = { machine: new Machine(), accessEvents: new AccessEvents() };
  readonly #context: RouteContext;
  readonly #sockets = new Set<Writable>();

  constructor(replicated: Replicated, clock: Clock) {
    this.#replicated = replicated;
    const replica = this.#replica;
    const ids = new EventIds(0, replicated.tags);
    const broker = new LocalBroker({
      ...admissionOf(() => replica.machine),
      replica,
      scheduler: clock.scheduler,
      store: {
        get lastPosition() {
          return replica.machine.head;
        },
        trimmedThrough: () => replicated.trimmedThrough,
      },
      brokers: { selection: ignore },
      eventIds: () => ids,
      readiness: () => ({ ready: true }),
      status: () => ({ nodeId: "1" }),
      nowMs: () => clock.nowMs(),
    } as never);
    const authenticator = {
      verify: ({ token }: { token: string }) => ({
        ...ANONYMOUS_IDENTITY,
        by: "password",
        user: token,
        revision: replica.machine.access.revision,
      }),
    };
    const gate = new Gate({ broker, clock, authenticator, startsOpen: false } as never);
    const readBarrier = async (): Promise<void> => {
      if (this.isLagging) throw new JangadaError("no_leader");
    };
    const cors = { takesCookies: () => false, isForeignPage: () => false, headersOf: () => ({}) };
    const context = {
      ...{ broker, clock, gate, cors, cluster: { readBarrier }, autoCreate: true },
      logger: { ...silentLogger, error: (facts: unknown) => this.errors.push(facts) },
      meters: new Meters(clock),
      metrics: { messagesOut: COUNTER, bytesOut: COUNTER, refused: ignore },
      clientEvents: new Proxy({}, { get: () => ignore }),
      audit: { refused: ignore },
      warnings: { to: () => ignore },
      streamFormats: createStreamFormats(broker),
      watchLists: { run: (_user: string, _response: object, work: () => unknown) => work() },
      responseBudget: { make: (_response: object, _bytes: number, work: () => unknown) => work() },
    } as unknown as RouteContext;
    const { buffers } = buffersOf(clock, new BufferPool(2 ** 26));
    this.#context = { ...context, guard: new Guard(context), streams: new EventStreams(context, buffers) };
    this.catchUp();
  }

  get streamCount(): number {
    return this.#context.streams.size;
  }

  /** Applies the entries that the node lacks. */
  catchUp(): void {
    const { machine, accessEvents } = this.#replica;
    for (const envelope of this.#replicated.log.slice(machine.appliedIndex)) {
      machine.apply(envelope, machine.appliedIndex + 1);
      accessEvents.notice(machine.access);
    }
  }

  /** Replaces the state machine with one that has all entries, as a snapshot from the leader does. */
  installSnapshot(): void {
    const machine = new Machine();
    for (const envelope of this.#replicated.log) machine.apply(envelope, machine.appliedIndex + 1);
    this.#replica.machine = machine;
    this.#replica.accessEvents.notice(machine.access);
    this.#context.broker.messages.restored();
  }

  kill(): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#context.streams.close();
  }

  /** Handles a request, and returns a function with which the client closes the connection. */
  serve(url: URL, init: { method: string; headers: object; body?: string }, link: Link): () => void {
    const socket = new Writable({ write: (bytes, _, done) => link.write(bytes, done) });
    // HTTP/1.0 has no chunks, which the link would have to decode.
    const req = { ...init, url: url.pathname + url.search, socket, httpVersionMinor: 0 };
    const response = Object.assign(new EventEmitter(), {
      ...{ req, socket, writableEnded: false, writeHead: link.respond, flushHeaders: ignore },
      end() {
        response.writableEnded = true;
        socket.end(() => link.end());
      },
    });
    this.#sockets.add(socket);
    socket.on("error", ignore).on("close", () => {
      this.#sockets.delete(socket);
      if (!socket.writableFinished) link.fail();
      response.emit("close");
    });
    const send = ({ status, headers, body }: Sent): void => {
      link.respond(status, headers);
      socket.end(body, () => link.end());
    };
    this.#open(response as never, init.body).then(
      (sent) => sent && send(sent),
      (error: unknown) => {
        if (!(error instanceof JangadaError)) this.errors.push(error);
        send(problemOfError(error));
      },
    );
    return () => void socket.destroy();
  }

  async #open(
    response: Parameters<typeof openSharedStreams>[1],
    body: string | undefined,
  ): Promise<Sent | undefined> {
    const context = this.#context;
    const { url = "", headers } = response.req;
    if (body !== undefined) return void (await openSharedStreams(context, response, JSON.parse(body)));
    if (url.includes("&list=true")) {
      const call = { response, url, isSingle: false, warn: ignore };
      return { status: 200, headers: {}, body: await listValues(context, { type: ignore } as never, call) };
    }
    const output = () => context.streams.outputOf(response);
    return openStream(context, {
      response,
      url,
      headers,
      isSingle: false,
      warn: ignore,
      connections: 1,
      output,
    });
  }
}
