/** Finds the positions up to which rules that exceed their budgets lose their oldest messages. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { TurnCounter } from "../../../common/turn-counter.js";
import { type Account, accountOf, isBudgeted, ordinaryRoom } from "../messages/account.js";
import { diskBytesOf } from "../messages/block.js";
import type { Segment, SegmentCatalog } from "../messages/segment-catalog.js";
import type { TopicState, TopicTable } from "../messages/topic-table.js";
import { bytesByAccount, type Usage, visitTopics } from "./segment-usage.js";

interface Planned {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly floorOf: (state: TopicState) => number;
  /** Oldest first. */
  readonly usages: ReadonlyMap<Segment, Usage>;
}

const ADDITIONS_PER_TURN = 200_000;

/** A budget may be far smaller than a segment, so the cut lies within one. It leaves the budget full, and at most a block more. */
export async function cutsOfBudgets(planned: Planned): Promise<Map<Account, number>> {
  const excesses = excessesOf(bytesByAccount(planned.usages.values()));
  const cuts = new Map<Account, number>();
  for (const [segment, { accounts }] of planned.usages) {
    const within = new Map<Account, Spread>();
    for (const [account, excess] of excesses) {
      const bytes = accounts.get(account) ?? 0;
      if (bytes <= excess) excesses.set(account, excess - bytes);
      else within.set(account, new Spread(excess / bytes));
    }
    if (within.size > 0) await gather(planned, segment, within);
    for (const [account, spread] of within) {
      excesses.delete(account);
      cuts.set(account, await spread.cut(segment));
    }
  }
  return cuts;
}

/** Within a budget, as within the node's limit, the topics with a retention of their own lose last. */
function excessesOf(used: ReadonlyMap<Account, number>): Map<Account, number> {
  const excesses = new Map<Account, number>();
  for (const [account, usedBytes] of used) {
    if (!isBudgeted(account) || account.rule.whenFull === "refuse") continue;
    const { rule, isProtected } = account;
    const protectedBytes = used.get(accountOf({ rule, isProtected: true })) ?? 0;
    const roomBytes = isProtected ? rule.bytes : ordinaryRoom(rule.bytes, protectedBytes);
    if (usedBytes > roomBytes) excesses.set(account, usedBytes - roomBytes);
  }
  return excesses;
}

function gather(
  { catalog, table, floorOf }: Planned,
  segment: Segment,
  spreads: ReadonlyMap<Account, Spread>,
): Promise<void> {
  const wants = (id: number): boolean => {
    const state = table.get(id);
    return state !== undefined && spreads.has(state.account);
  };
  return catalog.use(segment, ({ index }) =>
    visitTopics(index, wants, (id, blocks) => {
      const state = table.get(id);
      if (state === undefined) return;
      const floor = floorOf(state);
      for (const block of blocks) {
        // Only a packed block is cut inside.
        const first = index.isPacked ? Math.max(block.firstPosition, floor + 1) : block.lastPosition;
        if (block.lastPosition > floor)
          spreads.get(state.account)?.add(first, block.lastPosition, diskBytesOf(block, floor));
      }
    }),
  );
}

/** How an account's bytes lie over the positions of a segment. It keeps columns, because a fleet has a block for each message. */
class Spread {
  readonly #share: number;
  readonly #firsts: number[] = [];
  readonly #lasts: number[] = [];
  readonly #bytes: number[] = [];

  /** `share` is the part of the bytes that has to go. */
  constructor(share: number) {
    this.#share = share;
  }

  add(firstPosition: number, lastPosition: number, bytes: number): void {
    this.#firsts.push(firstPosition);
    this.#lasts.push(lastPosition);
    this.#bytes.push(bytes);
  }

  /** The highest position that frees no more than the share. */
  async cut({ basePosition, lastPosition }: Segment): Promise<number> {
    const turns = new TurnCounter(ADDITIONS_PER_TURN);
    const wanted = this.#share * this.#bytesThrough(lastPosition);
    let [low, high] = [basePosition, lastPosition];
    while (low < high) {
      const middle = low + Math.ceil((high - low) / 2);
      if (this.#bytesThrough(middle) <= wanted) low = middle;
      else high = middle - 1;
      if (turns.isDue(this.#bytes.length)) await nextTurn();
    }
    return low;
  }

  #bytesThrough(position: number): number {
    let sum = 0;
    for (let at = 0; at < this.#bytes.length; at += 1) {
      const before = (this.#firsts[at] ?? 0) - 1;
      if (position > before)
        sum += (this.#bytes[at] ?? 0) * Math.min(1, (position - before) / ((this.#lasts[at] ?? 0) - before));
    }
    return sum;
  }
}
