/** A server, or three, that stores publishes and can count them afterwards. */
import type { Address } from "../../lib/server.js";
import { waitUntil } from "../../lib/support.js";
import type { Protocol } from "../clients/publisher.js";
import type { PublishReport } from "../loaders/publish.js";

export const NODES = 3;
/** Replicas apply a little later than they acknowledge. */
const APPLIED_MS = 10_000;

export interface Store {
  readonly protocol: Protocol;
  /** Makes the channel where that is needed, and gives the node to publish to. */
  route(channel: string): Promise<Address>;
  /** "ok" when exactly that many publishes are stored, or the fault. */
  prove(channel: string, acknowledged: number): Promise<string>;
}

/** Servers that keep a consumer for each channel. */
export interface Queue {
  readonly protocol: "http" | "nats";
  route: Store["route"];
  /** Makes a consumer of the channel's name, from its first message, and gives the node that leads it. */
  addConsumer(channel: string): Promise<Address>;
  /** "ok" when the consumer counts exactly that many jobs as acknowledged and has none left, or the fault. */
  prove(channel: string, jobs: number): Promise<string>;
}

/** Servers that keep a version with each value. */
export interface Buckets {
  readonly protocol: Protocol | "http";
  /** Makes the bucket where that is needed, and gives the node that leads it. */
  route: Store["route"];
  /** "ok" when the bucket's keys, which are numbered from 0, have taken exactly that many writes together, or the fault. */
  prove(bucket: string, keys: number, writes: number): Promise<string>;
}

/** Servers whose clients connect to any node. */
export interface Members {
  readonly protocol: Protocol;
  /** Makes so many channels below the name. The node that leads them comes first. */
  route(
    name: string,
    count: number,
  ): Promise<{ readonly channels: readonly string[]; readonly nodes: readonly Address[] }>;
  /** "ok" when these channels together store exactly that many publishes, or the fault. */
  prove(name: string, count: number, acknowledged: number): Promise<string>;
}

/** What lies between the nodes, and between each node and its disk. */
export interface Site {
  /** A program that runs a node, with its arguments. */
  readonly launcher: readonly string[];
  /** Gives the ports that a node's peers dial to reach these. */
  link(ports: readonly number[]): Promise<readonly number[]>;
}

export const DIRECT: Site = { launcher: [], link: async (ports) => ports };

export function leaderFirst<Node>(nodes: readonly Node[], leader: number): readonly Node[] {
  return [...nodes.slice(leader), ...nodes.slice(0, leader)];
}

export function numbered(prefix: string, count: number): readonly string[] {
  return Array.from({ length: count }, (_, index) => prefix + index);
}

export function at<T>(list: readonly T[], index: number): T {
  const value = list[index];
  if (value === undefined) throw new Error(`there is no element ${index}`);
  return value;
}

export function judgeAnswers({ failure, published, acknowledged }: Omit<PublishReport, "figures">): string {
  if (failure !== null) return `FAILED: ${failure}`;
  return acknowledged === published ? "ok" : `${published - acknowledged} UNACKNOWLEDGED`;
}

/** Waits until every node counts `expected`; otherwise gives each difference. */
export async function judgeStored<Node>(
  nodes: readonly Node[],
  count: (node: Node) => Promise<number>,
  expected: number,
  waitMs = APPLIED_MS,
): Promise<string> {
  let wrong: string[] = [];
  const agree = async (): Promise<boolean> => {
    const counts = await Promise.all(nodes.map(count));
    wrong = counts.flatMap((one, index) =>
      one === expected ? [] : [`node ${index + 1}: ${one - expected}`],
    );
    return wrong.length === 0;
  };
  return (await waitUntil(agree, waitMs, 100)) ? "ok" : wrong.join(", ");
}
