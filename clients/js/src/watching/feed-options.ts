/** Decides what a watch asks for, and which other watches of its client may share that. */
import { page } from "../browser/page.ts";
import { type Token, usesCookie } from "../credentials/credentials.ts";
import { fetchToken } from "../credentials/token-function.ts";
import type { PublisherOptions } from "../messages/message.ts";
import type { WithTopics } from "../messages/schema.ts";
import { type PresenceOptions, presenceFields, type StreamOptions } from "../streams/stream-options.ts";
import {
  type StreamClient,
  type Subscribed,
  streamTarget,
  type TargetOptions,
} from "../subscribing/stream-target.ts";
import type { LoopOptions } from "../subscribing/subscription.ts";
import type { FeedOptions } from "./feeds.ts";
import type { Feed } from "./watch-feed.ts";

export interface WatchOptions
  extends LoopOptions,
    PresenceOptions,
    PublisherOptions,
    Pick<TargetOptions, "token" | "isShared">,
    Pick<StreamOptions, "waitForAccess"> {
  /** The shortest time between two updates from the node, such as `"1s"`. By default, each is sent at once. */
  readonly latest?: string | undefined;
  /**
   * A condition such as `"assignee = ana"`, or several that must all hold. The node sends only the values that meet it,
   * and removes one that no longer does. It is no permission.
   */
  readonly where?: string | readonly string[] | undefined;
}

export interface WatchClient extends StreamClient, WithTopics {
  readonly onRestart?: Feed["onRestart"];
}

/** A number for each token function and ticket, by which equal watches are told apart. */
const numbers = new WeakMap<object, number>();
let lastNumber = 0;

/**
 * A page has one user at a time. But a back end may use one client for many users, with a function that reads the
 * current one from `AsyncLocalStorage`. There, watches share only if they certainly have the same token.
 */
export function feedOptionsOf(
  client: WatchClient,
  subscribed: Subscribed,
  options: WatchOptions & { readonly presenceUser?: true },
  signal: AbortSignal,
): FeedOptions | Promise<FeedOptions> {
  const { latest, publisher, presenceUser, waitForAccess, isShared = true, replaceInfo } = options;
  const where = options.where === undefined ? undefined : [options.where].flat().sort();
  const more = {
    ...presenceFields(options),
    latest,
    publisher,
    presenceUser,
    waitForAccess,
    where,
    watch: true,
  };
  const hasTicket = typeof subscribed === "object" && "ticket" in subscribed;
  const source = hasTicket ? subscribed.ticket : (options.token ?? client.credentials.token);
  const hasCookie = source === undefined && usesCookie(client.credentials);
  const isPage = page.location !== undefined;
  const mayChangeUser = typeof source === "function" || (hasCookie && (isPage || !!client.credentials.fetch));
  const named = (user: unknown, token = options.token): FeedOptions => {
    const parts = [hasTicket || [subscribed].flat().sort(), nameOf(source), user, more];
    return {
      key:
        user === undefined
          ? undefined
          : JSON.stringify(parts, (_, value) => (value === false ? undefined : value)),
      mayChangeUser,
      more,
      target: () => streamTarget(client, subscribed, { ...options, ...(token !== undefined && { token }) }),
      onRestart: client.onRestart ?? (() => () => undefined),
    };
  };
  if (!isShared || replaceInfo) return named(undefined);
  if (isPage || !mayChangeUser) return named("the only one");
  if (hasTicket || hasCookie) return named(undefined);
  const call = source as Exclude<Token, string>;
  return fetchToken(call, signal).then(
    (text) => named(text, startingWith(text, call)),
    () => named(undefined),
  );
}

/** Returns a token function whose first result is `text`, so that a watch calls the application's only once for it. */
function startingWith(text: string, call: Exclude<Token, string>): Token {
  const unused = [text];
  return (...last) => unused.pop() ?? call(...last);
}

function nameOf(source: string | object | undefined): string | number | undefined {
  if (!(source instanceof Object)) return source;
  if (!numbers.has(source)) numbers.set(source, ++lastNumber);
  return numbers.get(source);
}
