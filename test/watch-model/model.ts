/**
 * The model test of `watch`. A seeded program writes retained values and causes faults while real clients watch real
 * nodes. It checks these rules:
 *
 * - equal: once the connection is back and writes have stopped, the map equals what a new reader would get.
 * - complete: no map lacks a value that is always there.
 * - together: the topics of a transaction change in the same map.
 * - unchanged: a map never changes after it was yielded, and `changed` lists its differences from the previous one.
 * - where: a map has only values that meet the watch's condition.
 * - reached: once `reached` has resolved, no map has a value from before that write. It fails only for a lost write.
 * - ends: a watch fails only if it may read nothing, and then yields an empty map first.
 * - clean: closed watches leave no stream behind, and no node logs an error.
 */
import { setImmediate as microtasksDone } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import type { Jangada, PendingWatch, WatchedValues } from "../../clients/js/src/index.ts";
import { seededRandom } from "../../load/lib/support.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { Browser } from "./browser.ts";
import type { Builds } from "./builds.ts";
import { Cluster, HOSTS, READER } from "./cluster.ts";
import { Network } from "./network.ts";

const CITIES = ["lisbon", "porto"];
const FILTERS = ["+/+", "+/+", "lisbon/+", "+/1", "porto/2", "pair/+"];
const PAIR = ["pair/a", "pair/b"];
const CONSTANT = "pair/constant";
/** More than the silence after which a client reconnects, plus its longest backoff, several times over. */
const SETTLE_MS = 100_000;

const LARGE = "x".repeat(270_000);
/** Enough for a watch's first values to come as a list. */
const LISTED = "x".repeat(12_000);
/** Each value is `{"n":WRITE,"odd":0 or 1}`, with padding. */
const CONDITIONS: Record<string, (n: number) => boolean> = {
  "odd = 1": (n) => n % 2 === 1,
  "n > 4": (n) => n > 4,
};
const numberOf = (value: unknown): number => (value as { n: number }).n;

type Report = (rule: string, text: string) => void;

interface Reader {
  readonly filter: string;
  readonly where: string | undefined;
  readonly watch: PendingWatch<WatchedValues>;
  readonly stop: AbortController;
  /** For each topic, the number of the newest write that `reached` has confirmed since the last restore. */
  readonly reached: Map<string, number>;
  readonly maps: { readonly values: WatchedValues; readonly copy: Map<string, unknown> }[];
}

/** Returns the first violation of each rule that the seed's program breaks. */
export async function violationsOf(
  builds: Builds,
  seed: number,
  trace?: (line: string) => void,
): Promise<ReadonlyMap<string, string>> {
  const violations = new Map<string, string>();
  const report: Report = (rule, text) => void violations.set(rule, violations.get(rule) ?? text);
  await new Program(builds, seed, report, trace).run();
  return violations;
}

class Program {
  readonly #clock = new ManualClock();
  readonly #random: () => number;
  readonly #report: Report;
  readonly #trace: ((line: string) => void) | undefined;
  readonly #cluster: Cluster;
  readonly #network: Network;
  readonly #browser: Browser;
  readonly #clients: readonly Jangada[];
  readonly #readers = new Set<Reader>();
  /** Large values fill a connection's buffer, and need several pages. */
  readonly #padding: string;
  #writes = 0;
  #restores = 0;
  #waits = 0;

  constructor({ client, Node }: Builds, seed: number, report: Report, trace?: (line: string) => void) {
    this.#random = seededRandom(seed);
    this.#report = report;
    this.#trace = trace;
    this.#cluster = new Cluster(this.#clock, Node);
    this.#network = new Network(this.#clock, (host) => this.#cluster.nodes.get(host));
    this.#browser = new Browser(this.#clock, this.#random);
    this.#padding = this.#random() < 0.08 ? LARGE : this.#pick(["", "", LISTED]);
    const tabs = this.#pick([0, 1, 1, 2, 3]);
    const token = this.#pick([READER, READER, () => READER]);
    const nodes = HOSTS.map((host) => `https://${host}`);
    this.#clients = Array.from({ length: tabs || 1 }, () => {
      const Client = client(this.#browser.globals(this.#network.fetch, tabs > 0));
      return new Client(nodes, { token });
    });
    trace?.(`${tabs} tabs, a token ${typeof token}, ${this.#padding.length} bytes of padding`);
  }

  async run(): Promise<void> {
    const cluster = this.#cluster;
    for (const level of ["pair", "lisbon"]) cluster.toggleGrant(level);
    cluster.set(PAIR, this.#text());
    cluster.set([CONSTANT], this.#text());
    cluster.backUp();
    this.#watch();
    const steps = this.#steps();
    // Each program uses only some of the faults, because a later one often repairs what an earlier one has broken.
    const names = Object.keys(steps).filter(
      (name) => name.startsWith("write ") || name === "write" || this.#random() < 0.4,
    );
    for (let left = this.#pick([5, 12, 30]); left > 0; left -= 1) {
      const name = this.#pick(names);
      const detail = await steps[name]!();
      this.#log(`${name} ${detail ?? ""}`);
      await this.#pass(this.#pick([0, 0, 1, 3, 10, 60, 700, 2_500]));
    }
    this.#network.isOffline = false;
    this.#network.latencyMs = 1;
    for (const host of HOSTS) cluster.start(host);
    await this.#pass(SETTLE_MS);
    for (const reader of this.#readers) this.#checkEnd(reader);
    if (this.#waits > 0) this.#report("reached", `${this.#waits} calls never return`);
    for (const { stop } of this.#readers) stop.abort();
    await this.#pass(100);
    for (const [host, node] of [...cluster.nodes]) {
      if (node.streamCount > 0) this.#report("clean", `${host} still has ${node.streamCount} streams`);
      cluster.kill(host);
    }
    for (const error of cluster.errors)
      this.#report("clean", `a node logged ${JSON.stringify(error)} ${error}`);
  }

  /** Returns what a program can do. A step may return a text for the trace. */
  #steps(): Record<string, () => unknown> {
    const [cluster, network] = [this.#cluster, this.#network];
    const on =
      <Value>(values: readonly Value[], act: (value: Value) => unknown) =>
      (): Value => {
        const value = this.#pick(values);
        act(value);
        return value;
      };
    const topics = CITIES.flatMap((city) => [1, 2, 3].map((order) => `${city}/${order}`));
    return {
      write: on(topics, (topic) => cluster.set([topic], this.#text())),
      "write again": on(topics, (topic) => cluster.set([topic], this.#text())),
      "write a transaction": () => cluster.set(PAIR, this.#text()),
      "expiring value": on(topics, (topic) =>
        cluster.set([topic], this.#text(), this.#pick([2, 900, 5_000])),
      ),
      clear: on(topics, (topic) => cluster.set([topic], "")),
      delete: on(topics, (topic) => cluster.deleteTopic(topic)),
      grant: on(CITIES, (city) => cluster.toggleGrant(city)),
      deny: on(topics, (topic) => cluster.toggleDeny(topic)),
      gap: on(topics, (topic) => {
        network.breakAll(false);
        cluster.set([topic], this.#text());
        cluster.trimHistory();
      }),
      "back up or restore": on(["backUp", "restore", "restore"] as const, (method) =>
        method === "backUp" ? cluster.backUp() : this.#restore(),
      ),
      reach: on(topics, (topic) => this.#reach(topic, false)),
      "reach a lost write": on(topics, (topic) => this.#reach(topic, true)),
      "reach at a node that lags": on(topics, (topic) => {
        for (const node of cluster.nodes.values()) node.isLagging = true;
        this.#reach(topic, false);
      }),
      "watch and clear": async () => {
        const topic = "lisbon/1";
        cluster.set([topic], this.#text(LISTED.repeat(2)));
        network.latencyMs = 50;
        this.#watch("lisbon/+");
        await this.#pass(this.#pick([20, 30, 80]));
        cluster.set([topic], "");
      },
      "kill or start": on(HOSTS, (host) =>
        cluster.nodes.has(host) ? cluster.kill(host) : cluster.start(host),
      ),
      "lag or catch up": on(HOSTS, (host) => {
        const node = cluster.nodes.get(host);
        if (node?.isLagging === false) node.isLagging = true;
        else cluster.start(host, this.#random() < 0.5);
      }),
      snapshot: on(topics, (topic) => {
        for (const node of cluster.nodes.values()) node.isLagging = true;
        cluster.set([topic], this.#text());
        for (const host of HOSTS) cluster.start(host, true);
      }),
      "writes behind a large one": async () => {
        network.latencyMs = 50;
        for (const padding of [this.#random() < 0.2 ? LARGE : "", "", "", ""]) {
          cluster.set([this.#pick(topics)], this.#text(padding));
          await this.#pass(2);
        }
      },
      offline: on([true, false], (isOffline) => {
        network.isOffline = isOffline;
        if (isOffline) network.breakAll(false);
        else this.#browser.dispatch("online");
      }),
      sleep: () => {
        network.breakAll(true);
        this.#browser.dispatch("focus");
      },
      "leave and return": () => {
        for (const type of ["pagehide", "pageshow"]) this.#browser.dispatch(type);
      },
      latency: on([1, 50, 2_000], (ms) => Object.assign(network, { latencyMs: ms })),
      reauthenticate: () => this.#pick(this.#clients).reauthenticate(),
      watch: () => this.#watch(),
      "watch again": () => this.#watch(),
      close: () => {
        const reader = this.#pick([...this.#readers, undefined]);
        reader?.stop.abort();
        return reader && this.#readers.delete(reader) && reader.filter;
      },
    };
  }

  #watch(filter = this.#pick(FILTERS)): string {
    const stop = new AbortController();
    const where = this.#pick([undefined, undefined, ...Object.keys(CONDITIONS)]);
    const options = {
      where,
      latest: this.#pick([undefined, undefined, "1s"]),
      waitForAccess: this.#random() < 0.7,
    };
    const loopMs = this.#pick([0, 0, 0, 400]);
    const client = this.#pick(this.#clients);
    const watch = client.watch(filter, { ...options, signal: stop.signal });
    const reader: Reader = { filter, where, watch, stop, reached: new Map(), maps: [] };
    const read = async (): Promise<void> => {
      for await (const values of watch) {
        this.#checkMap(reader, values);
        if (loopMs > 0) await new Promise<void>((resolve) => this.#clock.after(loopMs, resolve));
      }
    };
    this.#readers.add(reader);
    read().catch((error) => {
      const isRefused =
        error.code === "not_authorized" && !options.waitForAccess && !/^(\+|pair)/.test(reader.filter);
      if (!isRefused || reader.maps.at(-1)?.values.size)
        this.#report("ends", `${reader.filter}: ${error.stack}`);
      this.#readers.delete(reader);
    });
    return `${reader.filter} ${JSON.stringify(options)} in client ${this.#clients.indexOf(client)}`;
  }

  #restore(): void {
    this.#cluster.restore();
    this.#restores += 1;
    for (const { reached } of this.#readers) reached.clear();
  }

  /** Writes a topic, and lets a reader wait for that write, which a restore may lose first. */
  #reach(topic: string, isLost: boolean): void {
    const cluster = this.#cluster;
    const reader = this.#pick([...this.#readers]);
    if (reader === undefined) return;
    cluster.set([topic], this.#text());
    const [number, id] = [this.#writes, isLost || this.#random() < 0.8 ? cluster.newestId : null];
    if (isLost) this.#restore();
    const restores = this.#restores;
    const onReached = (values: WatchedValues): void => {
      this.#log(`  ${reader.filter} has reached ${id}`);
      if (isLost) this.#report("reached", `${id} is lost, but was reached`);
      if (restores !== this.#restores) return;
      reader.reached.set(topic, Math.max(number, reader.reached.get(topic) ?? 0));
      this.#checkReached(reader, values);
    };
    const onFailure = ({ code }: { code: string }): void => {
      const isExpected = code === "no_longer_kept" ? cluster.isLost(id ?? "") : code !== "no_answer";
      if (!isExpected) this.#report("reached", `${id} fails with ${code}`);
    };
    this.#waits += 1;
    void reader.watch
      .reached(id, { timeoutMs: 10 * SETTLE_MS })
      .then(onReached, onFailure)
      .finally(() => (this.#waits -= 1));
  }

  #checkReached({ reached }: Reader, values: WatchedValues): void {
    for (const [topic, number] of reached)
      if (values.has(topic) && numberOf(values.get(topic)) < number)
        this.#report("reached", `${shown(values)} is older than write ${number} of ${topic}`);
  }

  #checkMap(reader: Reader, values: WatchedValues): void {
    const { filter, where, maps } = reader;
    this.#checkReached(reader, values);
    if (where !== undefined && ![...values.values()].map(numberOf).every(CONDITIONS[where]!))
      this.#report("where", `${shown(values)} does not meet ${where}`);
    const copy = new Map(values);
    const before = maps.at(-1)?.copy ?? new Map<string, unknown>();
    this.#log(`  ${filter} yields ${shown(copy)}`);
    maps.push({ values, copy });
    if (where === undefined && filter.endsWith("/+") && filter !== "lisbon/+" && !values.has(CONSTANT))
      this.#report("complete", shown(copy));
    if (!isDeepStrictEqual(values.get(PAIR[0]!), values.get(PAIR[1]!))) this.#report("together", shown(copy));
    const differing = [...before.keys(), ...copy.keys()].filter(
      (topic) => before.get(topic) !== copy.get(topic),
    );
    if (!differing.every((topic) => values.changed.includes(topic)))
      this.#report("unchanged", `changed is ${values.changed} instead of ${differing}`);
  }

  #checkEnd({ filter, where, maps }: Reader): void {
    const all = Array.from(
      this.#cluster.expected(filter),
      ([topic, text]) => [topic, JSON.parse(text)] as const,
    );
    const expected = new Map(
      all.filter(([, value]) => where === undefined || CONDITIONS[where]!(numberOf(value))),
    );
    const last = maps.at(-1)?.copy;
    if (!isDeepStrictEqual(last, expected))
      this.#report("equal", `${filter} has ${last && shown(last)} instead of ${shown(expected)}`);
    for (const { values, copy } of maps)
      if (!isDeepStrictEqual(new Map(values), copy))
        this.#report("unchanged", `${shown(copy)} became ${shown(values)}`);
  }

  /** Lets time pass, and lets the clients' promises settle after each timer. */
  async #pass(ms: number): Promise<void> {
    const clock = this.#clock;
    const endMs = clock.monotonicMs() + ms;
    for (let events = 0; ms > 0 || this.#random() < 0.5; events += 1) {
      if (events > 20_000) return this.#report("clean", "the clients never come to rest");
      await microtasksDone();
      const leftMs = endMs - clock.monotonicMs();
      const nextMs = clock.hasSoon ? 0 : (clock.nextTimerMs ?? Number.POSITIVE_INFINITY);
      clock.advance(Math.min(nextMs, leftMs));
      if (nextMs > leftMs) return;
    }
  }

  #text(padding = ""): string {
    this.#writes += 1;
    return JSON.stringify({ n: this.#writes, odd: this.#writes % 2, padding: this.#padding + padding });
  }

  #pick<const Value>(values: readonly Value[]): Value {
    return values[Math.floor(this.#random() * values.length)] as Value;
  }

  #log(text: string): void {
    this.#trace?.(`${this.#clock.monotonicMs().toFixed(0).padStart(7)}  ${text}`);
  }
}

function shown(values: ReadonlyMap<string, unknown>): string {
  return `{${Array.from(values, ([topic, value]) => `${topic}: ${numberOf(value)}`)
    .sort()
    .join(", ")}}`;
}
