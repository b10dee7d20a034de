/**
 * Carries the measured disk usage of segments across a restart. A measurement depends on the floor and the account of
 * each topic in the segment, so those are saved with it, and it is discarded if one of them has changed since.
 */
import { type RetentionAccount, tierOf } from "../messages/memory/account.ts";
import type { TopicTable } from "../messages/memory/topic-table.ts";
import { diskBytes, type SealedSegment, type SegmentCatalog } from "../messages/segments/segment-catalog.ts";
import type { SegmentDiskUsage } from "./disk-usage.ts";

/** A segment's usage, with each account given by name. */
export interface SavedUsage extends Omit<SegmentDiskUsage, "total" | "accounts"> {
  readonly accounts: readonly (readonly [account: string, bytes: number])[];
}

/** The state of a topic that had messages when the usage was saved. */
export interface UsageBasis {
  readonly id: number;
  readonly floor: number;
  readonly firstPosition: number;
  readonly account: string;
}

export interface SavedUsages {
  readonly basis: Iterable<UsageBasis>;
  readonly usages: ReadonlyMap<SealedSegment, SavedUsage>;
}

function nameOf(account: RetentionAccount): string {
  return `${tierOf(account)[0]}${Number(account.isProtected)}${account.rule?.filter ?? ""}`;
}

export function savedUsageOf({ total: _, accounts, ...bytes }: SegmentDiskUsage): SavedUsage {
  return { ...bytes, accounts: Array.from(accounts, ([account, used]) => [nameOf(account), used]) };
}

export function* basisOf(table: TopicTable): Generator<UsageBasis> {
  for (const { ref, floor, firstPosition, messages, account } of table.states())
    if (messages > 0) yield { id: ref.id, floor, firstPosition, account: nameOf(account) };
}

/** Returns the saved usages that still hold. Call it after retention has assigned the topics to their accounts. */
export function* validUsages(
  { basis, usages }: SavedUsages,
  catalog: SegmentCatalog,
  table: TopicTable,
): Generator<readonly [SealedSegment, SegmentDiskUsage]> {
  const valid = new Map(usages);
  const byName = new Map<string, RetentionAccount>();
  for (const { id, floor, firstPosition, account } of basis) {
    const state = table.get(id);
    const hasAccount = state !== undefined && nameOf(state.account) === account;
    if (hasAccount) byName.set(account, state.account);
    if (hasAccount && state.floor === floor) continue;
    const through = hasAccount ? state.floor : Number.POSITIVE_INFINITY;
    for (const segment of catalog.between(firstPosition - 1, through))
      if (segment.kind === "sealed" && segment.marks.mayHave(id)) valid.delete(segment);
  }
  for (const [segment, usage] of valid) {
    const accounts = new Map<RetentionAccount, number>();
    for (const [name, bytes] of usage.accounts) {
      const account = byName.get(name);
      if (account !== undefined) accounts.set(account, bytes);
    }
    if (accounts.size === usage.accounts.length)
      yield [segment, { total: diskBytes(segment), ...usage, accounts }];
  }
}
