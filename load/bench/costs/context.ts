/** Gives a feature's rows their size, their inputs, and clients for each of one server's interfaces. */
import type { Socket } from "node:net";
import { connect as connectNats, type NatsConnection } from "@nats-io/transport-node";
import { connect, type IClientOptions, type MqttClient } from "mqtt";
import type { Jangada } from "../../../clients/js/src/index.ts";
import { BATCH_BODY, JSON_BODY } from "../../lib/consumer-api.ts";
import { HttpConnection, type Request, topicPath } from "../../lib/http-client.ts";
import { openSse } from "../../lib/sse-stream.ts";
import { inParallel, removeDirectory, temporaryDirectory } from "../../lib/support.ts";
import { runNode } from "./command.ts";
import { Inbox } from "./inbox.ts";
import { Inputs } from "./inputs.ts";
import type { Host } from "./servers.ts";

/** The program and the JavaScript client of the build that is measured. */
export interface Build {
  readonly program: string;
  readonly Client: typeof Jangada;
}

export interface Device {
  readonly client: MqttClient;
  /** The payloads that the client has received. */
  readonly inbox: Inbox;
  readonly isResumed: boolean;
}

type Check<Result> = (result: Result) => boolean;
type Body = string | Buffer | object;

/** The requests that are in flight while a row is set up. */
const SETUP_WIDTH = 32;

export class Context extends Inputs {
  readonly host: Host;
  /** The feature's size on this server. */
  readonly size: number;
  /** The feature's name, for its sessions, consumers and rules. */
  readonly name: string;
  /** A topic for the feature. All topics that begin with its name and a slash are deleted afterwards. */
  readonly topic: string;
  readonly path: string;
  /** The CPU time of all commands so far. */
  commandMs = 0;
  readonly build: Build;
  readonly #signal: AbortSignal;
  readonly #idle: HttpConnection[] = [];
  readonly #closers = new Set<() => unknown>();
  readonly #undos: (() => Promise<unknown>)[] = [];
  #js: Jangada | undefined;
  #directory: string | undefined;

  /** Once `signal` is aborted, new requests fail. That ends the loops of a row that has run out of time. */
  constructor(
    host: Host,
    name: string,
    usualSize: number,
    run: Build & { seed: number; signal: AbortSignal },
  ) {
    super(run.seed, name);
    this.host = host;
    this.size = usualSize * host.scale;
    this.name = name;
    this.topic = `${name}/data`;
    this.path = topicPath(this.topic);
    this.build = run;
    this.#signal = run.signal;
  }

  get url(): string {
    const { host, port } = this.host.address("http");
    return `http://${host}:${port}`;
  }

  get directory(): string {
    this.#directory ??= temporaryDirectory("costs");
    return this.#directory;
  }

  /** The JavaScript client. */
  get js(): Jangada {
    const { admin } = this.host;
    this.#js ??= this.newClient(admin && { user: admin.name, password: admin.password });
    return this.#js;
  }

  newClient(options?: ConstructorParameters<typeof Jangada>[1]): Jangada {
    const client = new this.build.Client(this.url, options);
    this.atRowEnd(() => client.close());
    return client;
  }

  /** Returns a random device of the used node. */
  device(): string {
    return this.pick(this.host.devices);
  }

  /** Runs `task` as many times as the size says, several at once. */
  times(task: (nth: number) => Promise<unknown>, count = this.size): Promise<void> {
    return inParallel(count, SETUP_WIDTH, async (nth) => {
      this.#signal.throwIfAborted();
      await task(nth);
    });
  }

  /** Sends an HTTP request, with an object as JSON. Resolves with the body, parsed if it is a JSON object. Rejects unless the status is 2xx. */
  async ask<Result = string>(
    method: Request[0],
    path: string,
    body?: Body,
    headers?: Request[3],
  ): Promise<Result> {
    const isJson = typeof body === "object" && !Buffer.isBuffer(body);
    const connection = this.#idle.pop() ?? new HttpConnection(this.host.address("http"));
    const answer = await (isJson
      ? connection.ask(method, path, JSON.stringify(body), { ...JSON_BODY, ...headers })
      : connection.ask(method, path, body, headers));
    this.#idle.push(connection);
    if (answer.status >= 300) throw new Error(`${method} ${path}: ${answer.status} ${answer.body}`);
    return answer.body.startsWith("{") ? JSON.parse(answer.body) : (answer.body as Result);
  }

  /** Returns an operation that gets a path and checks the response. */
  get<Result = string>(path: string, check: Check<Result>): () => Promise<boolean> {
    return async () => check(await this.ask<Result>("GET", path));
  }

  /** Publishes new readings to the feature's topic in one request, and returns them. */
  async publish(count = 1): Promise<string[]> {
    const readings = this.readings(count);
    await this.ask("POST", `${this.path}/messages`, readings.join("\n"), BATCH_BODY);
    return readings;
  }

  /** Connects an MQTT 5.0 client. Its calls reject if the server answers with a reason code for a failure. */
  mqtt(options: IClientOptions = {}): Promise<Device> {
    this.#signal.throwIfAborted();
    const { host, port, login } = this.host.address(options.protocol === "ws" ? "http" : "mqtt");
    const client = connect({
      ...{ host, port, protocol: "mqtt", protocolVersion: 5, clientId: this.id(), keepalive: 0 },
      ...{
        reconnectPeriod: 0,
        resubscribe: false,
        ...(login && { username: login.name, password: login.password }),
      },
      ...options,
    });
    (client.stream as Partial<Socket>).setNoDelay?.();
    const inbox = new Inbox();
    const forget = this.atRowEnd(() => client.end(true));
    return new Promise((resolve, reject) => {
      client.on("message", (_, payload) => inbox.push(payload.toString())).on("error", reject);
      client.once("connect", ({ sessionPresent }) => resolve({ client, inbox, isResumed: sessionPresent }));
      client.once("close", () => {
        forget();
        inbox.end();
        reject(new Error("the MQTT connection closed"));
      });
    });
  }

  /** Opens an event stream, whose inbox gets the payloads of its messages. */
  async stream(query: string): Promise<{ readonly inbox: Inbox; close(): void }> {
    const inbox = new Inbox();
    const { close } = await openSse(this.host.address("http"), `/stream?${query}`, null, {
      onEvent: ({ event, data }) => event === undefined && inbox.push(JSON.parse(data).payload),
      onClose: () => inbox.end(),
    });
    const forget = this.atRowEnd(close);
    return {
      inbox,
      close() {
        forget();
        close();
      },
    };
  }

  /** Returns an inbox for the payloads of a subscription of the JavaScript client. */
  follow(messages: AsyncIterable<{ text(): string }>): Inbox {
    const inbox = new Inbox();
    const read = async (): Promise<undefined> => {
      for await (const message of messages) inbox.push(message.text());
    };
    read().then(
      () => inbox.end(),
      (error: Error) => inbox.end(error),
    );
    return inbox;
  }

  async nats(): Promise<NatsConnection> {
    const { host, port } = this.host.address("nats");
    const client = await connectNats({ servers: `${host}:${port}`, reconnect: false, noAsyncTraces: true });
    this.atRowEnd(() => client.close());
    return client;
  }

  /** Runs `jangada` with these words as its arguments, and resolves with its output. */
  cli(words: string, input: string | Buffer = ""): Promise<string> {
    const { admin } = this.host;
    const env = {
      JANGADA_URL: this.url,
      ...(admin && { JANGADA_USER: admin.name, JANGADA_PASSWORD: admin.password }),
    };
    return this.node([this.build.program, ...words.split(" ")], input, env);
  }

  /** Returns an operation that runs `jangada`. It expects output that matches a pattern, or that has a number of lines. */
  command(words: string, expected: RegExp | number, input?: string | Buffer): () => Promise<boolean> {
    return async () => {
      const output = await this.cli(words, input);
      return typeof expected === "number"
        ? output.split("\n").length - 1 === expected
        : expected.test(output);
    };
  }

  async node(args: readonly string[], input: string | Buffer = "", env = {}): Promise<string> {
    const { output, cpuMs } = await runNode(args, { cwd: this.directory, env, input, signal: this.#signal });
    this.commandMs += cpuMs;
    return output;
  }

  /** Registers a function that closes something when the row ends. Returns a function that unregisters it. */
  atRowEnd(close: () => unknown): () => void {
    this.#closers.add(close);
    return () => this.#closers.delete(close);
  }

  /** Registers a function that removes some of the feature's state from the server after its last row. */
  atFeatureEnd(undo: () => Promise<unknown>): void {
    this.#undos.unshift(undo);
  }

  async endRow(): Promise<void> {
    for (const close of [...this.#closers].reverse()) await close();
    this.#closers.clear();
    this.#js = undefined;
    for (const connection of this.#idle.splice(0)) connection.close();
  }

  async endFeature(): Promise<void> {
    for (const undo of this.#undos.splice(0)) await undo();
    await this.endRow();
    if (this.#directory !== undefined) removeDirectory(this.#directory);
  }
}
