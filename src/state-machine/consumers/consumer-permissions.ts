/**
 * Tells which topics a consumer may deliver now. From cluster version 12, the messages of its other topics are
 * withheld: they wait on disk until they may be read. See withholding.ts. The stored fields are:
 *
 *     permissions   hasTracked [count granted... count denied... after] count deniedToWorkers...
 *                   withdrawnAtMs servedAtMs
 */
import { covers, overlap } from "../../base/access/filters.ts";
import { ALL_PERMISSIONS, type Permissions } from "../../base/access/permissions.ts";
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import {
  ALARMS_PREFIX,
  CLIENTS_PREFIX,
  DEAD_PREFIX,
  filterMatches,
} from "../../base/topic-names/topic-name.ts";
import { textCost } from "../footprint.ts";

export const NO_FILTERS: readonly string[] = Object.freeze([]);
const ALL_TOPICS = ["#", `${ALARMS_PREFIX}#`, `${CLIENTS_PREFIX}#`, `${DEAD_PREFIX}#`];

/** The topics that match one of `filters`, and none of `except`. */
export interface TopicSet {
  readonly filters: readonly string[];
  readonly except: readonly string[];
}

/**
 * The topics that the consumer's user could read at some time since the position `after`. Only these get a
 * bookmark. All others are unread from `after` on, so a consumer on `#` whose user has one small grant needs no
 * memory for them.
 */
export interface TrackedTopics extends TopicSet {
  readonly after: number;
}

export function matchesAny(filters: readonly string[], topic: string): boolean {
  return filters.some((filter) => filterMatches(filter, topic));
}

export function includesTopic({ filters, except }: TopicSet, topic: string): boolean {
  return matchesAny(filters, topic) && !matchesAny(except, topic);
}

/** Returns filters for the topics that both lists match. */
export function intersection(ones: readonly string[], others: readonly string[]): readonly string[] {
  const same = new Set(others);
  const parts = ones.flatMap((one) =>
    same.has(one) || others.some((other) => covers(other, one))
      ? one
      : others.flatMap((other) => overlap(one, other) ?? []),
  );
  return [...new Set(parts)];
}

export function isSameList(ones: readonly string[], others: readonly string[]): boolean {
  return ones.length === others.length && ones.every((one, at) => one === others[at]);
}

export function readableBy({ isAdmin, read, denied }: Permissions): TopicSet {
  return { filters: isAdmin ? ALL_TOPICS : read, except: denied.read };
}

/** Returns the filters of a worker's deny rules that apply to a consumer with these `filters`. */
export function deniedAmong(worker: Permissions, filters: readonly string[]): readonly string[] {
  const { read } = worker.denied;
  if (read.length === 0) return NO_FILTERS;
  return read.filter((denied) => filters.some((filter) => overlap(denied, filter) !== null));
}

export type ConsumerPermissionsView = Readonly<
  Pick<ConsumerPermissions, "ofUser" | "tracked" | "deniedToWorkers" | "isLimited" | "readable">
>;

export class ConsumerPermissions {
  /** The permissions of the consumer's user. They are derived from the access rules, and are not stored. */
  ofUser: Permissions = ALL_PERMISSIONS;
  /** It is `null` without a user, and until the consumer first changes at cluster version 12. */
  tracked: TrackedTopics | null = null;
  /**
   * The topics that deny rules keep from every worker, as far as their pulls have shown. A pull that may read
   * some of them removes those from the list.
   */
  deniedToWorkers = NO_FILTERS;
  /** When the consumer's user or its workers last lost a permission, on the cluster's replicated clock. */
  withdrawnAtMs = 0;
  /** When a pull last removed topics from `deniedToWorkers`. */
  servedAtMs = 0;

  /** Whether there may be topics that the consumer cannot deliver. */
  get isLimited(): boolean {
    return !this.ofUser.isAdmin || this.deniedToWorkers.length > 0;
  }

  get isEmpty(): boolean {
    return this.tracked === null && this.deniedToWorkers.length + this.withdrawnAtMs + this.servedAtMs === 0;
  }

  get memoryBytes(): number {
    if (this.isEmpty) return 0;
    let bytes = 0;
    for (const list of [this.tracked?.filters, this.tracked?.except, this.deniedToWorkers])
      for (const filter of list ?? NO_FILTERS) bytes += textCost(filter);
    return bytes;
  }

  /** Returns the part of `filters` that the user may read, without the topics of `denied`. */
  readable(filters: readonly string[], denied = this.deniedToWorkers): TopicSet {
    const except = [...deniedAmong(this.ofUser, filters), ...denied];
    const parts = filters.flatMap((filter) => this.ofUser.within(filter) ?? filter);
    return { filters: parts.filter((part) => !except.some((filter) => covers(filter, part))), except };
  }

  write(writer: ByteWriter): void {
    const { tracked } = this;
    writer.byte(Number(tracked !== null));
    if (tracked !== null) {
      writer.texts(tracked.filters);
      writer.texts(tracked.except);
      writer.varint(tracked.after);
    }
    writer.texts(this.deniedToWorkers);
    writer.varint(this.withdrawnAtMs);
    writer.varint(this.servedAtMs);
  }

  read(reader: ByteReader): void {
    if (reader.flag())
      this.tracked = { filters: reader.texts(), except: reader.texts(), after: reader.varint() };
    this.deniedToWorkers = reader.texts();
    this.withdrawnAtMs = reader.varint();
    this.servedAtMs = reader.varint();
  }
}
