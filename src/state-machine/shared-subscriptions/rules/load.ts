import type { Loader } from "../../feature.ts";
import { corruptStateError, type StateRecord } from "../../records/records.ts";
import type { State } from "../../state.ts";
import { decodeGroup } from "../group-record.ts";
import type { SharedGroup } from "../shared-group.ts";
import {
  decodeMember,
  decodeWaiting,
  type MemberRecord,
  parseSharedGroupKey,
  SHARED_GROUP_PREFIX,
  type UnassignedMessage,
} from "../shared-records.ts";

/**
 * A record loaded from disk that lists the messages that a shared subscription has assigned to one session,
 * and that the session has not acknowledged.
 */
interface Held extends MemberRecord {
  readonly session: number;
}

interface Chunk {
  readonly number: number;
  readonly items: UnassignedMessage[];
}

/**
 * Loads shared subscriptions from state records. They are buffered until the sessions, which store the
 * memberships, are loaded.
 */
export class SharedLoader implements Loader {
  readonly #state: State;
  readonly #groups = new Map<number, SharedGroup>();
  readonly #held = new Map<number, Held[]>();
  readonly #chunks = new Map<number, Chunk[]>();

  constructor(state: State) {
    this.#state = state;
  }

  take({ key, value }: StateRecord): boolean {
    if (!key.startsWith(SHARED_GROUP_PREFIX)) return this.#state.shares.settings.take({ key, value });
    const { share, part, number } = parseSharedGroupKey(key);
    if (part === "share") {
      this.#groups.set(
        share,
        decodeGroup(value, (name, filter) => this.#state.shares.newGroup(share, name, filter)),
      );
    } else if (part === "member") {
      listOf(this.#held, share).push({ session: number, ...decodeMember(value, share) });
    } else listOf(this.#chunks, share).push({ number, items: decodeWaiting(value) });
    return true;
  }

  finish(): void {
    const { shares, nextSource } = this.#state;
    this.#joinAll();
    const groups = [...this.#groups.values()].sort((a, b) => a.number - b.number);
    for (const group of groups) {
      const { number } = group;
      if (number >= nextSource) throw corruptStateError("a share is newer than the state");
      for (const held of this.#held.get(number) ?? []) this.#loadHeld(group, held);
      this.#loadChunks(group, this.#chunks.get(number) ?? []);
      this.#held.delete(number);
      this.#chunks.delete(number);
    }
    if (this.#held.size + this.#chunks.size > 0)
      throw corruptStateError("a share is missing whose messages are there");
    for (const group of groups) {
      for (const member of group.members.all()) group.refreshPermissions(member);
      if (!shares.load(group))
        throw corruptStateError(`share ${group.number} has no members, or the name of another`);
    }
  }

  #joinAll(): void {
    for (const session of this.#state.sessions.all()) {
      for (const subscription of session.subscriptions) {
        // Skip subscriptions that are not shared. Also skip a shared one with `within` set, which means that
        // the client has lost permission to read it. The session rejoins that one when the permission is
        // granted again.
        if (subscription.share === "" || subscription.within !== undefined) continue;
        const group = this.#groups.get(subscription.source);
        if (group?.share !== subscription.share || group.filter !== subscription.filter) {
          throw corruptStateError(
            `session ${session.number} is in share ${subscription.source}, which does not fit`,
          );
        }
        group.members.setTerms(group.members.ensure(session), true, subscription.qos);
      }
    }
  }

  #loadHeld(group: SharedGroup, { session, window, trial, silentSinceMs, items }: Held): void {
    const of = this.#state.sessions.byNumber(session);
    const isNewer = items.some(({ asOf }) => asOf > this.#state.head);
    if (of === undefined || isNewer) throw corruptStateError(`session ${session} cannot hold what it does`);
    const member = group.members.ensure(of);
    member.window = window;
    member.trial = trial;
    member.silentSinceMs = silentSinceMs;
    for (const item of items) member.hold(item);
    group.tally.held += member.count;
    group.tally.trials += Number(member.isOnTrial);
    group.members.updateTurn(member);
  }

  #loadChunks(group: SharedGroup, chunks: readonly Chunk[]): void {
    const isNewer = chunks.some(({ items }) => (items.at(-1)?.position ?? 0) > this.#state.head);
    if (isNewer || !group.queue.backlog.load(chunks))
      throw corruptStateError(`what waits in share ${group.number} does not fit`);
    group.tally.waiting += group.queue.backlog.size;
  }
}

function listOf<Item>(lists: Map<number, Item[]>, number: number): Item[] {
  const present = lists.get(number);
  if (present !== undefined) return present;
  const list: Item[] = [];
  lists.set(number, list);
  return list;
}
