"use client";
/**
 * The entry point of `jangada/react`. The hooks connect in effects, so they render as "loading" on a server, and they
 * disconnect when their component unmounts.
 */
import {
  createContext,
  createElement,
  type ReactNode,
  useContext,
  useEffect,
  useReducer,
  useRef,
  useState,
} from "react";
import type { TicketSource } from "./authentication/tickets.ts";
import { isRefusal, type JangadaError } from "./base/errors.ts";
import { Jangada } from "./client.ts";
import type { AnyTopics, NamesIn, Received } from "./messages/declared-types.ts";
import type { TopicMessage } from "./messages/message.ts";
import type { InvalidOptions, OutputOf, Read, Schema, TopicDeclaration } from "./messages/schema.ts";
import type { Presence } from "./subscribing/presences.ts";
import type { Subscribed } from "./subscribing/stream-target.ts";
import type { SubscribeOptions } from "./subscribing/subscribing.ts";
import type { LoopOptions } from "./subscribing/subscription.ts";
import type { PresencesOptions } from "./subscriptions.ts";
import { onLoginChange } from "./tabs/login-changes.ts";
import { Watcher } from "./watcher.ts";
import type { WatchOptions } from "./watching/watch.ts";
import { type Watched, WatchedValues } from "./watching/watched-values.ts";

/**
 * The state of a hook. It is `idle` if its filters are `null`, and `loading` until something has arrived. The data is
 * current while it is `live`, and from before the connection was lost while it is `reconnecting`. It has `ended` after
 * a final message, a deleted topic or a closed client, and is `error` after a failure.
 */
export type LiveStatus = "idle" | "loading" | "live" | "reconnecting" | "ended" | "error";

export interface Live {
  readonly status: LiveStatus;
  readonly error: JangadaError | undefined;
  /** Starts the hook again, for example after an error that a new grant or token has removed. */
  readonly retry: () => void;
}

export interface HookOptions<Client = Jangada> {
  /**
   * The client to use, whose declared topics give the hook its types. Defaults to that of the nearest
   * `JangadaProvider`, or else to one for the page's origin.
   */
  readonly client?: Client | undefined;
  /**
   * The hook starts again when this changes, as it does for its filters and for options that are data. A new function
   * or schema does not restart it, but is used from then on.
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

/** Returns the client that the hooks use, for example to publish. */
export function useJangada(): Jangada {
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
): Live & { readonly values: ValuesOf<Of, Declared, Filters> } {
  const provided = useContext(Context);
  pageWatcher ??= new Watcher();
  const client: Pick<Watcher, "watch"> = options.client ?? provided ?? pageWatcher;
  const { data, ...live } = useLoop<WatchedValues, WatchedValues>(client, filters, options, {
    open: (subscribed, own) => client.watch(subscribed, own),
    initial: NO_VALUES,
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
  const { data, ...live } = useLoop<Message, readonly Message[]>(client, filters, options, {
    open: (subscribed, own) => (client as Jangada).subscribe(subscribed, own) as AsyncIterable<Message>,
    initial: NONE,
    isLiveWhenOpen: true,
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
  const { data, ...live } = useLoop<readonly Presence[], readonly Presence[]>(client, filters, options, {
    open: (subscribed, own) => client.presences(subscribed, own),
    initial: NONE,
    add: (_, presences) => presences,
  });
  return { ...live, presences: data };
}

interface Loop<Item, Data> {
  open(filters: Subscribed, options: LoopOptions): AsyncIterable<Item>;
  readonly initial: Data;
  /** Whether an open connection is enough to be live. Otherwise the first item is needed too. */
  readonly isLiveWhenOpen?: true;
  add(data: Data, item: Item, options: object): Data;
}

type State<Data> = Omit<Live, "retry"> & { readonly data: Data };

interface Arguments {
  readonly filters: Subscribed | null;
  readonly options: object;
}

function useLoop<Item, Data>(
  client: object,
  filters: Subscribed | null,
  options: object,
  loop: Loop<Item, Data>,
): Live & { readonly data: Data } {
  const [restarts, retry] = useReducer((count: number) => count + 1, 0);
  // The next user must not see the previous one's data, and may be allowed what that one was not.
  useEffect(() => onLoginChange(retry), []);
  const key = JSON.stringify([restarts, filters, { ...options, client: undefined, schema: undefined }]);
  const newest = useRef<Arguments>({ filters, options });
  const [shown, show] = useState<{ client: object; key: string; state: State<Data> }>();
  useEffect(() => {
    newest.current = { filters, options };
  });
  // `key` stands for the filters and options, which are new objects at each render.
  useEffect(() => {
    if (filters === null) return;
    const over = new AbortController();
    const onState = (state: State<Data>): void => {
      if (!over.signal.aborted) show({ client, key, state });
    };
    void run(loop, filters, newest, over.signal, onState);
    return () => {
      over.abort();
      show(undefined);
    };
  }, [client, key]);
  // The data of earlier filters must not be shown, not even for the render before the effect.
  if (shown?.client === client && shown.key === key) return { ...shown.state, retry };
  return { data: loop.initial, status: filters === null ? "idle" : "loading", error: undefined, retry };
}

async function run<Item, Data>(
  loop: Loop<Item, Data>,
  filters: Subscribed,
  newest: { readonly current: Arguments },
  signal: AbortSignal,
  onState: (state: State<Data>) => void,
): Promise<void> {
  let data = loop.initial;
  let isLoaded = false;
  let isLost = false;
  const report = (): void =>
    onState({ data, status: isLoaded ? (isLost ? "reconnecting" : "live") : "loading", error: undefined });
  const options = withNewestFunctions(() => newest.current.options) as LoopOptions;
  const onConnection: LoopOptions["onConnection"] = (connection) => {
    isLost = connection.state === "lost";
    isLoaded ||= !isLost && loop.isLiveWhenOpen === true;
    report();
    (newest.current.options as LoopOptions).onConnection?.(connection);
  };
  const hasTicket = typeof filters === "object" && "ticket" in filters;
  const subscribed = hasTicket
    ? withNewestFunctions(() => newest.current.filters as { ticket: TicketSource })
    : filters;
  try {
    for await (const item of loop.open(subscribed, { ...options, onConnection, signal })) {
      data = loop.add(data, item, newest.current.options);
      isLoaded = true;
      report();
    }
    onState({ data, status: "ended", error: undefined });
  } catch (error) {
    const failure = error as JangadaError;
    onState({ data: isRefusal(failure) ? loop.initial : data, status: "error", error: failure });
  }
}

/** Copies options, so that their functions and their schema call those of the latest render. */
function withNewestFunctions<Options extends object>(newest: () => Options): Options {
  const current = (name: string): unknown => Reflect.get(newest(), name);
  const entries = Object.entries(newest()).map(([name, first]) => {
    if (name === "schema" && first?.["~standard"]) {
      const validate = (value: unknown): unknown =>
        ((current(name) ?? first) as Schema)["~standard"].validate(value);
      return [name, { "~standard": { ...first["~standard"], validate } }];
    }
    if (typeof first !== "function") return [name, first];
    return [name, (...given: unknown[]): unknown => ((current(name) ?? first) as typeof first)(...given)];
  });
  return Object.fromEntries(entries);
}
