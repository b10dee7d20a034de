/** Puts the overview together from the reports of all members. Without a request it only samples, once a step. */
import type { NodeStatus } from "../broker.js";
import type { MemoryUse } from "../limits/limits.js";
import { consumerProblems, consumerRows } from "./consumers.js";
import { History, type HistorySources } from "./history.js";
import { type LagSources, Lags, NO_LAG } from "./lags.js";
import { type Metered, STEP_MS } from "./meters.js";
import { highest, inTurns, Leaders } from "./pacing.js";
import {
  type DiskUse,
  diskProblems,
  floodProblems,
  memberProblems,
  memoryProblems,
  returnProblems,
  slowProblems,
  USER_LIMIT,
} from "./problems.js";
import { type ClientRow, clientKey, type NodeReport, type OverviewReport, type Problem } from "./report.js";

export interface OverviewSources extends LagSources, HistorySources {
  readonly status: () => NodeStatus;
  readonly disks: () => ReadonlyMap<string, DiskUse>;
  readonly memories: () => readonly MemoryUse[];
  /** The problems that only this node can see. */
  readonly ownProblems: (history: History) => Iterable<Problem>;
  /** A member's `nodeReport`, this node's too; `null` without an answer. */
  readonly reportAt: (node: string) => Promise<NodeReport | null>;
}

export type TopicFigure = "messagesIn" | "bytesIn" | "messages" | "bytes";

const ROWS = 10;

export class Overview {
  readonly lags: Lags;
  readonly #sources: OverviewSources;
  readonly #history: History;

  constructor(sources: OverviewSources) {
    this.#sources = sources;
    this.lags = new Lags(sources);
    this.#history = new History(sources);
  }

  /** To be called every `STEP_MS`. */
  step(): Promise<void> {
    this.#sources.meters.step();
    this.lags.step();
    return this.#history.step();
  }

  /** `mayRead` decides which topics and shares are named. */
  async report(
    sinceMs: number,
    mayRead: (name: string) => boolean,
    isAdmin: boolean,
  ): Promise<OverviewReport> {
    const { clock, disks, machine, memories, reportAt } = this.#sources;
    const status = this.#sources.status();
    const answers = await Promise.all(status.members.map(({ id }) => reportAt(id)));
    const reports = answers.filter((report) => report !== null);
    const clients = reports.flatMap((report) => report.clients);
    const slow = highest(clients, ROWS, ({ lag }) => lag);
    const waiting = [...this.lags.ofShares()].map(([name, lag]) => ({
      name: mayRead(name) ? name : "",
      ...lag,
    }));
    const shares = highest(waiting, ROWS, ({ name, lag }) => (name === "" ? 0 : lag));
    const unnamed = highest(waiting, 1, ({ name, lag }) => (name === "" ? lag : 0));
    const consumerLags = await this.lags.ofAllConsumers();
    const consumers = [...machine().consumers.all()];
    const problems = [
      ...memberProblems(status),
      ...diskProblems(disks()),
      ...memoryProblems(memories()),
      ...reports.flatMap((report) => report.problems),
      ...floodProblems(reports),
      ...slowProblems(slow, [...shares, ...unnamed]),
      ...consumerProblems(consumers, consumerLags, { nowMs: clock.nowMs(), isAdmin }),
    ];
    // Every member reports the replicated ceilings.
    const distinct = new Map(problems.map((it) => [`${it.kind} ${it.node} ${it.subject}`, it]));
    return {
      nodeId: status.nodeId,
      at: clock.nowMs(),
      problems: [...distinct.values()]
        .filter(({ kind }) => isAdmin || kind !== USER_LIMIT)
        .map((it) => ({ ...it, topics: it.topics.filter(mayRead) }))
        .sort((one, other) => Number(other.severity === "critical") - Number(one.severity === "critical")),
      now: await this.#history.now(),
      history: { stepMs: STEP_MS, points: this.#history.since(sinceMs) },
      nodes: status.members.map(({ id, role, alive }, at) => ({
        id,
        role,
        alive,
        now: answers[at]?.now ?? null,
      })),
      publishers: highest(clients, ROWS, ({ rates }) => rates.messagesIn),
      subscribers: highest(clients, ROWS, ({ rates }) => rates.messagesOut),
      slow,
      shares,
      consumers: consumerRows(consumers, consumerLags, ROWS),
      topics: await this.#busiestTopics(mayRead),
    };
  }

  async nodeReport(): Promise<NodeReport> {
    const { clients, meters, ownProblems } = this.#sources;
    const lags = await this.lags.ofConnections();
    const status = this.#sources.status();
    const now = await this.#history.now();
    const lagOf = (client: Metered) => lags.get(clientKey(client)) ?? NO_LAG;
    const busiest = (["messagesIn", "bytesIn", "messagesOut"] as const).flatMap((figure) =>
      highest(meters.clients, ROWS, ({ meter }) => meter?.[figure] ?? 0),
    );
    const slowest = highest(lags.size === 0 ? [] : clients(), ROWS, (client) => lagOf(client).lag);
    const rowOf = (client: Metered): ClientRow => {
      const { id, edge, user, address } = client.view();
      return {
        node: status.nodeId,
        id,
        edge,
        user,
        address,
        rates: meters.rates(client.meter),
        ...lagOf(client),
      };
    };
    return {
      now,
      problems: [...returnProblems(status), ...ownProblems(this.#history)],
      clients: [...new Set([...busiest, ...slowest])].map(rowOf),
      clientCount: now.clients + meters.httpPublishers.size,
    };
  }

  /** Visits every topic with a number that orders the topics as the figure does. */
  measureTopics(figure: TopicFigure, visit: (name: string, value: number) => void): Promise<void> {
    const { machine, meters, store } = this.#sources;
    const isKept = figure === "messages" || figure === "bytes";
    return inTurns(machine().allTopics(), ({ id, name }) =>
      visit(name, isKept ? store.stats(id)[figure] : (meters.topics.get(id)?.[figure] ?? 0)),
    );
  }

  async #busiestTopics(mayRead: (topic: string) => boolean): Promise<OverviewReport["topics"]> {
    const { machine, meters } = this.#sources;
    type Row = { id: number; name: string; count: number };
    const leaders = new Leaders<Row>(ROWS, (one, other) => other.count - one.count);
    await inTurns(meters.topics, ([id, { messagesIn: count }]) => {
      const name = machine().topicById(id)?.name;
      if (name !== undefined && mayRead(name)) leaders.offer({ id, name, count });
    });
    return leaders.sorted().map(({ id, name }) => ({ name, rates: meters.topicRates(id) }));
  }
}
