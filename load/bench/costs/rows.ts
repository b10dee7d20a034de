/** Measures the rows of one feature: it sets them up on each server, samples them, and cleans up. */
import { at } from "../stores/store.ts";
import { type Build, Context } from "./context.ts";
import type { Feature, Interface, Setup } from "./feature.ts";
import { type Cost, type Side, sample } from "./sampling.ts";
import { type HostName, type Hosts, PEERS } from "./servers.ts";
import { growsTooFast, type Line } from "./table.ts";

export interface Run extends Build {
  readonly seed: number;
  readonly hosts: Hosts;
  /** The time for which a row is measured on each server. */
  readonly ms: number;
  /** Limits a piece of work to its own time and to that of the whole run. */
  within<Result>(work: Promise<Result>): Promise<Result>;
}

interface Peer {
  readonly name: string;
  readonly setup: Setup;
  /** The peer's server. Without one, the peer runs in or from the benchmark's process. */
  readonly host?: HostName;
  readonly isMissing: boolean;
}

/** A row with a target is measured this many times as long as the others. */
const TARGET_FACTOR = 5;
/** A row that grows too fast is measured again, this many times as long, because background work may have hit it. The lower times count. */
const REPEAT_FACTOR = 2;

const EMPTY_NODE: Peer = {
  name: "empty Node",
  setup: (context) => async () => (await context.node(["-e", ""])) === "",
  isMissing: false,
};

function peerOf({ mosquitto, nats, argon2 }: Feature, way: Interface, setup: Setup): Peer | undefined {
  const isMissing = (host: keyof typeof PEERS): boolean => PEERS[host].missing !== undefined;
  if (way === "cli") return EMPTY_NODE;
  if (mosquitto && (way === "mqtt" || way === "serve"))
    return { name: "mosquitto", setup, host: "mosquitto", isMissing: isMissing("mosquitto") };
  if (nats) return { name: "NATS", setup: nats, host: "nats", isMissing: isMissing("nats") };
  return argon2 && { name: "Node's Argon2", setup: argon2, isMissing: false };
}

async function sideOf(context: Context, setup: Setup, pids = () => context.host.pids): Promise<Side> {
  const task = await setup(context);
  return { context, task: typeof task === "function" ? { run: task } : task, pids };
}

function linesOf(
  feature: Feature,
  way: Interface,
  costs: readonly Cost[],
  peer?: Peer,
  peerCost?: Cost,
): Line[] {
  const { work, size, grows, isLocal, targets } = feature;
  const name = `${feature.name}/${way}`;
  const lineOf = (of: keyof Cost): Line => ({ name, work, size, grows, ms: costs.map((cost) => cost[of]) });
  const compared = (of: keyof Cost): Line => ({
    ...lineOf(of),
    peer: peer && { name: peer.name, ms: peerCost?.[of] },
    target: targets?.[way],
  });
  if (way !== "cli") return [compared("server")];
  const command = { ...compared("command"), name: `${name} command` };
  return isLocal ? [command] : [lineOf("server"), { ...command, work: "" }];
}

const lowerOf = (first: readonly Cost[], second: readonly Cost[]): Cost[] =>
  first.map(({ server, command }, side) => ({
    server: Math.min(server, at(second, side).server),
    command: Math.min(command, at(second, side).command),
  }));

export function failedLine(name: string, work: string, error: unknown): Line {
  const text = error instanceof Error ? error.message : String(error);
  return { name, work, ms: [], failure: text.split("\n")[0]?.slice(0, 300) };
}

/** The rows of one feature, and the contexts that they share. */
class FeatureRun {
  readonly #feature: Feature;
  readonly #run: Run;
  readonly #contexts = new Map<HostName, Context>();
  readonly #aborter = new AbortController();
  readonly #nodes: Context[] = [];

  constructor(feature: Feature, run: Run) {
    this.#feature = feature;
    this.#run = run;
  }

  async #contextOn(host: HostName): Promise<Context> {
    const { name, size } = this.#feature;
    const run = { ...this.#run, signal: this.#aborter.signal };
    const context =
      this.#contexts.get(host) ?? new Context(await run.hosts.get(host), name, size?.[0] ?? 1, run);
    this.#contexts.set(host, context);
    return context;
  }

  async prepare(): Promise<void> {
    const { name, size, prepare } = this.#feature;
    const names: HostName[] = size === undefined ? ["empty"] : ["usual", "tenfold"];
    this.#nodes.push(...(await Promise.all(names.map((host) => this.#contextOn(host)))));
    for (const context of this.#nodes) {
      context.atFeatureEnd(() => context.ask("DELETE", `/topics?prefix=${name}/`));
      await prepare?.(context);
    }
  }

  async measure(way: Interface, setup: Setup): Promise<Line[]> {
    const feature = this.#feature;
    const peer = peerOf(feature, way, setup);
    const sides: Side[] = [];
    for (const context of this.#nodes) sides.push(await sideOf(context, setup));
    if (peer?.isMissing === false) {
      const context = await this.#contextOn(peer.host ?? (feature.size ? "tenfold" : "empty"));
      sides.push(await sideOf(context, peer.setup, peer.host ? undefined : () => [process.pid]));
    }
    const measure = async (ms: number): Promise<Cost[]> => {
      await Promise.all(this.#nodes.map(({ host }) => host.settle(20, 1_000)));
      return sample(sides, ms);
    };
    const nodes = this.#nodes.length;
    const judge = (costs: Cost[]): Line[] => linesOf(feature, way, costs.slice(0, nodes), peer, costs[nodes]);
    const ms = this.#run.ms * (feature.targets?.[way] === undefined ? 1 : TARGET_FACTOR);
    let costs = await measure(ms);
    if (judge(costs).some(growsTooFast)) costs = lowerOf(costs, await measure(REPEAT_FACTOR * ms));
    for (const context of this.#contexts.values()) await context.endRow();
    return judge(costs);
  }

  /** Removes the feature's state. After a failure, this also stops what is left of its row. */
  async end(): Promise<void> {
    try {
      for (const context of this.#contexts.values()) await context.endFeature();
    } finally {
      this.#aborter.abort();
    }
  }
}

/** Yields the lines of a feature's rows. A failure ends the feature, because it may have left the servers in any state. */
export async function* measureFeature(
  feature: Feature,
  ways: readonly Interface[],
  run: Run,
): AsyncGenerator<Line> {
  const rows = new FeatureRun(feature, run);
  let name = feature.name;
  try {
    await run.within(rows.prepare());
    for (const way of ways) {
      name = `${feature.name}/${way}`;
      const setup = feature[way];
      if (setup !== undefined) yield* await run.within(rows.measure(way, setup));
    }
  } catch (error) {
    yield failedLine(name, feature.work, error);
  }
  const failure = await run
    .within(rows.end())
    .catch((error: unknown) => failedLine(feature.name, "clean up", error));
  if (failure !== undefined) yield failure;
}
