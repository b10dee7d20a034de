/**
 * The interface between the soak test and its features. Each file in features/ is a workload, and exports `begin`. It
 * gets a user with the file's name, who may read and write the topics under that name.
 */

import type { Account } from "../../lib/accounts.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { BATCH_BODY, type ConsumerView, JSON_BODY } from "../../lib/consumer-api.ts";
import {
  type Answer,
  type HistoryRecord,
  HttpConnection,
  type Page,
  type Request,
  topicPath,
} from "../../lib/http-client.ts";
import type { Address } from "../../lib/server.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import { messageOf, PATIENCE_MS, pick, type Report, until, untilEqual } from "../harness/campaign.ts";
import { ResumingStream } from "../harness/follower.ts";
import { isSuccess } from "../harness/publishers.ts";
import {
  type ClientEvents,
  type ClientOptions,
  ClientStore,
  openClient,
  type StrictClient,
} from "../harness/strict-client.ts";
import { type Site, SLOTS } from "./site.ts";
import type { Throttle } from "./throttle.ts";

/** Sets a feature up before the first fault. The feature adds its load as tasks, by calling `run` and `repeat`. */
export type Begin = (stage: Stage) => Promise<Feature>;

export interface Feature {
  /** Counts of finished work. Each has to rise again after every fault. */
  work(): Readonly<Record<string, number>>;
  /** Further counts for the report. */
  figures?(): Readonly<Record<string, number>>;
  /** Makes the final checks, after the faults have healed and the feature's tasks have ended. */
  check?(): Promise<void>;
  /** Runs the feature's closing scenario, which injects its own faults. It runs alone after all checks, so it can expect exact outcomes. */
  close?(): Promise<void>;
}

export interface StageOptions {
  readonly site: Site;
  readonly random: () => number;
  readonly report: Report;
  readonly throttle: Throttle;
  /** Whether the run is long enough to check resource usage for growth. */
  readonly isLong: boolean;
}

export type { Request };

export const RETRY_MS = 200;
const COMPARED_MESSAGES = 1_000;
/** The timeout after which a client retries an idempotent request at another node. */
const GIVE_UP_MS = 3_000;
/** The statuses of transient failures. 0 is no response, and 408 means that the node was paused while the request arrived. */
const PASSING_STATUSES: readonly number[] = [0, 408, 503, 504];

export class Stage implements StageOptions {
  readonly site: Site;
  login: Account = { name: "", password: "" };
  readonly random: () => number;
  readonly report: Report;
  readonly isLong: boolean;
  readonly throttle: Throttle;
  /** Whether the load is running. */
  goesOn = false;
  /** Multiplies the workload's pauses in place of the throttle. Lowering it also shortens the pauses that have begun. */
  stretch: number | null = null;
  /** Functions that stop the feature's own processes before the directory is removed. */
  readonly cleanUps: (() => Promise<unknown>)[] = [];
  readonly #tasks: (() => Promise<void>)[] = [];
  readonly #idle = new Map<string, HttpConnection>();

  private constructor(options: StageOptions) {
    this.site = options.site;
    this.random = options.random;
    this.report = options.report;
    this.throttle = options.throttle;
    this.isLong = options.isLong;
  }

  static async create(name: string, options: StageOptions): Promise<Stage> {
    const stage = new Stage(options);
    await stage.untilAllApplied();
    stage.login = await stage.addUser(name);
    await stage.grant(name, ["read", "write"], `${name}/#`);
    return stage;
  }

  /** Adds a user with a generated password. If the response with the password is lost, it deletes the user and tries again. */
  async addUser(name: string): Promise<Account> {
    const request: Request = ["POST", "/access/users", JSON.stringify({ name }), JSON_BODY];
    const answer = await this.insist(request, () => this.anyNode().http, PATIENCE_MS);
    if (answer.status !== 409) return jsonOf(request, answer);
    await this.remove(`/access/users?name=${name}`);
    return this.addUser(name);
  }

  /** Adds a grant, and waits until every node has applied it. */
  async grant(to: string, rights: readonly ("read" | "write")[], filter: string): Promise<void> {
    await this.manage("POST", "/access/grants", { to, rights, filter });
    await this.untilAllApplied();
  }

  async untilAllApplied(): Promise<void> {
    for (const slot of SLOTS) {
      const read = (): Promise<Answer> => this.tryAt(this.nodeAt(slot).http, ["GET", "/retained?topic=none"]);
      await until("a node is up to date", async () => isSuccess(await read()));
    }
  }

  /** Adds a task, which has to end when the load does. */
  run(task: () => Promise<void>): void {
    this.#tasks.push(task);
  }

  /** Adds a task that takes one step after another, numbered from 0. */
  repeat(pauseMs: number, step: (number: number) => Promise<void> | void): void {
    this.run(async () => {
      for (let number = 0; this.goesOn; number++) {
        await step(number);
        await this.rest(pauseMs * (0.5 + this.random()));
      }
    });
  }

  /** Starts the tasks, and resolves when the load and all tasks have ended. A task that throws is a violation. */
  async load(): Promise<void> {
    this.goesOn = true;
    this.run(() => this.rest(Number.POSITIVE_INFINITY));
    await Promise.all(
      this.#tasks.map((task) => task().catch((error) => this.report("stuck", messageOf(error)))),
    );
  }

  /** Waits this long (longer while throttled), or until the load ends or `isOver` says so. */
  async rest(unthrottledMs: number, isOver = (): boolean => false): Promise<void> {
    const stretch = this.stretch ?? this.throttle.stretch;
    const [ms, sinceMs] = [unthrottledMs * stretch, performance.now()];
    const isDue = (): boolean => performance.now() - sinceMs >= unthrottledMs * (this.stretch ?? stretch);
    if (ms <= RETRY_MS) await delay(ms);
    else await waitUntil(() => !this.goesOn || isOver() || isDue(), ms, Math.min(ms, RETRY_MS * stretch));
  }

  get #giveUpMs(): number {
    return GIVE_UP_MS * this.throttle.stretch;
  }

  nodeAt(slot: number): ClusterNode {
    return this.site.cluster.nodes[slot] ?? this.site.edge;
  }

  /** Returns a random member or the edge. As with a real client, the choice may be a node that is paused or cut off. */
  readonly anyNode = (except?: ClusterNode): ClusterNode => {
    const { cluster, edge } = this.site;
    return pick(
      [...cluster.nodes, edge].filter((node) => node !== except),
      this.random,
    );
  };

  /** A node's HTTP address with the feature's login. */
  http(node: ClusterNode = this.anyNode()): Address {
    return { ...node.http, login: this.login };
  }

  /** Tries a request once. If there is no response, the status is 0 and the body is the reason. */
  async tryAt(address: Address, request: Request, timeoutMs = PATIENCE_MS): Promise<Answer> {
    const key = `${address.port} ${address.login?.name}`;
    const connection = this.#idle.get(key) ?? new HttpConnection(address);
    connection.timeoutMs = timeoutMs;
    this.#idle.delete(key);
    const answer = await connection.ask(...request).catch((error) => ({ status: 0, body: messageOf(error) }));
    this.#idle.get(key)?.close();
    this.#idle.set(key, connection);
    return answer;
  }

  /** Retries a request while it fails transiently, for at most `PATIENCE_MS`. */
  async insist(
    request: Request,
    where = (): Address => this.http(),
    timeoutMs = this.#giveUpMs,
  ): Promise<Answer> {
    for (const endMs = performance.now() + PATIENCE_MS; ; await delay(RETRY_MS * this.throttle.stretch)) {
      const answer = await this.tryAt(where(), request, timeoutMs);
      if (!isPassing(answer) || performance.now() > endMs) return answer;
    }
  }

  /** Retries a request like `insist`, but rejects if the request is refused. */
  async ask<Shape>(...asked: Parameters<Stage["insist"]>): Promise<Shape> {
    return jsonOf(asked[0], await this.insist(...asked));
  }

  /**
   * Sends an administrator's request, with a long timeout. It goes to a member, because a request that times out at an
   * edge may still take effect.
   */
  manage<Shape>(method: Request[0], path: string, json?: object): Promise<Shape> {
    return this.ask(
      [method, path, JSON.stringify(json), json && JSON_BODY],
      () => this.anyNode(this.site.edge).http,
      PATIENCE_MS,
    );
  }

  /** Deletes as the administrator. A 404 is accepted, because an attempt that lost its response may have succeeded. */
  async remove(path: string): Promise<void> {
    const answer = await this.insist(["DELETE", path], () => this.anyNode().http, PATIENCE_MS);
    if (answer.status !== 404) jsonOf(["DELETE", path], answer);
  }

  /** Publishes exactly once. The payload is the Idempotency-Key too. */
  async publish(topic: string, payload: string, query = "", where?: () => Address): Promise<void> {
    const headers = { "content-type": "text/plain", "idempotency-key": payload };
    await this.ask(["POST", `${topicPath(topic)}/messages${query}`, payload, headers], where);
  }

  /** Publishes a batch exactly once. */
  async publishAll(topic: string, payloads: readonly unknown[]): Promise<void> {
    const headers = { ...BATCH_BODY, "idempotency-key": crypto.randomUUID() };
    await this.ask(["POST", `${topicPath(topic)}/messages`, payloads.join("\n"), headers]);
  }

  /** A node's newest messages of a filter, oldest first. The node may lag. */
  async newest(filter: string, count: number, node?: ClusterNode): Promise<HistoryRecord[]> {
    const records: HistoryRecord[] = [];
    // Read page by page, because a page ends early where a repair could not restore some messages.
    for (let start: string | null = `last=${count}`; start !== null;) {
      const request: Request = ["GET", `/messages?topic=${encodeURIComponent(filter)}&${start}`];
      const page: Page = await this.ask(request, () => (node ?? this.anyNode()).http);
      records.push(...page.messages);
      start = page.next === null ? null : `after=${page.next}&limit=${count}`;
    }
    return records.slice(-count);
  }

  /** Waits until every member reports these values for a consumer. Rejects after a timeout. */
  async expectConsumer(path: string, expected: Partial<ConsumerView> & { refused?: number }): Promise<void> {
    for (const { id, http } of this.site.cluster.nodes) {
      const read = async (): Promise<object> => {
        const view = await this.ask<object>(["GET", path], () => http);
        return Object.fromEntries(Object.entries(view).filter(([field]) => field in expected));
      };
      await untilEqual(`${path} at node ${id}`, read, expected);
    }
  }

  /** Kills the leader in a closing scenario. Resolves when another member leads and the killed member has restarted. */
  async killLeader(): Promise<void> {
    const leader = await this.site.cluster.leader();
    await leader.kill();
    await this.site.cluster.leader();
    await leader.start();
  }

  /** Tries once to connect, by default with a clean MQTT 5.0 session. Resolves with `null` if that fails. */
  connect(
    node: ClusterNode,
    options: Partial<ClientOptions> & Pick<ClientOptions, "clientId">,
    events: ClientEvents = {},
    store = new ClientStore(),
  ): Promise<StrictClient | null> {
    const usual = { login: this.login, connectTimeoutMs: this.#giveUpMs };
    const onComplaint = (what: string): void =>
      this.report("protocol", `node ${node.id} to ${options.clientId}: ${what}`);
    return openClient(node.mqtt, { ...usual, ...options }, { onComplaint, ...events }, store).catch(
      () => null,
    );
  }

  /** Tries once to subscribe, and resolves with whether the subscription was granted. */
  async subscribe(client: StrictClient | null | undefined, filter: string, qos: 1 | 2): Promise<boolean> {
    const granted = await Promise.race([client?.subscribe([filter], qos), delay(this.#giveUpMs)]);
    return granted?.[0] === qos;
  }

  /**
   * Reports each message of a filter once, in log order, as it arrives. Retention is too short to read the whole
   * history at the end. Resolves with a function that checks that each member's history ends with the same messages.
   */
  async follow(
    filter: string,
    onMessage: (payload: string, topic: string, record: HistoryRecord) => void,
    where = (): Address => this.http(),
  ): Promise<() => Promise<void>> {
    const ids: string[] = [];
    const stream = new ResumingStream({
      path: `${topicPath(filter)}/stream?format=json&from=earliest`,
      addressAt: where,
      onEvent: ({ event = "message", data }) => {
        if (event !== "message") return this.report("gap", `${filter}: event ${event}: ${data}`);
        const record = JSON.parse(data) as HistoryRecord;
        ids.push(record.id);
        onMessage(record.payload ?? "", record.topic, record);
      },
      onRefused: (detail) => {
        if (!detail.endsWith("answered 408")) this.report("wrong_answer", detail);
      },
    });
    await this.open(stream);
    return async () => {
      for (const node of this.site.cluster.nodes)
        await until(`node ${node.id} has the messages of ${filter} that the stream had`, async () => {
          const stored = (await this.newest(filter, COMPARED_MESSAGES, node)).map(({ id }) => id);
          return String(stored) === String(ids.slice(-Math.max(1, stored.length)));
        });
    };
  }

  open(stream: ResumingStream): Promise<void> {
    return until("a stream opens", () =>
      stream.open().then(
        () => true,
        () => false,
      ),
    );
  }
}

/** One feature that consists of several parts. */
export function allOf(parts: readonly Feature[]): Feature {
  return {
    work: () => Object.assign({}, ...parts.map((part) => part.work())),
    figures: () => Object.assign({}, ...parts.map((part) => part.figures?.())),
    check: async () => void (await Promise.all(parts.map((part) => part.check?.()))),
    async close() {
      for (const part of parts) await part.close?.();
    },
  };
}

/** Adds a counter to a feature's counts of finished work, and returns the function that increments it. */
export function counterIn(work: Record<string, number>, name: string): () => void {
  work[name] = 0;
  return () => {
    work[name] = (work[name] ?? 0) + 1;
  };
}

/** Whether the response is a transient failure, which a fault explains. */
export function isPassing({ status }: Answer): boolean {
  return PASSING_STATUSES.includes(status);
}

/** Parses a response's JSON body. Throws if the request was refused. */
export function jsonOf<Shape>([method, path]: Request, answer: Answer): Shape {
  if (!isSuccess(answer)) throw new Error(`${method} ${path}: ${answer.status} ${answer.body}`);
  return JSON.parse(answer.body || "null") as Shape;
}
