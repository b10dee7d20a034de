/** The interfaces through which the benchmarks use a cluster, and check what it has stored. */
import type { Child } from "../../lib/children.ts";
import type { Address } from "../../lib/server.ts";
import { waitUntil } from "../../lib/support.ts";
import type { Protocol } from "../clients/publisher.ts";
import type { PublishReport } from "../loaders/publish.ts";

export const NODES = 3;
/** How long to wait for replicas, which apply a write a little later than they acknowledge it. */
const APPLIED_MS = 10_000;

export interface Store {
  readonly protocol: Protocol;
  /** Creates the topic or stream if necessary, and returns the node to publish to. */
  route(channel: string): Promise<Address>;
  /** Returns "ok" if exactly `acknowledged` messages are stored, and otherwise the failure. */
  prove(channel: string, acknowledged: number): Promise<string>;
}

/** A cluster that has a job consumer for each channel (an MQTT topic or a NATS subject). */
export interface Queue {
  readonly protocol: "http" | "nats";
  route: Store["route"];
  /** Creates a consumer for all messages of the topic or subject `channel`, under the same name. Returns the consumer's leader. */
  addConsumer(channel: string): Promise<Address>;
  /** Returns "ok" if exactly `jobs` jobs are acknowledged and none is left, and otherwise the failure. */
  prove(channel: string, jobs: number): Promise<string>;
}

/** Servers that keep a version with each value. */
export interface Buckets {
  readonly protocol: Protocol | "http";
  /** Creates the bucket if necessary, and returns its leader. */
  route: Store["route"];
  /** Returns "ok" if the keys, numbered from 0, have `writes` writes in total, and otherwise the failure. */
  prove(bucket: string, keys: number, writes: number): Promise<string>;
}

/** Servers whose clients connect to any node. */
export interface Members {
  readonly protocol: Protocol;
  /** Creates `count` topics or subjects with the prefix `name`. The first of `nodes` is their leader. */
  route(
    name: string,
    count: number,
  ): Promise<{ readonly channels: readonly string[]; readonly nodes: readonly Address[] }>;
  /** Returns "ok" if the topics or subjects store `acknowledged` messages in total, and otherwise the failure. */
  prove(name: string, count: number, acknowledged: number): Promise<string>;
}

/** A client that is connected to a follower, and publishes to one topic or stream. */
export interface FollowerClient {
  /** Returns the process of the current leader. Throws if the client's own node has become the leader. */
  leader(): Promise<Child>;
  /** Tries once to publish, and rejects unless it is acknowledged. The server deduplicates by `key`. */
  publish(key: string, payload: string, timeoutMs: number): Promise<void>;
  /** Returns the payloads of all stored messages. */
  readAll(): Promise<string[]>;
  close(): Promise<void>;
}

/** Three nodes whose leader will be killed. */
export interface Replicas {
  connect(channel: string): Promise<FollowerClient>;
}

/** The environment of a cluster, which can add network and disk latency. */
export interface Site {
  /** A program that runs a node, with its arguments. */
  readonly launcher: readonly string[];
  /** Returns the ports that a node's peers must dial to reach `ports`. */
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
  return acknowledged === published ? "ok" : `overloaded: ${published - acknowledged} unacknowledged`;
}

/** Waits until every node counts `expected`. Returns "ok", or the differences after the timeout. */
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
