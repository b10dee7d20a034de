"use client";
/**
 * The entry point of `jangada/react`. The hooks connect in effects, so they render as "loading" on a server, and they
 * disconnect when their component unmounts.
 */
import { createContext, createElement, type ReactNode, useContext } from "react";
import { Jangada } from "./client.ts";
import type { LiveStatus } from "./hooks/hook-run.ts";
import { type Live, type Reaching, useLoop } from "./hooks/use-loop.ts";
import type { AnyTopics, NamesIn, Received } from "./messages/declared-types.ts";
import type { TopicMessage } from "./messages/message.ts";
import type { InvalidOptions, OutputOf, Read, Schema, TopicDeclaration } from "./messages/schema.ts";
import type { Presence } from "./subscribing/presences.ts";
import type { Subscribed } from "./subscribing/stream-target.ts";
import type { SubscribeOptions } from "./subscribing/subscribing.ts";
import { defaultOnGap, type PresencesOptions } from "./subscriptions.ts";
import { Watcher } from "./watcher.ts";
import type { WatchOptions } from "./watching/watch.ts";
import { type Watched, WatchedValues } from "./watching/watched-values.ts";

export type { Live, LiveStatus };

export interface HookOptions<Client = Jangada> {
  /**
   * The client to use, whose declared topics give the hook its types. Defaults to that of the nearest
   * `JangadaProvider`, or else to one for the page's origin.
   */
  readonly client?: Client | undefined;
  /**
   * The hook starts again when this changes, as it does for its filters and for options that are data. A new function
   * or schema does not restart it, but is used from then on. Nor does a new `info` restart a watch or a presence list.
   */
  readonly key?: string | number | undefined;
}

type Own<Options> = Omit<Options, "signal" | "timeoutMs" | "token">;
type SchemaOptions<Of> = InvalidOptions & { readonly schema?: Of };
type ValuesOf<Of, Declared extends TopicDeclaration, Filters> = [Of] extends [Schema]
  ? WatchedValues<OutputOf<Of>>
  : Watched<Declared, NamesIn<Filters>>;
type MessageOf<Of, Declared extends TopicDeclaration, Filters> = [Of] extends [Schema]
  ? Read<TopicMessage, Of>
  : Received<Declared, NamesIn<Filters>, TopicMessage>;

const MESSAGES_KEPT = 100;
const NONE: readonly never[] = [];
const NO_VALUES = WatchedValues.after<never>(undefined, new Map());
const Context = createContext<Jangada | undefined>(undefined);
/** The default clients. They are separate, so that a page with only `useRetained` loads only the smaller one. */
let pageWatcher: Watcher | undefined;
let pageClient: Jangada | undefined;

/** Gives its client to the hooks of all components inside it. */
export function JangadaProvider(props: {
  readonly client: Jangada;
  readonly children?: ReactNode;
}): ReactNode {
  return createElement(Context.Provider, { value: props.client }, props.children);
}

/**
 * Returns the client that the hooks use, for example to publish. Write `useJangada<typeof topics>()` if the provider's
 * client has declared topics.
 */
export function useJangada<Declared extends TopicDeclaration = AnyTopics>(): Jangada<Declared> {
  const provided = useContext(Context);
  if (provided !== undefined) return provided;
  pageClient ??= new Jangada();
  return pageClient;
}

/** Returns the current retained values of the matching topics, as `Jangada.watch` yields them. */
export function useRetained<
  Of extends Schema | undefined = undefined,
  Declared extends TopicDeclaration = AnyTopics,
  const Filters extends Subscribed = Subscribed,
>(
  filters: Filters | null,
  options: Own<WatchOptions> & SchemaOptions<Of> & HookOptions<Jangada<Declared> | Watcher<Declared>> = {},
): Live & Reaching & { readonly values: ValuesOf<Of, Declared, Filters> } {
  const provided = useContext(Context);
  pageWatcher ??= new Watcher();
  const client: Pick<Watcher, "watch"> = options.client ?? provided ?? pageWatcher;
  const { data, ...live } = useLoop<WatchedValues, WatchedValues>(client, filters, options, {
    open: (subscribed, own) => client.watch(subscribed, own),
    initial: NO_VALUES,
    isWatch: true,
    add: (_, values) => values,
  });
  return { ...live, values: data as ValuesOf<Of, Declared, Filters> };
}

export interface MessagesOptions<Message, Client = Jangada>
  extends Own<SubscribeOptions>,
    HookOptions<Client> {
  /** The number of newest messages to keep. Defaults to 100, or to `last` if that is larger. */
  readonly keep?: number | undefined;
  /** Called once for each message. */
  readonly onMessage?: ((message: Message) => void) | undefined;
}

/** Subscribes, and returns the newest messages, oldest first. */
export function useMessages<
  Of extends Schema | undefined = undefined,
  Declared extends TopicDeclaration = AnyTopics,
  const Filters extends Subscribed = Subscribed,
>(
  filters: Filters | null,
  options: MessagesOptions<NoInfer<MessageOf<Of, Declared, Filters>>, Jangada<Declared>> &
    SchemaOptions<Of> = {},
): Live & { readonly messages: readonly MessageOf<Of, Declared, Filters>[] } {
  type Message = MessageOf<Of, Declared, Filters>;
  const provided = useJangada();
  const { client = provided, keep = Math.max(MESSAGES_KEPT, options.last ?? 0) } = options;
  const {
    data,
    reached: _,
    ...live
  } = useLoop<Message, readonly Message[]>(client, filters, options, {
    open: (subscribed, own) =>
      (client as Jangada).subscribe(subscribed, {
        ...own,
        onMessage: undefined,
      } as SubscribeOptions) as AsyncIterable<Message>,
    initial: NONE,
    isWatch: false,
    defaults: { onGap: defaultOnGap(options) },
    add(messages, message, { onMessage }: MessagesOptions<Message>) {
      onMessage?.(message);
      return [...messages, message].slice(Math.max(0, messages.length + 1 - keep));
    },
  });
  return { ...live, messages: data };
}

/** Returns who is online on the matching presence topics. With `presence`, the page itself is shown there too. */
export function usePresence(
  filters: Subscribed | null,
  options: Own<PresencesOptions> & HookOptions = {},
): Live & { readonly presences: readonly Presence[] } {
  const provided = useJangada();
  const { client = provided } = options;
  const {
    data,
    reached: _,
    ...live
  } = useLoop<readonly Presence[], readonly Presence[]>(client, filters, options, {
    open: (subscribed, own) => client.presences(subscribed, own),
    initial: NONE,
    isWatch: true,
    add: (_, presences) => presences,
  });
  return { ...live, presences: data };
}
