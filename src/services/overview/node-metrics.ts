/** GET /metrics of a node with workers, and of an edge. Both have the names and labels of a node without workers. */
import type { Clock } from "../../base/runtime/clock.js";
import type { Metrics } from "../../base/runtime/metrics.js";
import { type NodeLinks, roleOf } from "./inquiry.js";
import { type Combine, combined, type Figures, type Numbers, WorkerTally } from "./worker-tally.js";

/** An edge has no log and no store, and leads nothing. Its zeros would look like measurements. */
const OF_MEMBERS = /^jangada_(?:log_append|snapshots|raft_|session_messages_lost|consumer|bridge_)/;
/** Every process counts the same events in these. All other counters and all histograms are summed. */
const COUNTED_ALIKE =
  /^jangada_(?:wills|shared_messages_dropped|delayed_messages_due|wall_clock_jumps)_total/;
/** A gauge that is in neither of the next two lists is that of the node's own process, as the replicated ones must be. */
const SUMMED =
  /^(?:jangada_(?:commands_pending|requests_waiting|topic_brokers|subscriptions|queued_|connections|user_)|process_(?:\w+_memory|heap)_bytes|nodejs_(?:heap|external|active))/;
/** Each process has its own limit for these, so the worst one tells how near the trouble is. */
const HIGHEST =
  /^(?:jangada_(?:lag_messages|users_at_disk_quota|buffers_used_bytes|memory_used_bytes|memory_full)|process_open_fds|nodejs_eventloop)/;
/** Each process names its highest users, and so does the node. */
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
    const read = (withGauges: boolean): Promise<Figures> => this.#ofThisWorker(withGauges);
    this.#tally = new WorkerTally({ links, clock, name: "figures-metrics", read, combine });
  }

  async expose(): ReturnType<Metrics["expose"]> {
    if (roleOf(this.#links) !== "member") return this.#metrics.expose((name) => !OF_MEMBERS.test(name));
    const [own, workers] = await Promise.all([this.#metrics.expose(), this.#tally.gather()]);
    return workers === null ? own : { ...own, text: withWorkers(own.text, workers) };
  }

  /** To be called every few seconds: a worker that dies takes with it what it has counted since it was last asked. */
  async step(): Promise<void> {
    await this.#tally.gather(false);
  }

  async #ofThisWorker(withGauges: boolean): Promise<Figures> {
    const read = async (isWanted: (name: string, isGauge: boolean) => boolean): Promise<Numbers> =>
      seriesOf((await this.#metrics.expose(isWanted)).text);
    const gauges = await read(
      (name, isGauge) => withGauges && isGauge && (SUMMED.test(name) || HIGHEST.test(name)),
    );
    // The counters come last, because a gauge may take a while and a later answer must not have older totals.
    const counters = await read(
      (name, isGauge) => !isGauge && !OF_MEMBERS.test(name) && !COUNTED_ALIKE.test(name),
    );
    return { counters, gauges };
  }
}

/** The values in a text of Prometheus's format, by their names with labels. */
function seriesOf(text: string): Numbers {
  const lines = text.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  const pairs = lines.map((line): [string, number] => {
    const at = line.lastIndexOf(" ");
    return [line.slice(0, at), Number(line.slice(at + 1))];
  });
  return Object.fromEntries(pairs.filter(([, value]) => Number.isFinite(value)));
}

/** The node's own process has every metric, with its help and type, even if only the workers have series of it. */
function withWorkers(text: string, { counters, gauges }: Figures): string {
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
