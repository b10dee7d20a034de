/**
 * A scenario that revokes a reader's permission while the reader's edge is up to date, lags behind, or switches to
 * another member. The reader must get no message that is published after the revocation. This holds for MQTT and SSE,
 * and also after the reader reconnects to another edge.
 */

import { type Account, Administrator, basic, post } from "../../lib/accounts.ts";
import { Cluster } from "../../lib/cluster.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { askOnce, topicPath } from "../../lib/http-client.ts";
import { openSse, type SseStream } from "../../lib/sse-stream.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import { Campaign, messageOf, pick } from "../harness/campaign.ts";
import { FORGIVEN_MS, GIVEN_UP_MS, waitForOtherMember, waitUntilReady } from "../harness/edges.ts";
import type { Conditions, ScenarioReport } from "../harness/scenario.ts";
import { ClientStore, type Level, StrictClient } from "../harness/strict-client.ts";
import { BULK_BYTES, SHORT_LOG_FLAGS, statesSentAgain } from "./edge-faults.ts";

const TROUBLES = [
  "nothing happens",
  "the edge is paused",
  "its member is killed",
  "its member is paused",
  "the edge is paused and its member killed",
  "the edge is paused until it is given up",
  "the edge is paused until the log is compacted",
] as const;
type Trouble = (typeof TROUBLES)[number];

/** The number of messages in each phase. */
const MESSAGES = 10;
const TIMEOUT_MS = 60_000;
const RETRY_MS = 100;
/** How long to wait for a message that must not be delivered. */
const QUIET_MS = 500;
const BULK_MESSAGE_BYTES = 200 * 1024;

/** One user's connections to one topic: MQTT 3.1.1 and 5.0 with persistent sessions, and an SSE stream. */
class Reader {
  /** The payloads that have arrived on each of the three connections. */
  readonly got = { 4: new Set<string>(), 5: new Set<string>(), stream: new Set<string>() };
  readonly #account: Account;
  readonly #topic: string;
  readonly #stores = { 4: new ClientStore(), 5: new ClientStore() };
  readonly #clients = new Map<Level, StrictClient>();
  #stream: SseStream | null = null;
  #lastId: string | null = null;

  constructor(account: Account, topic: string) {
    this.#account = account;
    this.#topic = topic;
  }

  get openCount(): number {
    return [...this.#clients.values()].filter(({ isOpen }) => isOpen).length + Number(this.#stream !== null);
  }

  async subscribe(edge: ClusterNode): Promise<void> {
    await this.connect(edge);
    for (const [level, client] of this.#clients) await client.subscribe([this.#topic], level === 4 ? 1 : 2);
  }

  /** Reopens the connections that are closed, the event stream last. Rejects if any is refused. */
  async connect({ mqtt, http }: ClusterNode): Promise<void> {
    const login = this.#account;
    for (const level of [4, 5] as const) {
      if (this.#clients.get(level)?.isOpen === true) continue;
      const clientId = `${login.name}-${this.#topic}-${level}`;
      const options = { clientId, level, clean: false, kept: true, login };
      const onMessage = (payload: string): void => void this.got[level].add(payload);
      const { client } = await StrictClient.open(mqtt, options, this.#stores[level], { onMessage });
      this.#clients.set(level, client);
    }
    const handlers = {
      onEvent: ({ id, data }: { readonly id?: string | undefined; readonly data: string }): void => {
        this.#lastId = id ?? this.#lastId;
        this.got.stream.add(data);
      },
      onClose: (): void => {
        this.#stream = null;
      },
    };
    const path = `${topicPath(this.#topic)}/stream`;
    this.#stream ??= await openSse(http, path, this.#lastId, handlers, { authorization: basic(login) });
  }

  /** Returns, for each connection, the number of received payloads that contain this word. */
  counts(word: string): (readonly [name: string, read: () => number])[] {
    return Object.entries(this.got).map(([kind, payloads]) => [
      `${this.#account.name} (${kind === "stream" ? kind : `MQTT level ${kind}`})`,
      () => [...payloads].filter((payload) => payload.includes(word)).length,
    ]);
  }

  close(): void {
    for (const client of this.#clients.values()) client.disconnect();
    this.#stream?.close();
  }
}

class RevocationCourse extends Campaign {
  published = 0;
  readonly #cluster: Cluster;
  readonly #root: Administrator;
  readonly #random: () => number;

  constructor(cluster: Cluster, root: Administrator, { log, random }: Conditions) {
    super(log);
    this.#cluster = cluster;
    this.#root = root;
    this.#random = random;
  }

  /** Retries a request at the running members until it succeeds, even during an election. */
  async #insist(what: string, ask: (member: ClusterNode) => Promise<unknown>): Promise<void> {
    let last: unknown;
    const succeeds = async (): Promise<boolean> => {
      const members = this.#cluster.running.filter(({ paused }) => !paused);
      try {
        await ask(pick(members, this.#random));
        return true;
      } catch (error) {
        last = error;
        return false;
      }
    };
    if (!(await waitUntil(succeeds, TIMEOUT_MS, RETRY_MS))) throw new Error(`${what}: ${messageOf(last)}`);
  }

  async #publish(topic: string, phase: string, count = MESSAGES): Promise<void> {
    for (let number = 0; number < count; number++) {
      const path = `${topicPath(topic)}/messages?qos=2`;
      await this.#insist(path, ({ http }) => post(http, path, { phase, number }, this.#root.account));
      this.published += 1;
    }
  }

  #revoke(user: string, topic: string): Promise<void> {
    const path = `/access/grants?${new URLSearchParams({ to: user, rights: "read", filter: topic })}`;
    const login = { authorization: basic(this.#root.account) };
    return this.#insist("the revocation", async ({ http }) => {
      const { status, body } = await askOnce(http, "DELETE", path, undefined, login);
      // A 404 means that an earlier attempt succeeded, and its response was lost.
      if (status !== 204 && status !== 404) throw new Error(`${status} ${body}`);
    });
  }

  /** Injects a fault at the edge, and resolves with the function that heals it. */
  async #begin(trouble: Trouble, edge: ClusterNode): Promise<() => Promise<void>> {
    const { nodes } = this.#cluster;
    const member = this.#cluster.node(edge.memberId);
    const statesBefore = statesSentAgain(nodes);
    if (trouble.startsWith("the edge is paused")) edge.pause();
    if (trouble.endsWith("killed")) await member.kill();
    if (trouble === "its member is paused") member.pause();
    return async () => {
      if (trouble.endsWith("given up")) await delay(GIVEN_UP_MS);
      if (trouble.endsWith("compacted")) {
        await this.#publish("bulk", "x".repeat(BULK_MESSAGE_BYTES), BULK_BYTES / BULK_MESSAGE_BYTES);
        await delay(FORGIVEN_MS);
      }
      if (edge.paused) edge.resume();
      if (member.paused || !member.running) await waitForOtherMember(edge, member);
      if (member.paused) member.resume();
      if (!member.running) await member.start();
      const hasState = (): boolean => statesSentAgain(nodes) > statesBefore;
      if (trouble.endsWith("compacted") && !(await waitUntil(hasState, TIMEOUT_MS, RETRY_MS)))
        throw new Error(`edge ${edge.id} did not get the state again, so the round proves nothing`);
      await waitUntilReady([...nodes, edge]);
    };
  }

  /** Waits until the reader has all messages of a phase. The reader reopens any connection that the edge has closed. */
  async #hasAll(reader: Reader, phase: string, edge: ClusterNode): Promise<void> {
    const behind = (): string[] =>
      reader.counts(phase).flatMap(([name, read]) => (read() < MESSAGES ? [`${name} has ${read()}`] : []));
    const hasAll = async (): Promise<boolean> => {
      await reader.connect(edge).catch(() => undefined);
      return behind().length === 0;
    };
    if (!(await waitUntil(hasAll, TIMEOUT_MS, RETRY_MS)))
      this.report("missing", `of ${MESSAGES} messages "${phase}": ${behind().join(", ")}`);
  }

  async try(trouble: Trouble, account: Account): Promise<void> {
    const { name } = account;
    const { edges } = this.#cluster;
    const edge = pick(edges, this.#random);
    const topic = `secrets/${name}`;
    const grant = { to: name, rights: ["read"], filter: topic };
    // Send the grant through the edge, so that the edge has applied it when the response arrives.
    await this.#insist("the grant", () => post(edge.http, "/access/grants", grant, this.#root.account));
    // A second reader (the witness) keeps its permission. It shows that the later messages did reach this edge.
    const [revoked, witness] = [new Reader(account, topic), new Reader(this.#root.account, topic)];
    for (const reader of [revoked, witness]) await this.#insist("subscribing", () => reader.subscribe(edge));
    await this.#publish(topic, "before");
    for (const reader of [revoked, witness]) await this.#hasAll(reader, "before", edge);
    const end = await this.#begin(trouble, edge);
    await this.#publish(topic, "meanwhile");
    await this.#revoke(name, topic);
    await this.#publish(topic, "after");
    await end();
    for (const phase of ["meanwhile", "after"]) await this.#hasAll(witness, phase, edge);
    if (!(await waitUntil(() => revoked.openCount === 0, TIMEOUT_MS)))
      this.report("stuck", `${trouble}: ${revoked.openCount} connections outlived their right`);
    for (const next of edges) {
      // An edge that the cluster has dropped refuses connections until it is admitted again.
      await this.#insist(`${trouble}: the stream at edge ${next.id} must be refused`, async () => {
        const refusal = await revoked.connect(next).then(() => "it was opened", messageOf);
        if (!refusal.endsWith("answered 403")) throw new Error(refusal);
      });
      await this.#publish(topic, "after, again", 1);
      await delay(QUIET_MS);
      revoked.close();
      await waitUntil(() => revoked.openCount === 0, TIMEOUT_MS);
    }
    witness.close();
    for (const [who, read] of revoked.counts("after"))
      if (read() > 0)
        this.report("forbidden", `${trouble}: ${who} got ${read()} messages after the revocation`);
  }
}

/** Runs the revocation scenario. Each round tries every kind of fault. */
export async function runRevocation(conditions: Conditions): Promise<ScenarioReport> {
  const cluster = await Cluster.start({
    size: 3,
    testbed: conditions.testbed,
    flags: SHORT_LOG_FLAGS,
    edges: 2,
  });
  try {
    const root = await Administrator.first(cluster.node(1).http);
    // Create the users before any fault, because a lost response would lose the generated password.
    const accounts: Account[] = [];
    while (accounts.length < conditions.rounds * TROUBLES.length)
      accounts.push(await root.addUser(`reader-${accounts.length}`));
    const course = new RevocationCourse(cluster, root, conditions);
    await course.run(conditions.rounds, async () => {
      for (const [at, account] of accounts.splice(0, TROUBLES.length).entries()) {
        const trouble = TROUBLES[at] ?? TROUBLES[0];
        conditions.log(`    ${trouble}`);
        await course.try(trouble, account);
      }
      return `${TROUBLES.length} revocations`;
    });
    const { rounds, published, violations } = course;
    return {
      ...{ rounds, roundsNotRun: conditions.rounds - rounds, violations },
      ...{ attempted: published, acknowledged: published, refused: 0 },
      ...{ stallsMs: [], oneNodeStallsMs: [], notes: [], figures: { revocations: rounds * TROUBLES.length } },
    };
  } finally {
    await cluster.close();
  }
}
