/** Names the loads of a busy neighbour, which loads.ts runs. */

export type Load = { readonly connections: number } & (
  | { readonly kind: "mqtt"; readonly bytes: number }
  | { readonly kind: "batches"; readonly bytes: number; readonly lines: number }
  | { readonly kind: "retained" }
  | { readonly kind: "history" }
);

export const LOADS = {
  none: { kind: "mqtt", connections: 0, bytes: 64 },
  "small-1": { kind: "mqtt", connections: 1, bytes: 64 },
  "small-50": { kind: "mqtt", connections: 50, bytes: 64 },
  "large-1": { kind: "mqtt", connections: 1, bytes: 1_000_000 },
  "large-20": { kind: "mqtt", connections: 20, bytes: 1_000_000 },
  "batches-32": { kind: "batches", connections: 32, bytes: 1_000_000, lines: 1_000 },
  "lines-64": { kind: "batches", connections: 64, bytes: 20_000, lines: 10_000 },
  "lines-256": { kind: "batches", connections: 256, bytes: 20_000, lines: 10_000 },
  "retained-20": { kind: "retained", connections: 20 },
  "history-8": { kind: "history", connections: 8 },
} as const satisfies Record<string, Load>;

export type LoadName = keyof typeof LOADS;

export interface LoadReport {
  /** The messages that were acknowledged or read. Publishes at QoS 0 are not counted. */
  readonly done: number;
  /** The refused requests and the closed connections. */
  readonly failures: number;
}
