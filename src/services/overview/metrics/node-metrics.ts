/**
 * Produces the GET /metrics output for edges and for nodes with worker processes, using the same metric names
 * and labels as a single-process node.
 */
import type { Clock } from "../../../base/runtime/clock.ts";
import type { Metrics } from "../../../base/runtime/metrics.ts";
import { type NodeLinks, roleOf } from "../../../replica/peers/node-query.ts";
import {
  type Combine,
  combined,
  type Numbers,
  type ProcessStats,
  WorkerTally,
} from "../statistics/worker-tally.ts";

/**
 * Matches the metrics that only cluster members export. An edge has no log or store and is never the leader,
 * so it would report misleading zeros.
 */
const OF_MEMBERS = /^jangada_(?:log_append|snapshots|raft_|session_messages_lost|consumer|bridge_)/;
/**
 * Matches the counters that must not be summed across a node's worker processes. Every process sees the same
 * events, such as a Will being published, so a sum would count each event several times. The workers' other
 * counters and histograms are summed.
 */
const COUNTED_ALIKE =
  /^jangada_(?:wills|shared_messages_dropped|delayed_messages_due|wall_clock_jumps)_total/;
/**
 * Matches the gauges that are summed across a node's processes, such as the number of connections. A gauge
 * that matches neither this nor `HIGHEST` is taken from the main process alone. That suits gauges of the
 * replicated state, of which every process has the same copy.
 */
const SUMMED =
  /^(?:jangada_(?:commands_pending|writers_waiting|requests_waiting|topic_brokers|subscriptions|queued_|connections|user_)|process_(?:\w+_memory|heap)_bytes|nodejs_(?:heap|external|active))/;
/**
 * Matches the gauges that report the maximum across a node's processes. Each process has its own limit, so
 * the highest value shows how close the node is to reaching one.
 */
const HIGHEST =
  /^(?:jangada_(?:lag_messages|client_slowed|users_at_disk_quota|buffers_(?!limit)|memory_used_bytes|memory_full)|process_open_fds|nodejs_eventloop)/;
/**
 * Matches the per-user metrics. Each process exports only its top users, and the merged list is truncated
 * too.
 */
const BY_USER = /^jangada_user_/;
const USERS_MAX = 100;

const combine: Combine = (one, other, series) => (HIGHEST.test(series) ? Math.max(one, other) : one + other);

export class NodeMetrics {
  readonly #metrics: Pick<Metrics, "expose">;
  readonly #links: NodeLinks;
  readonly #tally: WorkerTally;

  constructor(metrics: Pick<Metrics, "expose">, links: NodeLinks, clock: Clock) {
    this.#metrics = metrics;
    this.#links = links;
    const read = (withGauges: boolean): Promise<ProcessStats> => this.#ofThisWorker(withGauges);
    this.#tally = new WorkerTally({ links, clock, name: "figures-metrics", read, combine });
  }

  async expose(): ReturnType<Metrics["expose"]> {
    if (roleOf(this.#links) !== "member") return this.#metrics.expose((name) => !OF_MEMBERS.test(name));
    const [own, workers] = await Promise.all([this.#metrics.expose(), this.#tally.gather()]);
    return workers === null ? own : { ...own, text: withWorkers(own.text, workers) };
  }

  /**
   * Polls the workers' counters. Call this every few seconds, because a worker that crashes loses whatever it
   * counted since the last poll.
   */
  async step(): Promise<void> {
    await this.#tally.gather(false);
  }

  async #ofThisWorker(withGauges: boolean): Promise<ProcessStats> {
    const read = async (isWanted: (name: string, isGauge: boolean) => boolean): Promise<Numbers> =>
      seriesOf((await this.#metrics.expose(isWanted)).text);
    const gauges = await read(
      (name, isGauge) => withGauges && isGauge && (SUMMED.test(name) || HIGHEST.test(name)),
    );
    // Read the counters last, so that they are fresh when the response is sent. Reading the gauges can be
    // slow, and another poll may be answered meanwhile. Counter values from before that poll would make the
    // counters seem to decrease.
    const counters = await read(
      (name, isGauge) => !isGauge && !OF_MEMBERS.test(name) && !COUNTED_ALIKE.test(name),
    );
    return { counters, gauges };
  }
}

/** Parses Prometheus text format into values keyed by series (metric name plus labels). */
function seriesOf(text: string): Numbers {
  const lines = text.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  const pairs = lines.map((line): [string, number] => {
    const at = line.lastIndexOf(" ");
    return [line.slice(0, at), Number(line.slice(at + 1))];
  });
  return Object.fromEntries(pairs.filter(([, value]) => Number.isFinite(value)));
}

/**
 * Merges the workers' values into the main process's Prometheus `text`. That text has the HELP and TYPE lines
 * of every metric, even if only the workers have series for it.
 */
function withWorkers(text: string, { counters, gauges }: ProcessStats): string {
  const more = [...Object.entries(counters), ...Object.entries(gauges)];
  const merged = text.split(/^(?=# HELP )/m).map((metric) => {
    const [head = "", name = "", type] = /^# HELP .*\n# TYPE (\S+) (\S+)\n/.exec(metric) ?? [];
    const ofMetric = new RegExp(`^${name}${type === "histogram" ? "_(?:bucket|sum|count)" : ""}(?:$|\\{)`);
    const added = more.filter(([series]) => ofMetric.test(series));
    if (added.length === 0) return metric;
    const all = Object.entries(combined([seriesOf(metric), Object.fromEntries(added)], combine));
    const shown = BY_USER.test(name) ? all.sort((one, other) => other[1] - one[1]).slice(0, USERS_MAX) : all;
    return `${head}${shown.map(([series, value]) => `${series} ${value}\n`).join("")}\n`;
  });
  return merged.join("");
}
