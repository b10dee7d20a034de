/** Consumers: the rate of workers beside NATS JetStream, the cost of idle ones, and the latency of a waiting pull. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { askJson, finish, pull, viewOf } from "../../lib/consumer-api.js";
import { HttpConnection } from "../../lib/http-client.js";
import { threadMeter, wakeUps } from "../../lib/machine.js";
import type { Server } from "../../lib/server.js";
import { delay, waitUntil } from "../../lib/support.js";
import { formatNumber } from "../../lib/table.js";
import { builds, type Contestant, type Group, HOST } from "../contestants.js";
import type { FillArgs, WorkArgs } from "../loaders/jobs.js";
import type { WaitingPullArgs } from "../loaders/waiting-pull.js";
import { CPU, OURS, type Sample } from "../report.js";
import {
  contest,
  MARGIN_MS,
  type Measure,
  PAYLOAD_BYTES,
  type Part,
  runLoader,
  type Settings,
  timing,
  withLoader,
} from "../rounds.js";
import { jangadaQueue, leaderOf, startThree } from "../stores/jangada.js";
import { natsQueue } from "../stores/nats.js";
import { at, NODES, type Queue } from "../stores/store.js";

/** A backlog has this many jobs for each of `--seconds`. */
const JOBS_PER_SECOND = 30_000;
/** The slowest server that is waited for takes this long for a job. */
const JOB_MS_MAX = 5;
/** Servers still write and compact after a fill. */
const SETTLE_MS = 1_000;
let runs = 0;

function working(jobs: number, workers: number, readsAhead: boolean): Measure<Queue> {
  return async (queue, { pids }) => {
    const channel = `run-${runs++}`;
    const load = { protocol: queue.protocol, channel, jobs, payloadBytes: PAYLOAD_BYTES };
    const timeoutMs = MARGIN_MS + jobs * JOB_MS_MAX;
    const sample = await withLoader("jobs", undefined, async (loader) => {
      await loader.ask("fill", { ...load, ...(await queue.route(channel)) } satisfies FillArgs, timeoutMs);
      await delay(SETTLE_MS);
      const args: WorkArgs = { ...load, ...(await queue.addConsumer(channel)), workers, readsAhead, pids };
      return loader.ask<Sample>("work", args, timeoutMs);
    });
    return { ...sample, proof: sample.proof === "ok" ? await queue.prove(channel, jobs) : sample.proof };
  };
}

export const pulling: Part = {
  title: "Workers on three nodes",
  hasOwnTime: true,
  columns: { rate: "jobs/s", cpuEach: "processor each", ...CPU },
  note: [
    "Workers at the consumer's leader empty a backlog in batches of 100, on all cores. NATS has a stream and a durable consumer of three replicas in files, explicit acknowledgements, and every write synced.",
    "Both servers commit a delivery before they send it, and an acknowledgement before they answer it.",
    "Jangada's worker uses Node's HTTP client: it waits for its pull, then for the answer to one acknowledgement of the batch. That of NATS uses the client for Node: it waits for fetch(), calls ack() for 99 messages, and waits for ackAck() of the last.",
    "Reading ahead, Jangada's worker sends the next pull beside the acknowledgement and waits for both; that of NATS calls consume() with 200 messages and a threshold of 100, and waits only for the very last acknowledgement.",
    "Proof: each job came once, and the server counts all as acknowledged.",
  ].join(" "),
  run(settings) {
    const jobs = Math.ceil(settings.given.number("jobs", settings.seconds * JOBS_PER_SECOND));
    const backlog = `${formatNumber(jobs)} jobs`;
    return contest(settings, {
      contestants: [...jangadaQueue(withoutOld(settings)), natsQueue()],
      warmUp: working(jobs, 4, false),
      works: [
        [`${backlog}, 1 worker`, working(jobs, 1, false)],
        [`${backlog}, 1 worker, reading ahead`, working(jobs, 1, true)],
        [`${backlog}, 4 workers`, working(jobs, 4, false)],
      ],
    });
  },
};

/** The last release has no consumers, so `--old` is not measured here. */
function withoutOld(settings: Settings): Settings {
  return { ...settings, old: undefined };
}

const IDLE_SECONDS = 30;
const IDLE_CONSUMERS = 1_000;
type Kind = "none" | "pulled" | "pushed";

/** A node and the topics `idle-0` and on, each with a consumer unless `kind` is "none". */
class IdleNode {
  readonly pid: number;
  readonly #connection: HttpConnection;
  readonly #kind: Kind;
  readonly #names: readonly string[];

  constructor({ child, http }: Server, kind: Kind, count: number) {
    this.pid = child.pid;
    this.#connection = new HttpConnection(http);
    this.#kind = kind;
    this.#names = Array.from({ length: count }, (_, index) => `idle-${index}`);
  }

  async addConsumers(endpoint: string): Promise<void> {
    if (this.#kind === "none") return;
    const to = this.#kind === "pushed" ? endpoint : undefined;
    for (const name of this.#names)
      await askJson(this.#connection, "PUT", `/consumers/${name}`, { filters: [name], to });
  }

  /** Publishes to each topic. Resolves with whether every consumer has then finished `done` jobs. */
  async serve(done: number): Promise<boolean> {
    const connection = this.#connection;
    try {
      for (const name of this.#names) {
        await askJson(connection, "POST", `/topics/${name}/messages`, { done });
        if (this.#kind === "pulled") await finish(connection, name, await pull(connection, name, "wait=30"));
      }
      for (const name of this.#kind === "none" ? [] : this.#names) {
        if (!(await waitUntil(async () => (await viewOf(connection, name)).done === done, MARGIN_MS)))
          return false;
      }
      return true;
    } finally {
      connection.close();
    }
  }
}

function resting(seconds: number): Measure<IdleNode> {
  return async (node) => {
    // The timers of the last jobs end, idle connections close, and V8 shrinks its heap.
    await delay(2 * seconds * 1000);
    const [read, before] = [threadMeter(node.pid), wakeUps(node.pid)];
    await delay(seconds * 1000);
    const figures = { wakeUps: (wakeUps(node.pid) - before) / seconds, core: read().core };
    return { ...figures, proof: (await node.serve(2)) ? "ok" : "A JOB WAS NOT DONE" };
  };
}

export const idleConsumers: Part = {
  title: "Idle consumers",
  columns: { wakeUps: "wake-ups/s", core: "share of a core" },
  hasAllRatios: true,
  hasOwnTime: true,
  note: "Three single nodes at the same time, each with as many topics of one message. Every consumer has finished that job and then rested for twice the measured time; no pull waits. A wake-up is a voluntary context switch of the node's main thread. Proof: each consumer finishes another job afterwards.",
  async run({ given, keys }) {
    const count = given.number("consumers", IDLE_CONSUMERS);
    const endpoint = createServer((request, response) => request.resume().on("end", () => response.end()));
    await once(endpoint.listen(0, HOST), "listening");
    const contestantOf = (kind: Kind): Contestant<IdleNode> => ({
      key: "jangada",
      name: `${OURS}, ${kind === "none" ? "no consumer" : `${formatNumber(count)} ${kind}`}`,
      start: async (group) => new IdleNode(await group.serve({}), kind, count),
    });
    const plan = {
      contestants: (["none", "pulled", "pushed"] as const).map(contestantOf),
      async warmUp(node: IdleNode): Promise<void> {
        await node.addConsumers(`http://${HOST}:${(endpoint.address() as AddressInfo).port}/`);
        if (!(await node.serve(1))) throw new Error("a consumer did not finish its first job");
      },
      works: [["at rest", resting(given.number("duration", IDLE_SECONDS))] as const],
      together: true,
    };
    return contest({ rounds: 1, keys }, plan).finally(() => endpoint.close());
  },
};

/** `step` is the distance of the reading node from the leader. */
function waiting(settings: Settings, step: number): Measure<readonly Server[]> {
  return async (servers, group: Group) => {
    const leader = await leaderOf(servers);
    const args: WaitingPullArgs = {
      ...timing(settings, group),
      publishAt: at(servers, leader).http,
      readAt: at(servers, (leader + step) % NODES).http,
      channel: `run-${runs++}`,
    };
    return runLoader<Sample>("waiting-pull", args);
  };
}

export const waitingPull: Part = {
  title: "A waiting pull beside a stream",
  columns: { p50: "pull p50", streamP50: "stream p50", p99: "pull p99", streamP99: "stream p99" },
  note: "Three nodes, on all cores. One message at a time is published on the leader while a pull waits, and the same node serves that pull and an event stream. Times count from the start of the publish. One process reads both, so the later one includes the reading of the earlier. Proof: both get every message.",
  run: (settings) =>
    contest(settings, {
      contestants: builds(withoutOld(settings), "", startThree),
      warmUp: waiting({ ...settings, seconds: 2.5 * settings.seconds }, 1),
      works: [
        ["on the leader", waiting(settings, 0)],
        ["on a follower", waiting(settings, 1)],
      ],
    }),
};
