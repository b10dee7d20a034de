/** One run of a hook, from its start until its arguments change. It turns the items of a loop into states. */
import type { TicketSource } from "../authentication/tickets.ts";
import { Condition } from "../base/condition.ts";
import { isRefusal, type JangadaError } from "../base/errors.ts";
import { type AnySchema, consoleReporter, type Schema } from "../messages/schema.ts";
import type { PresenceOptions } from "../streams/stream-options.ts";
import type { Subscribed } from "../subscribing/stream-target.ts";
import type { LoopOptions } from "../subscribing/subscription.ts";
import type { ReachOptions } from "../watching/reaching.ts";
import type { Reaches } from "../watching/watch.ts";

/**
 * The state of a hook. It is `idle` if its filters are `null`, and `loading` until something has arrived. The data is
 * current while it is `live`, and from before the connection was lost while it is `reconnecting`. It has `ended` after
 * a final message, a deleted topic or a closed client, and is `error` after a failure.
 */
export type LiveStatus = "idle" | "loading" | "live" | "reconnecting" | "ended" | "error";

export interface LoopState<Data> {
  readonly data: Data;
  readonly status: LiveStatus;
  readonly error: JangadaError | undefined;
}

type Items<Item> = AsyncIterable<Item> & Partial<Reaches<unknown>>;

export interface Loop<Item, Data> {
  open(filters: Subscribed, options: LoopOptions & PresenceOptions): Items<Item>;
  readonly initial: Data;
  /** Whether each item has all data. The hook is then live only once it has one. */
  readonly isWatch: boolean;
  /** The functions that apply while the options have none of that name. */
  readonly defaults?: object;
  add(data: Data, item: Item, options: object): Data;
}

export interface Arguments {
  readonly filters: Subscribed | null;
  readonly options: AnySchema & PresenceOptions & Pick<LoopOptions, "onConnection">;
}

export class HookRun<Item, Data> {
  readonly #loop: Loop<Item, Data>;
  readonly #filters: Subscribed;
  readonly #newest: { readonly current: Arguments };
  readonly #show: (state: LoopState<Data>) => void;
  readonly #over = new AbortController();
  readonly #rendered = new Condition();
  /** The open loops, oldest first. An older one holds the presence until a newer one has its first item. */
  #opened: { readonly items: Items<Item>; readonly stop: AbortController }[] = [];
  /** The states that were shown, but have not been rendered yet. */
  #unrendered: LoopState<Data>[] = [];
  #data: Data;
  /** Whether the oldest open loop has had an item. */
  #hasItem = false;
  #isLoaded = false;
  #isLost = false;

  constructor(
    loop: Loop<Item, Data>,
    filters: Subscribed,
    newest: { readonly current: Arguments },
    show: (state: LoopState<Data>) => void,
  ) {
    this.#loop = loop;
    this.#filters = filters;
    this.#newest = newest;
    this.#show = show;
    this.#data = loop.initial;
  }

  /** Opens a loop with the newest options. It replaces the present one without a gap in the data. */
  open(replaceInfo: boolean): void {
    const newest = this.#newest;
    const stop = new AbortController();
    const defaults = { onInvalid: consoleReporter(), ...this.#loop.defaults };
    const options = withNewestFunctions(() => ({ ...defaults, ...withoutUndefined(newest.current.options) }));
    const onConnection: LoopOptions["onConnection"] = (connection) => {
      this.#isLost = connection.state === "lost";
      this.#isLoaded ||= !this.#isLost && !this.#loop.isWatch;
      this.#report();
      newest.current.options.onConnection?.(connection);
    };
    const hasTicket = typeof this.#filters === "object" && "ticket" in this.#filters;
    const subscribed = hasTicket
      ? withNewestFunctions(() => (newest.current.filters ?? {}) as { ticket: TicketSource })
      : this.#filters;
    const items = this.#loop.open(subscribed, { replaceInfo, ...options, onConnection, signal: stop.signal });
    // A loop without an item holds nothing yet, and its `info` is outdated.
    for (const waiting of this.#opened.splice(this.#hasItem ? 1 : 0)) waiting.stop.abort();
    this.#opened.push({ items, stop });
    void this.#read(items, stop);
  }

  stop(): void {
    this.#over.abort();
    for (const { stop } of this.#opened) stop.abort();
  }

  onRendered(state: LoopState<Data> | undefined): void {
    this.#unrendered = this.#unrendered.slice(this.#unrendered.indexOf(state as LoopState<Data>) + 1);
    this.#rendered.notify();
  }

  /** Resolves with true once a write is rendered, and with false if the loop was stopped first. */
  async reached(id: string | null, options: ReachOptions): Promise<boolean> {
    const { items, stop } = this.#opened.at(-1) ?? {};
    try {
      await items?.reached?.(id, options);
    } catch (failure) {
      if (!stop?.signal.aborted) throw failure;
    }
    const state = this.#unrendered.at(-1);
    const { signal } = this.#over;
    while (state !== undefined && this.#unrendered.includes(state) && !signal.aborted)
      await this.#rendered.wait(signal);
    return !stop?.signal.aborted;
  }

  async #read(items: Items<Item>, stop: AbortController): Promise<void> {
    const stopOlder = (): void => {
      while (this.#opened[0] !== undefined && this.#opened[0].stop !== stop && !stop.signal.aborted)
        this.#opened.shift()?.stop.abort();
    };
    let end: LoopState<Data>;
    try {
      for await (const item of items) {
        if (stop.signal.aborted) break;
        stopOlder();
        this.#hasItem = true;
        this.#data = this.#loop.add(this.#data, item, this.#newest.current.options);
        this.#isLoaded = true;
        this.#report();
      }
      end = { data: this.#data, status: "ended", error: undefined };
    } catch (failure) {
      const error = failure as JangadaError;
      end = { data: isRefusal(error) ? this.#loop.initial : this.#data, status: "error", error };
    }
    stopOlder();
    if (!stop.signal.aborted) this.#report(end);
  }

  #report(end?: LoopState<Data>): void {
    if (this.#over.signal.aborted) return;
    const status = this.#isLoaded ? (this.#isLost ? "reconnecting" : "live") : "loading";
    const state = end ?? { data: this.#data, status, error: undefined };
    this.#unrendered.push(state);
    this.#show(state);
  }
}

function withoutUndefined<Options extends object>(options: Options): Options {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) as Options;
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
