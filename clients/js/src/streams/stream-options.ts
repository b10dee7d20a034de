/**
 * Defines the subscription options for replaying past messages (`last`, `since`), showing the client as
 * online (`presence`), stopping at a final message (`until`) and skipping outdated ones (`latest`).
 */

import { JangadaError } from "../base/errors.ts";
import type { PublisherOptions } from "../messages/message.ts";
import type { Query } from "../requests/address.ts";

export interface ReplayOptions {
  /**
   * Starts with this many of the most recent stored messages, delivered oldest first. Ignored if the call
   * also gives an event id to start after.
   */
  readonly last?: number | undefined;
  /**
   * The time from which to read stored messages: a `Date`, Unix milliseconds, or a duration before now such
   * as `"10m"`.
   */
  readonly since?: Date | number | string | undefined;
}

export interface PresenceOptions {
  /**
   * A topic on which the broker keeps a retained message while the subscription is open, to show that the
   * client is online. Requires write permission on the topic.
   */
  readonly presence?: string | undefined;
  /**
   * Data for other clients to see while this client is shown as online, such as a display name. It can be up
   * to 1 KiB. An object is sent as JSON.
   */
  readonly info?: string | object | undefined;
  /**
   * Shows this `info` even while another connection, such as a second tab, holds the presence with its own. The React
   * hooks set it when `info` changes.
   */
  readonly replaceInfo?: boolean | undefined;
  /**
   * How long the client is still shown as online on its `presence` topic after its last connection closes. It
   * is a number of seconds, or a duration such as `"2m"`. Defaults to 10 seconds.
   */
  readonly grace?: number | string | undefined;
}

export interface StreamOptions extends ReplayOptions, PresenceOptions, PublisherOptions {
  /**
   * Ends the subscription after a message that was published with `end`. A subscription that starts after
   * that message ends immediately.
   */
  readonly until?: "end" | undefined;
  /**
   * Delivers only the newest message of each topic that has changed, at most once per this interval, such as
   * `"1s"` or `"250ms"`. It cannot be combined with `until`.
   */
  readonly latest?: string | undefined;
  /**
   * Opens the subscription even if the user may not yet read any topic that a filter matches, such as a chat
   * user without rooms. Otherwise that throws `not_authorized`.
   */
  readonly waitForAccess?: boolean | undefined;
}

/** A stream's options, with those that only the client itself sets. */
export interface StreamParameters extends StreamOptions {
  /** Whether the node verifies the user of each retained message, for a presence list. */
  readonly presenceUser?: boolean | undefined;
  /** Whether the stream has the retained messages and their changes, instead of published messages. */
  readonly watch?: boolean | undefined;
  readonly where?: string | readonly string[] | undefined;
  /** The write that a watch's first round must include. */
  readonly reach?: string | undefined;
  /** Whether the node ends a watch with many values at once, so that the client lists them first. */
  readonly preferList?: boolean | undefined;
}

export function isReplay({ last, since }: ReplayOptions): boolean {
  return last !== undefined || since !== undefined;
}

export function replayQuery({ last, since }: ReplayOptions): Query {
  return { last, since: timeInQuery(since) };
}

export function timeInQuery(time: ReplayOptions["since"]): string | number | undefined {
  return typeof time === "string" || time === undefined ? time : Math.floor(+time);
}

export function presenceFields({
  presence,
  info,
  grace,
  replaceInfo,
}: PresenceOptions): Omit<PresenceOptions, "info"> & { readonly info: string | undefined } {
  return { presence, info: typeof info === "object" ? JSON.stringify(info) : info, grace, replaceInfo };
}

/**
 * Throws `invalid_request` if `info` or `grace` is set without `presence`, because a node would ignore them.
 */
export function checkPresence({ presence, info, grace }: PresenceOptions): void {
  if (presence === undefined && (info ?? grace) !== undefined)
    throw new JangadaError("invalid_request", "info and grace need presence, the topic to hold");
}

/**
 * Converts subscription options to query parameters. `last` and `since`, which replay past messages, are sent
 * only on the first connection. A reconnect resumes from the last event id instead.
 */
export function streamQuery(options: StreamParameters, isFirst: boolean): Query {
  return {
    ...(isFirst && replayQuery(options)),
    ...presenceFields(options),
    // A reconnect must not undo a later change by another tab.
    replaceInfo: isFirst && options.replaceInfo ? true : undefined,
    until: options.until,
    latest: options.latest,
    publisher: options.publisher ? true : undefined,
    presenceUser: options.presenceUser,
    watch: options.watch ? true : undefined,
    where: options.where,
    reach: options.reach,
    preferList: options.preferList ? true : undefined,
    waitForAccess: options.waitForAccess ? true : undefined,
  };
}

export const NO_LONGER_KEPT =
  "retention has removed the topic's messages, and its end may have been among them; waiting for new ones";
