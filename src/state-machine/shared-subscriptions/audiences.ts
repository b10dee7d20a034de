/**
 * Sorts a shared subscription's topics by which of its working members may read them. The topics with the same
 * readers form an audience. Nothing here is stored, and an instance is valid while those members and their
 * permissions stay the same.
 */
import type { Permissions } from "../../base/access/permissions.ts";
import type { SharedMember } from "./shared-member.ts";

export interface Audience {
  /** A number that tells the audiences of one instance apart. It is 0 if all members may read the topics. */
  readonly id: number;
  readonly excluded: ReadonlySet<SharedMember>;
  /** Whether there are working members, and none of them may read the topics. */
  readonly isEmpty: boolean;
  /** The number of the audience's messages in the queue. Suspects are left out, or they could keep all others out. */
  load: number;
}

const NOBODY: ReadonlySet<SharedMember> = new Set();

export class Audiences {
  readonly everyone: Audience = { id: 0, excluded: NOBODY, isEmpty: false, load: 0 };
  readonly #workers: number;
  readonly #cachedMax: number;
  /** The members that may read only some topics, by their permissions. It is `null` if there are none. */
  #restricted: Map<Permissions, SharedMember[]> | null = null;
  #byReaders: Map<string, Audience> | null = null;
  #byTopic: Map<string, Audience> | null = null;

  /** `cachedMax` is the number of topics at which the cache of their audiences is cleared. */
  constructor(working: ReadonlySet<SharedMember>, cachedMax: number) {
    this.#cachedMax = cachedMax;
    this.#workers = working.size;
    for (const member of working) {
      const { restriction } = member;
      if (restriction === null) continue;
      this.#restricted ??= new Map();
      const alike = this.#restricted.get(restriction);
      if (alike === undefined) this.#restricted.set(restriction, [member]);
      else alike.push(member);
    }
  }

  /** Whether any member may read only some of the topics. */
  get areSeveral(): boolean {
    return this.#restricted !== null;
  }

  /** The number of queued messages that no working member may read. */
  get unreadable(): number {
    for (const { isEmpty, load } of this.#byReaders?.values() ?? []) if (isEmpty) return load;
    return 0;
  }

  /** Returns a topic's audience. A deleted topic has no name, and any member may skip its messages. */
  of(topic: string | undefined): Audience {
    if (this.#restricted === null || topic === undefined) return this.everyone;
    let audience = this.#byTopic?.get(topic);
    if (audience === undefined) {
      audience = this.#find(this.#restricted, topic);
      if (this.#byTopic === null || this.#byTopic.size >= this.#cachedMax) this.#byTopic = new Map();
      this.#byTopic.set(topic, audience);
    }
    return audience;
  }

  #find(restricted: ReadonlyMap<Permissions, SharedMember[]>, topic: string): Audience {
    let key = "";
    for (const permissions of restricted.keys()) key += permissions.mayRead(topic) ? "1" : "0";
    if (!key.includes("0")) return this.everyone;
    this.#byReaders ??= new Map();
    let audience = this.#byReaders.get(key);
    if (audience === undefined) {
      const excluded = new Set([...restricted.values()].filter((_, at) => key[at] === "0").flat());
      audience = {
        id: this.#byReaders.size + 1,
        excluded,
        isEmpty: excluded.size === this.#workers,
        load: 0,
      };
      this.#byReaders.set(key, audience);
    }
    return audience;
  }
}
