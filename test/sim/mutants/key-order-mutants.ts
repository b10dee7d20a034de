/** Deliberate bugs in ordered shared subscriptions, each of which the simulator must detect. */
import { type Conditions, edit, type Mutant, SHARE_MEMBERS, withEdges } from "./mutant.ts";

const SHARES = "src/state-machine/shared-subscriptions";
const WORKERS = { members: 4, ordersShare: true } as const;

/** In these runs, most clients are workers of one ordered shared subscription. */
export const ORDERED_WORKERS: Conditions = { profile: { ...SHARE_MEMBERS.profile, ...WORKERS } };
export const ORDERED_WORKERS_AT_EDGES: Conditions = withEdges({ ...WORKERS, subscribers: 0, thinkMs: 30 });

export const KEY_ORDER: readonly Mutant[] = [
  {
    name: "ordered shares: a key moves too early",
    rule: "a key moves only when its worker has acknowledged its messages or has left",
    nodes: 3,
    conditions: ORDERED_WORKERS,
    edits: edit(`${SHARES}/key-order.ts`, "return holder === null ||", "return true ||"),
    shows: /key order: .* has not acknowledged/,
  },
  {
    name: "ordered shares: a returned message goes behind the waiting ones",
    rule: "what a worker left unacknowledged is delivered first",
    nodes: 1,
    conditions: ORDERED_WORKERS,
    edits: edit(
      `${SHARES}/key-order.ts`,
      "lane.last !== null && lane.last.item.position < item.position",
      "lane.last !== null",
    ),
    shows: /key order: .* left unacknowledged/,
  },
  {
    name: "ordered shares: a message is returned although a later one of its key stays",
    rule: "a key's messages arrive in order, whatever their QoS",
    nodes: 1,
    conditions: ORDERED_WORKERS,
    edits: edit(
      `${SHARES}/shared-member.ts`,
      "isTaken(item) && !stayingKeys.has(item.keyHash)",
      "isTaken(item)",
    ),
    shows: /key order/,
  },
];
