/** Manages MQTT shared subscriptions, which are also called groups, and their failed jobs. */

import { shaped } from "../base/shape.ts";
import {
  type Cancellable,
  json,
  mayFollowOwnAttempt,
  paged,
  type Send,
  signalOf,
} from "../requests/managing.ts";
import type * as Wire from "../wire.ts";
import { FailedJobs, type RouteOf } from "./failed-jobs.ts";

export interface ShareSettings {
  /** With "topic", the messages of each key go to one worker, in order. With "none", the workers take turns. */
  readonly order: "none" | "topic";
  /** The number of leading topic levels that form a key. By default, the whole topic name does. */
  readonly levels?: number | null | undefined;
}

export interface GroupSettings {
  /** Where a new group starts: "earliest", "latest" (the default), after an event id, or at a time such as "1d". */
  readonly from?: string | undefined;
  /** The users and @groups that may be workers. By default, any client that may read the filter may. */
  readonly workers?: readonly string[] | null | undefined;
  /**
   * How long a worker may hold messages without acknowledging any, before it is disconnected if another is idle.
   * A new group has 1,800 seconds, and `null` sets no limit.
   */
  readonly timeoutSeconds?: number | null | undefined;
}

export interface GroupChange extends Omit<GroupSettings, "from"> {
  /** Where the group continues. It takes the same values as `from`. */
  readonly seek?: string | undefined;
}

export interface Group extends Wire.ShareGroupDetails {}
export interface Share extends Wire.Share {}
export interface ShareChange extends Wire.ShareChange {}

const SHAPE = { name: "string", order: "string", groups: "object", warnings: "object" } as const;

export const GROUP = { name: "string", filter: "string", backlog: "number" } as const;

export const groupRoute: RouteOf = (group, rest) => ({ path: `share${rest}`, query: { group } });

export class Shares extends FailedJobs {
  readonly #send: Send;

  constructor(send: Send) {
    super(send, "shares", groupRoute);
    this.#send = send;
  }

  /** Replaces the settings of all shared subscriptions `$share/NAME/...`, including future ones. */
  async set(name: string, settings: ShareSettings, options: Cancellable = {}): Promise<ShareChange> {
    const signal = signalOf("shares.set", options);
    const request = { path: "shares", query: { name }, ...json(settings), signal };
    return shaped<ShareChange>(await this.#send({ method: "PUT", ...request }), SHAPE);
  }

  /** Yields the share names that are in use or have an order, with their workers, backlogs and drops. */
  list({ signal }: Cancellable = {}): AsyncGenerator<Share, void, void> {
    return paged<Share>(this.#send, { path: "shares", signal }, "shares", SHAPE);
  }

  /**
   * Creates the group `$share/NAME/FILTER`, which then collects messages until it is deleted, even without
   * workers. An existing group keeps its backlog, and the settings that are not given.
   */
  async add(group: string, settings: GroupSettings = {}, options: Cancellable = {}): Promise<Group> {
    const request = { ...groupRoute(group, ""), ...json(settings), signal: signalOf("shares.add", options) };
    return shaped<Group>(await this.#send({ method: "PUT", ...request }), GROUP);
  }

  /** Moves a group or changes its settings, after which it lasts until it is deleted. Throws `share_not_found`. */
  async change(group: string, changes: GroupChange, options: Cancellable = {}): Promise<Group> {
    const request = {
      ...groupRoute(group, ""),
      ...json(changes),
      signal: signalOf("shares.change", options),
    };
    return shaped<Group>(await this.#send({ method: "PATCH", ...request }), GROUP);
  }

  /** Returns a group, which may have ended. Throws `share_not_found`. */
  async get(group: string, { signal }: Cancellable = {}): Promise<Group> {
    return shaped<Group>(await this.#send({ method: "GET", ...groupRoute(group, ""), signal }), GROUP);
  }

  /**
   * Lets a group end once it has no workers, or forgets one that has ended. Resolves with the group if it is
   * still listed, and otherwise with `null`. Throws `share_not_found`.
   */
  async delete(group: string, options: Cancellable = {}): Promise<Group | null> {
    const signal = signalOf("shares.delete", options, "removes");
    try {
      const response = await this.#send({ method: "DELETE", ...groupRoute(group, ""), signal });
      return shaped<Wire.ShareGroupRemoval>(response, { group: "any" }).group;
    } catch (failure) {
      if (mayFollowOwnAttempt(failure, "share_not_found")) return null;
      throw failure;
    }
  }
}
