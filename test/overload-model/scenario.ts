/** Generates a cluster, its busy clients and its light ones from a seed. */
import { Chance } from "../sim/world/chance.ts";

export interface Flood {
  readonly user: string;
  readonly node: number;
  readonly connections: number;
  /** The size of an MQTT payload, or of an HTTP batch. */
  readonly bytes: number;
  /** The messages in an HTTP batch, or 0 for MQTT. */
  readonly lines: number;
  readonly qos: 0 | 1;
}

export interface Scenario {
  readonly nodes: number;
  /** The time for a sync and a round trip, during which the cluster can work on other entries. */
  readonly commitMs: number;
  /** The time that the cluster needs for a byte, a message and a command. It differs from the scheduler's weights. */
  readonly costMs: { readonly byte: number; readonly message: number; readonly command: number };
  readonly floods: readonly Flood[];
  readonly lights: readonly { readonly user: string; readonly node: number }[];
}

export const USERS = ["ana", "bob", "eva"] as const;

const KINDS = [
  { connections: [1, 50], bytes: 64, lines: 0 },
  { connections: [1, 30], bytes: 5_000, lines: 0 },
  { connections: [1, 60], bytes: 200_000, lines: 0 },
  { connections: [1, 20], bytes: 1_000_000, lines: 0 },
  { connections: [1, 8], bytes: 1_000_000, lines: 1_000 },
  { connections: [1, 20], bytes: 20_000, lines: 10_000 },
] as const;

export function scenarioOf(seed: number): Scenario {
  const chance = new Chance(seed).stream("overload");
  const nodes = chance.pick([1, 1, 3]);
  const place = () => ({ user: chance.pick(USERS), node: chance.whole(0, nodes - 1) });
  const slowness = chance.between(4, 12);
  const cost = (microseconds: number): number => (slowness * chance.between(0.7, 1.4) * microseconds) / 1_000;
  const flood = (): Flood => {
    const { connections, ...kind } = chance.pick(KINDS);
    return {
      ...place(),
      ...kind,
      connections: chance.whole(connections[0], connections[1]),
      qos: chance.pick([0, 1]),
    };
  };
  return {
    nodes,
    commitMs: chance.pick([1, 3, 10, 30]),
    costMs: { byte: cost(0.01), message: cost(2), command: cost(3) },
    floods: Array.from({ length: chance.whole(1, 3) }, flood),
    lights: Array.from({ length: 4 }, place),
  };
}

export function costMsOf({ costMs }: Scenario, bytes: number, messages: number): number {
  return costMs.command + costMs.message * messages + costMs.byte * bytes;
}
