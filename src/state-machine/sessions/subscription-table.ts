/**
 * Indexes the subscriptions of one session and keeps their totals, so that a change takes the same time however
 * many there are. Only a connected session with many subscriptions keeps its table between commands.
 */
import { EMPTY } from "../../../common/lists.ts";
import { narrowedBytes } from "../../base/access/permissions.ts";
import { subscriptionsCost } from "./costs.ts";
import type { Session, SessionSubscription } from "./session-view.ts";
import type { StoredSubscription, SubscriptionTerms } from "./subscription.ts";

/**
 * Names a subscription that was added, changed or removed. Each edit links to the next one. The table keeps
 * only the newest, so an edit is freed as soon as no reader holds it or an earlier one.
 */
export class SubscriptionEdit {
  readonly filter: string;
  readonly share: string;
  readonly source: number;
  next: SubscriptionEdit | null = null;

  constructor({ filter, share, source }: Pick<SessionSubscription, "filter" | "share" | "source">) {
    this.filter = filter;
    this.share = share;
    this.source = source;
  }
}

/**
 * Returns the edits since the session had the `subscriptionsVersion` `known`. Returns `null` if they were not
 * recorded, because the session has few subscriptions or was loaded since. Any subscription may then differ.
 */
export function editsSince(session: Session, known: object | null): readonly SubscriptionEdit[] | null {
  if (!(known instanceof SubscriptionEdit)) return null;
  const edits: SubscriptionEdit[] = [];
  for (let edit = known.next; edit !== null; edit = edit.next) edits.push(edit);
  return (edits.at(-1) ?? known) === session.subscriptionsVersion ? edits : null;
}

export class SubscriptionTable {
  /** The estimated memory of the subscriptions, as `subscriptionsCost` gives it. */
  bytes = 0;
  /** The size of the subscriptions' `within` and `except` lists, as `narrowedBytes` gives it. */
  narrowedBytes = 0;
  /** The number of QoS 0 subscriptions that were removed or replaced. */
  endedAtQos0 = 0;
  lastEdit: SubscriptionEdit | null = null;
  /** All subscriptions, in the order in which they are stored. */
  #records: Set<StoredSubscription>;
  /** The subscriptions to each filter, oldest first. A single one is stored without an array. */
  readonly #byName = new Map<string, StoredSubscription | readonly StoredSubscription[]>();
  /** The subscriptions that were removed or replaced, in the order of their ends. */
  readonly #ended: Set<StoredSubscription>;
  #list: readonly StoredSubscription[] | null;

  constructor(records: readonly StoredSubscription[]) {
    this.#records = new Set(records);
    this.#ended = new Set(records.filter(({ stands }) => !stands).sort((a, b) => a.end - b.end));
    this.#list = records;
    for (const record of records) {
      this.#setNamed(record, [...this.named(record.filter, record.share), record]);
      this.#count(record, 1);
    }
  }

  get size(): number {
    return this.#records.size;
  }

  get activeCount(): number {
    return this.#records.size - this.#ended.size;
  }

  /** All subscriptions, in the order in which they are stored. The array is built again after each change. */
  get list(): readonly StoredSubscription[] {
    this.#list ??= [...this.#records];
    return this.#list;
  }

  /** Returns the active and ended subscriptions to a filter, oldest first. */
  named(filter: string, share: string): readonly StoredSubscription[] {
    const named = this.#byName.get(nameOf(filter, share)) ?? EMPTY;
    return "stands" in named ? [named] : named;
  }

  active(filter: string, share: string): StoredSubscription | undefined {
    return this.named(filter, share).findLast(({ stands }) => stands);
  }

  /** Yields the ended QoS 0 subscriptions in stored order. The table may be changed meanwhile. */
  *droppable(): Generator<StoredSubscription, undefined> {
    for (const record of this.#records) if (!record.stands && record.qos === 0) yield record;
  }

  add(record: StoredSubscription): void {
    this.#records.add(record);
    this.#setNamed(record, [...this.named(record.filter, record.share), record]);
    this.#count(record, 1);
    this.#note(record);
  }

  /** Ends a subscription at `position`, which must not be below the end of any other. */
  end(record: StoredSubscription, position: number): void {
    this.#count(record, -1);
    record.end = position;
    this.#count(record, 1);
    this.#ended.add(record);
    this.#note(record);
  }

  /**
   * Changes a subscription's options in place. Filter sets refer to non-shared subscriptions, so for those the
   * new options must deliver the same packets. Otherwise use `replace`.
   */
  setTerms(record: StoredSubscription, terms: SubscriptionTerms): void {
    this.#note(record);
    this.#count(record, -1);
    record.terms = terms;
    this.#count(record, 1);
  }

  /** Puts each value in the place of its key. All must be active. This takes time for every subscription. */
  replace(replacements: ReadonlyMap<StoredSubscription, StoredSubscription>): void {
    const replaced = (record: StoredSubscription): StoredSubscription => replacements.get(record) ?? record;
    this.#records = new Set(Array.from(this.#records, replaced));
    for (const [before, after] of replacements) {
      this.#setNamed(before, this.named(before.filter, before.share).map(replaced));
      this.#count(before, -1);
      this.#count(after, 1);
      this.#note(before);
    }
  }

  delete(record: StoredSubscription): void {
    this.#remove(record);
    this.#note(record);
  }

  /**
   * Deletes the subscriptions that cannot match a message after the position `through`, and returns whether
   * there were any. That is not recorded as an edit, because it changes nothing that is still to be delivered.
   */
  forgetThrough(through: number): boolean {
    const { size } = this;
    for (const record of this.#ended) {
      if (record.end > through) break;
      this.#remove(record);
    }
    return this.size < size;
  }

  #remove(record: StoredSubscription): void {
    this.#records.delete(record);
    this.#ended.delete(record);
    const others = this.named(record.filter, record.share).filter((it) => it !== record);
    this.#setNamed(record, others);
    this.#count(record, -1);
    this.#list = null;
  }

  #setNamed({ filter, share }: StoredSubscription, records: readonly StoredSubscription[]): void {
    const [first] = records;
    if (first === undefined) this.#byName.delete(nameOf(filter, share));
    else this.#byName.set(nameOf(filter, share), records.length === 1 ? first : records);
  }

  #count(record: StoredSubscription, sign: 1 | -1): void {
    this.bytes += sign * subscriptionsCost([record]);
    this.narrowedBytes += sign * narrowedBytes([record]);
    if (!record.stands && record.qos === 0) this.endedAtQos0 += sign;
  }

  #note(record: StoredSubscription): void {
    const edit = new SubscriptionEdit(record);
    if (this.lastEdit !== null) this.lastEdit.next = edit;
    this.lastEdit = edit;
    this.#list = null;
  }
}

/** Returns a key for a subscription. No filter contains NUL, so a shared one cannot equal a non-shared one. */
function nameOf(filter: string, share: string): string {
  return share === "" ? filter : `\0${share}/${filter}`;
}
