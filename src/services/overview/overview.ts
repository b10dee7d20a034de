/**
 * Builds the response of GET /overview by querying every process in the cluster. The work is done on request.
 * In the background, only message rates and latencies are sampled periodically.
 */

import { systemScheduler } from "../../../common/scheduler.ts";
import { highest, RANKED_PER_CHECK, TopN } from "../../../common/top-n.ts";
import type { MemoryUse } from "../../base/limits/limits.ts";
import { version } from "../../base/runtime/package.ts";
import { isImportedTopic } from "../../base/topic-names/imported-topic.ts";
import type { NodeStatus } from "../../replica/broker.ts";
import { NEWEST_CLUSTER_VERSION } from "../../state-machine/cluster-version.ts";
import { isEdge, nodeOfProcess, nodeOfWorker } from "../../state-machine/effects.ts";
import {
  addedRates,
  type ClientRow,
  clientKey,
  type NodeReport,
  type OverviewProblem,
  type OverviewReport,
  type OverviewSection,
} from "./base/report.ts";
import { clusterVersionProblems } from "./health/cluster-version.ts";
import { consumerProblems, consumerRows } from "./health/consumers.ts";
import { catchUpProblems, type Diagnosis, diagnose } from "./health/diagnosis.ts";
import { GroupEndings } from "./health/group-endings.ts";
import { groupProblems, isOnlyWorker } from "./health/groups.ts";
import { issuerProblems } from "./health/issuers.ts";
import { missingFieldProblems } from "./health/missing-fields.ts";
import {
  type DiskUse,
  diskProblems,
  floodProblems,
  memoryProblems,
  SLOW,
  silenceProblems,
  slowProblems,
  USER_LIMIT,
} from "./health/problems.ts";
import { refusedLetterProblems, schemaProblems } from "./health/schemas.ts";
import { StalledConsumers } from "./health/stalled-consumers.ts";
import { StoppedDelays } from "./health/stopped-delays.ts";
import { MemberUrls } from "./members/member-urls.ts";
import type { ViewsByMember } from "./members/member-views.ts";
import { SkippedMessages } from "./skipped.ts";
import { History, type HistorySources } from "./statistics/history.ts";
import { type LagSources, Lags, type LagTable, NO_LAG } from "./statistics/lags.ts";
import { type Metered, STEP_MS } from "./statistics/meters.ts";
import { searchTopics, type TopicSearch } from "./statistics/topic-ranks.ts";
import { UnreadCounter } from "./statistics/unread.ts";

export interface OverviewSources extends LagSources, HistorySources {
  readonly status: () => NodeStatus;
  /** Returns the URL on which this process listens for HTTP, or `undefined` until it does. */
  readonly url?: () => string | undefined;
  /** Asks all members for their views. Edges and workers lack it, and forward such requests to a member. */
  readonly memberViews?: () => Promise<ViewsByMember>;
  readonly disks: () => ReadonlyMap<string, DiskUse>;
  readonly memories: () => readonly MemoryUse[];
  /**
   * Returns what this member's services add to GET /overview, such as warnings and retention statistics.
   * `mayRead` tells whether the viewer may see a topic or filter.
   */
  readonly sections?: (mayRead: (name: string) => boolean) => readonly OverviewSection[];
  /** Records the time of a good backup. Edges and workers lack it, and forward the request to a member. */
  readonly confirmBackup?: () => Promise<void>;
  /** Returns the health warnings for GET /overview that only this node can detect. */
  readonly ownProblems: (history: History) => Iterable<OverviewProblem> | Promise<Iterable<OverviewProblem>>;
  /** Returns a problem for each client id that several devices use. */
  readonly sharedIdProblems?: () => Promise<readonly OverviewProblem[]>;
  /**
   * Fetches the `nodeReport` of any member, edge or worker, including this process. Resolves with `null` if
   * it does not respond.
   */
  readonly reportAt: (node: string, purpose: Purpose) => Promise<NodeReport | null>;
}

/** A scrape needs only the problems, and accepts older lags so that it stays cheap. */
type Purpose = "overview" | "scrape";

const ROWS = 10;

export class Overview {
  readonly lags: Lags;
  readonly skipped: SkippedMessages;
  readonly stalled: StalledConsumers;
  readonly #sources: OverviewSources;
  readonly #history: History;
  readonly #stoppedDelays: StoppedDelays;
  readonly #groupEndings: GroupEndings;
  readonly #urls = new MemberUrls();

  constructor(sources: OverviewSources) {
    this.#sources = sources;
    this.lags = new Lags(sources);
    this.skipped = new SkippedMessages(sources);
    this.stalled = new StalledConsumers(sources);
    this.#history = new History(sources);
    this.#stoppedDelays = new StoppedDelays(sources.clock);
    this.#groupEndings = new GroupEndings(sources.machine);
  }

  /**
   * Takes the next sample of message rates and latencies, and evicts old cached data about subscriber lag.
   * Must be called every `STEP_MS`.
   */
  step(): Promise<void> {
    this.#sources.meters.step();
    this.lags.step();
    this.stalled.step();
    this.#groupEndings.step();
    return this.#history.step();
  }

  /**
   * Builds the cluster overview. `mayRead` decides which topics, shared subscriptions and rules the viewer
   * may see.
   */
  async report(
    sinceMs: number,
    mayRead: (name: string) => boolean,
    isAdmin: boolean,
  ): Promise<OverviewReport> {
    const { clock, machine } = this.#sources;
    const [survey, now] = await Promise.all([
      this.#survey("overview", mayRead, isAdmin),
      this.#history.now(),
    ]);
    const { status, edges, byNode, clients, slow, shares, consumers, consumerLags, sections } = survey;
    const responseOf = (id: string) => ({ build: byNode.get(id)?.build, now: byNode.get(id)?.now ?? null });
    return {
      nodeId: status.nodeId,
      at: clock.nowMs(),
      behaviour: machine().clusterVersion,
      problems: survey.problems,
      tolerance: survey.tolerance,
      lastBackupAt: sections.find((section) => section.lastBackupAt)?.lastBackupAt ?? null,
      now,
      history: { stepMs: STEP_MS, points: this.#history.since(sinceMs) },
      nodes: status.members.map(({ id, role, alive, peer }) => ({
        id,
        role,
        alive,
        url: this.#urls.of(id, peer, byNode.get(id)?.url),
        ...responseOf(id),
      })),
      edges: edges.map((id) => ({ id, ...responseOf(id) })),
      publishers: highest(clients, ROWS, ({ rates }) => rates.messagesIn),
      subscribers: highest(clients, ROWS, ({ rates }) => rates.messagesOut),
      slow,
      slowed: highest(clients, ROWS, ({ slowedRatio = 0 }) => slowedRatio),
      shares,
      consumers: consumerRows(consumers, consumerLags, ROWS),
      retention: sections.flatMap((section) => section.retention ?? []),
      topics: await this.#busiestTopics(mayRead),
    };
  }

  /** Returns the problems that the overview lists for an administrator, without building the rest of it. */
  async problems(): Promise<readonly OverviewProblem[]> {
    return (await this.#survey("scrape", () => true, true)).problems;
  }

  /** Returns the problems that this process detects by itself, without asking any other. */
  async ownProblems(): Promise<readonly OverviewProblem[]> {
    return [...(await this.#sources.ownProblems(this.#history))];
  }

  /** Returns the state of the members and of their quorum. It needs no leader. */
  async diagnosis(): Promise<Diagnosis> {
    const views = await this.#sources.memberViews?.();
    return diagnose(this.#sources.status(), views);
  }

  /** Queries every process, and returns the cluster's problems with the facts from which they follow. */
  async #survey(purpose: Purpose, mayRead: (name: string) => boolean, isAdmin: boolean) {
    const { clock, disks, machine, memories, reportAt } = this.#sources;
    const status = this.#sources.status();
    const fed = [...machine().nodes.up()].map(({ node }) => node).filter(isEdge);
    const edges = fed.filter((name) => nodeOfWorker(name) === null);
    const ask = async (process: string) => [process, await reportAt(process, purpose)] as const;
    const [given, consumerLags, diagnosis, sharedIds = []] = await Promise.all([
      Promise.all([...status.members.map(({ id }) => id), ...fed].map(ask)),
      purpose === "scrape" ? this.lags.ofConsumersForScrapes() : this.lags.ofAllConsumers(),
      this.diagnosis(),
      this.#sources.sharedIdProblems?.(),
    ]);
    const byNode = reportsByNode(new Map(given));
    const reports = [...byNode.values()];
    const clients = reports.flatMap((report) => report.clients);
    const slow = highest(clients, ROWS, ({ lag }) => lag);
    const groupLags = this.lags.ofSharedSubscriptions();
    const waiting = [...groupLags].flatMap(([name, lag]) => (mayRead(name) ? { name, ...lag } : []));
    const shares = highest(waiting, ROWS, ({ lag }) => lag);
    this.#groupEndings.step();
    const consumers = [...machine().consumers.all()];
    const sections = this.#sources.sections?.(mayRead) ?? [];
    const nowMs = machine().calendar.logTimeOf(clock.nowMs());
    const problems = [
      ...diagnosis.problems,
      ...silenceProblems(given.flatMap(([name, report]) => (report === null ? [name] : []))),
      ...diskProblems(disks()),
      ...memoryProblems(memories()),
      ...reports.flatMap((report) => report.problems),
      ...sections.flatMap((section) => section.problems),
      ...clusterVersionProblems(machine().clusterVersion, byNode),
      ...floodProblems(reports),
      ...sharedIds,
      ...slowProblems(
        slow.filter(({ edge, id }) => edge !== "mqtt" || !isOnlyWorker(machine().sessions.byClientId(id))),
      ),
      ...groupProblems([...machine().shares.byNumber.values()], groupLags, {
        nowMs,
        endings: this.#groupEndings,
        mayName: mayRead,
      }),
      ...(await this.#stoppedDelays.problems(machine())),
      ...consumerProblems(consumers, consumerLags, { nowMs, isAdmin, stalled: this.stalled }),
      ...schemaProblems(machine().schemas.all(), nowMs, mayRead),
      ...refusedLetterProblems(machine()),
      ...(isAdmin ? issuerProblems(machine().access) : []),
      ...(isAdmin ? missingFieldProblems(machine().alarms.all(), nowMs) : []),
    ];
    const visible = distinct(problems)
      .filter(({ kind }) => isAdmin || kind !== USER_LIMIT)
      .map((it) => ({ ...it, topics: it.topics.filter(mayRead) }))
      .sort((one, other) => Number(other.severity === "critical") - Number(one.severity === "critical"));
    return {
      problems: visible,
      tolerance: diagnosis.tolerance,
      status,
      edges,
      byNode,
      clients,
      slow,
      shares,
      consumers,
      consumerLags,
      sections,
    };
  }

  /**
   * Builds this process's contribution to GET /overview. The current rates (`now`) and the connections in
   * `clientCount` include the node's worker processes. Everything else describes this process alone.
   */
  async nodeReport(purpose: Purpose = "overview"): Promise<NodeReport> {
    const { clients, meters } = this.#sources;
    const [lags, now, own] = await Promise.all([
      purpose === "scrape" ? this.lags.ofConnectionsForScrapes().then(farBehind) : this.lags.ofConnections(),
      this.#history.now(),
      this.ownProblems(),
    ]);
    const status = this.#sources.status();
    const lagOf = (client: Metered) => lags.get(clientKey(client)) ?? NO_LAG;
    const busiest = (["messagesIn", "bytesIn", "messagesOut"] as const).flatMap((figure) =>
      highest(meters.clients, ROWS, ({ meter }) => meter?.[figure] ?? 0),
    );
    const slowest = highest(lags.size === 0 ? [] : clients(), ROWS, (client) => lagOf(client).lag);
    const rowOf = (client: Metered): ClientRow => {
      const { id, edge, user, address } = client.view();
      return {
        node: nodeOfProcess(status.nodeId),
        id,
        edge,
        user,
        address,
        rates: meters.rates(client.meter),
        ...lagOf(client),
        slowedRatio: meters.slowedRatio(client),
      };
    };
    return {
      build: { version: version(), behaviour: NEWEST_CLUSTER_VERSION },
      url: this.#sources.url?.(),
      now,
      problems: [...catchUpProblems(status), ...own],
      clients: [...new Set([...busiest, ...slowest, ...meters.slowed(ROWS)])].map(rowOf),
      clientCount: now.clients + meters.httpPublishers.size,
    };
  }

  /** Counts the stored messages that match `filter` after the position `after`. Many topics make it an estimate. */
  async messagesAfter(filter: string, after: number): Promise<number> {
    let count = 0;
    await new UnreadCounter(this.#sources).count([{ cursors: new Map([[filter, after]]) }], (_, unread) => {
      count = unread.messages;
    });
    return count;
  }

  /** Makes the current time the overview's `lastBackupAt`. */
  async confirmBackup(): Promise<void> {
    await this.#sources.confirmBackup?.();
  }

  /** Visits the topics that rank highest on a statistic. See `searchTopics`. */
  measureTopics(search: TopicSearch): Promise<void> {
    return searchTopics(this.#sources, search);
  }

  async #busiestTopics(mayRead: (topic: string) => boolean): Promise<OverviewReport["topics"]> {
    const { machine, meters } = this.#sources;
    type Row = { id: number; count: number };
    const top = new TopN<Row>(ROWS, (one, other) => other.count - one.count);
    const nameOf = (id: number): string | undefined => machine().topics.byId(id)?.name;
    const isShown = ({ id }: Row): boolean => {
      const name = nameOf(id);
      return name !== undefined && !isImportedTopic(name) && mayRead(name);
    };
    await systemScheduler.each(
      meters.topics,
      ([id, { messagesIn: count }]) => top.offer({ id, count }, isShown),
      RANKED_PER_CHECK,
    );
    return top.sorted().flatMap(({ id }) => {
      const name = nameOf(id);
      return name === undefined ? [] : { name, rates: meters.topicRates(id) };
    });
  }
}

/** Keeps the lags that may be a problem. Usually none is left, which saves a pass over all clients. */
function farBehind(lags: LagTable): LagTable {
  return new Map([...lags].filter(([, { lag }]) => lag >= SLOW.messages));
}

/**
 * Removes duplicate health warnings, keeping the most severe of each. Duplicates arise because every member
 * checks the limits of the replicated state, and several worker processes may report the same thing.
 */
function distinct(problems: readonly OverviewProblem[]): OverviewProblem[] {
  const mildFirst = problems.toSorted(
    (one, other) => Number(one.severity === "critical") - Number(other.severity === "critical"),
  );
  return [...new Map(mildFirst.map((it) => [`${it.kind} ${it.node} ${it.subject}`, it])).values()];
}

/**
 * Combines the overview data of each process into one entry per node, by adding the clients and warnings of a
 * node's worker processes to those of its main process.
 */
function reportsByNode(given: ReadonlyMap<string, NodeReport | null>): ReadonlyMap<string, NodeReport> {
  const byNode = new Map<string, NodeReport>();
  for (const [process, report] of given)
    if (report !== null && nodeOfWorker(process) === null) byNode.set(process, report);
  for (const [process, report] of given) {
    const node = nodeOfWorker(process) ?? "";
    const whole = byNode.get(node);
    if (report === null || whole === undefined) continue;
    const clients = new Map(whole.clients.map((row) => [clientKey(row), row]));
    for (const row of report.clients) {
      // Sum the rates of duplicate clients, since an HTTP publisher may reach several workers.
      const other = clients.get(clientKey(row));
      clients.set(clientKey(row), other ? { ...row, rates: addedRates(row.rates, other.rates) } : row);
    }
    byNode.set(node, {
      ...whole,
      problems: [...whole.problems, ...report.problems],
      clients: [...clients.values()],
      clientCount: whole.clientCount + report.clientCount - report.now.clients,
    });
  }
  return byNode;
}
