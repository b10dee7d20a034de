/** Finds the positions up to which rules that exceed their budgets lose their oldest messages. */
import type { Scheduler } from "../../../common/scheduler.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import { type Account, accountOf, isBudgeted, ordinaryRoom } from "../messages/account.js";
import { type BlockEntry, diskBytesOf } from "../messages/block.js";
import { messagesAbove } from "../messages/block-reader.js";
import type { Segment, SegmentCatalog } from "../messages/segment-catalog.js";
import type { TopicTable } from "../messages/topic-table.js";
import { bytesByAccount, diskBytesOfPart, type Usage, visitTopics } from "./segment-usage.js";
import type { TrimPlan } from "./trim-plan.js";

interface Planned {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly plan: Pick<TrimPlan, "floorOf" | "firstOf">;
  /** Oldest first. */
  readonly usages: ReadonlyMap<Segment, Usage>;
}

/** A search first looks a little further than it would have to under even traffic. */
const SPARE_FACTOR = 1.25;
const SHARE_MIN = 1 / 1024;
const WIDEN_FACTOR = 4;

/** A budget may be far smaller than a segment, so the cut lies within one. It leaves the budget full, and less than a message more. */
export async function cutsOfBudgets(planned: Planned): Promise<Map<Account, number>> {
  const excesses = excessesOf(bytesByAccount(planned.usages.values()));
  const cuts = new Map<Account, number>();
  for (const [segment, { accounts }] of planned.usages) {
    const within = new Map<Account, Search>();
    for (const [account, excess] of excesses) {
      const bytes = accounts.get(account) ?? 0;
      if (bytes <= excess) excesses.set(account, excess - bytes);
      else within.set(account, new Search(planned.catalog.scheduler, segment, excess, bytes));
    }
    if (within.size === 0) continue;
    for (const [account, cut] of await cutsWithin(planned, segment, within)) {
      excesses.delete(account);
      cuts.set(account, cut);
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

/**
 * Rows do not say where in a block its messages lie, so the blocks are read. That begins with the oldest positions and goes only as
 * far as it must, because a full budget is cut a little in every round.
 */
async function cutsWithin(
  planned: Planned,
  segment: Segment,
  searches: Map<Account, Search>,
): Promise<Map<Account, number>> {
  const { catalog, table, plan } = planned;
  const cuts = new Map<Account, number>();
  const wants = (id: number): boolean => {
    const state = table.get(id);
    return state !== undefined && plan.firstOf(state) <= (searches.get(state.account)?.through ?? -1);
  };
  const reading = catalog.use(segment, async (handle) => {
    for (const id of handle.index.topicIds()) {
      if (catalog.scheduler.isDue()) await catalog.scheduler.nextTurn();
      const state = table.get(id);
      if (state !== undefined) searches.get(state.account)?.beginsBy(plan.firstOf(state));
    }
    while (searches.size > 0) {
      await visitTopics(catalog.scheduler, handle.index, wants, async (id, blocks) => {
        const state = table.get(id);
        if (state === undefined) return;
        const floor = plan.floorOf(state);
        await searches
          .get(state.account)
          ?.add(blocks, floor, (block) =>
            catalog.suspects.unlessDamaged(messagesAbove(handle, block, floor), segment.number),
          );
      });
      for (const [account, search] of searches) {
        const cut = await search.cutOrWiden();
        if (cut !== null && searches.delete(account)) cuts.set(account, cut);
      }
    }
  });
  await catalog.suspects.unlessDamaged(reading);
  // The index is damaged, so only what is older than this file goes.
  for (const account of searches.keys()) cuts.set(account, segment.basePosition);
  return cuts;
}

/** Collects an account's oldest messages in a segment. */
class Search {
  readonly #scheduler: Scheduler;
  readonly #segment: Segment;
  readonly #excessBytes: number;
  /** It looks at this share of the positions from `#first` on. */
  #share: number;
  #first: number;
  #positions: number[] = [];
  #bytes: number[] = [];

  constructor(scheduler: Scheduler, segment: Segment, excessBytes: number, bytes: number) {
    this.#scheduler = scheduler;
    this.#segment = segment;
    this.#excessBytes = excessBytes;
    this.#share = Math.max(SHARE_MIN, (SPARE_FACTOR * excessBytes) / bytes);
    this.#first = segment.lastPosition;
  }

  get through(): number {
    return this.#first + Math.ceil(Math.min(1, this.#share) * (this.#segment.lastPosition - this.#first));
  }

  /** 0 stands for a topic without messages. */
  beginsBy(position: number): void {
    if (position > 0) this.#first = Math.min(this.#first, Math.max(position, this.#segment.basePosition));
  }

  /** A block for which `read` gives nothing counts as one message. */
  async add(
    blocks: readonly BlockEntry[],
    floor: number,
    read: (block: BlockEntry) => Promise<readonly StoredMessage[] | null>,
  ): Promise<void> {
    const { through } = this;
    const note = (position: number, bytes: number): void => {
      if (position > through) return;
      this.#positions.push(position);
      this.#bytes.push(bytes);
    };
    for (const block of blocks) {
      if (block.lastPosition <= floor || block.firstPosition > through) continue;
      const messages = block.messages === 1 ? null : await read(block);
      if (messages === null) note(block.lastPosition, diskBytesOf(block, floor));
      else
        for (const { position, payload } of messages)
          note(position, diskBytesOfPart(block, { messages: 1, bytes: payload.length }));
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
    }
  }

  /** The highest position that frees no more than the excess. `null` if that lies further on: the search then begins anew. */
  async cutOrWiden(): Promise<number | null> {
    let [low, high] = [this.#segment.basePosition, this.through];
    if (this.#share < 1 && this.#bytesThrough(high) <= this.#excessBytes) {
      this.#share *= WIDEN_FACTOR;
      [this.#positions, this.#bytes] = [[], []];
      return null;
    }
    while (low < high) {
      const middle = low + Math.ceil((high - low) / 2);
      if (this.#bytesThrough(middle) <= this.#excessBytes) low = middle;
      else high = middle - 1;
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
    }
    return low;
  }

  #bytesThrough(position: number): number {
    let sum = 0;
    for (let at = 0; at < this.#bytes.length; at += 1)
      if ((this.#positions[at] ?? 0) <= position) sum += this.#bytes[at] ?? 0;
    return sum;
  }
}
