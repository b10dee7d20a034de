/** Wraps a stream in an async iterator that can be awaited until it is connected, and closed at any time. */
import { type ErrorCode, JangadaError } from "../base/errors.ts";
import { closedError, type Lifetime } from "../base/lifetime.ts";
import type { ConnectionState } from "../streams/follow.ts";

/** An open subscription. Iterate over it with `for await`. */
export interface Subscription<Item> extends AsyncGenerator<Item, void, void> {
  /**
   * Ends the subscription and closes its connection, even while it is waiting for a message. `return()` does
   * the same.
   */
  close(): Promise<void>;
}

/**
 * A subscription that connects when it is first awaited or iterated. It receives every message published
 * after the `await` returns.
 */
export interface PendingSubscription<Item, Methods = unknown>
  extends Subscription<Item>,
    Pick<Promise<Subscription<Item> & Methods>, "then" | "catch" | "finally"> {}

export interface LoopOptions {
  /** Aborting this signal closes the subscription. Its `for await` loop then ends without an error. */
  readonly signal?: AbortSignal;
  /** Called when the connection opens or is lost. The client reconnects automatically. */
  readonly onConnection?: (state: ConnectionState) => void;
  /**
   * How long awaiting the subscription may take to connect before it throws, in milliseconds. By default
   * there is no limit.
   */
  readonly timeoutMs?: number;
}

type Source<Item> = (
  own: Required<Pick<LoopOptions, "signal" | "onConnection">>,
) => AsyncGenerator<Item, void, void>;

type Step<Item> = Promise<IteratorResult<Item, void>>;

const ignore = (): void => undefined;

class Loop<Item> {
  readonly #source: Source<Item>;
  readonly #options: LoopOptions;
  readonly #lifetime: Lifetime;
  /**
   * Whether the subscription was created after the client's `close()` was called. Such a subscription throws
   * `client_closed`. One created before `close()` ends without an error.
   */
  readonly #isTooLate: boolean;
  readonly #over = new AbortController();
  /**
   * The first result, while the application has not asked for it. `await subscribe()` has to start reading, because a
   * generator does not run, and so does not connect, until it is read.
   */
  #ahead: Step<Item> | undefined;
  #items: AsyncGenerator<Item, void, void> | undefined;
  #last: Step<Item> | undefined;
  #onOpen = ignore;
  #leaveClient: () => void = ignore;
  #isOpen = false;
  #lost: { readonly code: ErrorCode; readonly reason: string } | undefined;

  constructor(source: Source<Item>, options: LoopOptions, lifetime: Lifetime) {
    this.#lifetime = lifetime;
    this.#isTooLate = lifetime.isClosing;
    this.#source = source;
    this.#options = options;
  }

  next(): Step<Item> {
    const step = this.#ahead ?? this.#step();
    this.#ahead = undefined;
    return step;
  }

  /** Drops the first result if the application has not asked for it yet, and returns whether it has done so. */
  dropAhead(): boolean {
    const isAhead = this.#ahead !== undefined;
    this.#ahead = undefined;
    return isAhead;
  }

  /** Waits until the subscription is connected. */
  async open(): Promise<void> {
    const { timeoutMs = Number.POSITIVE_INFINITY } = this.#options;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const opened = new Promise<void>((resolve, reject) => {
      this.#onOpen = resolve;
      // Fail the subscription if it has not connected within `timeoutMs`. Treat a value too large for
      // `setTimeout` as no limit, because the timer would fire immediately.
      if (timeoutMs < 2 ** 31) timer = setTimeout(() => reject(this.#giveUp()), timeoutMs);
    });
    try {
      // The subscription connects on the first `next()` call. If the application has already made that call,
      // just wait for the connection instead of calling `next()` again.
      if (this.#last === undefined) this.#ahead = this.#step();
      if (!this.#isOpen) await Promise.race([opened, this.#ahead ?? this.#last]);
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * Closes the subscription. Aborts the stream first, because a generator handles `return()` only after its
   * pending `next()` has settled.
   */
  readonly close = async (): Promise<void> => {
    this.#release();
    this.#over.abort();
    this.#ahead = undefined;
    await this.#items?.return();
  };

  readonly #onAbort = (): void => void this.close().catch(ignore);

  readonly #release = (): void => {
    this.#options.signal?.removeEventListener("abort", this.#onAbort);
    this.#leaveClient();
  };

  #step(): Step<Item> {
    if (this.#isTooLate) return Promise.reject(closedError());
    const { signal } = this.#options;
    if (this.#over.signal.aborted || signal?.aborted === true || this.#lifetime.isClosing)
      return Promise.resolve({ done: true, value: undefined });
    if (this.#items === undefined) {
      signal?.addEventListener("abort", this.#onAbort);
      this.#leaveClient = this.#lifetime.onClosing(this.#onAbort);
      this.#items = this.#source({ signal: this.#over.signal, onConnection: this.#onConnection });
    }
    this.#last = this.#items.next();
    this.#last.then(({ done }) => done && this.#release(), this.#release);
    return this.#last;
  }

  readonly #onConnection = (state: ConnectionState): void => {
    if (state.state === "lost") this.#lost = state;
    else {
      this.#isOpen = true;
      this.#onOpen();
    }
    this.#options.onConnection?.(state.state === "open" ? { state: "open", node: state.node } : state);
  };

  #giveUp(): JangadaError {
    queueMicrotask(this.#onAbort);
    const { code, reason } = this.#lost ?? { code: "no_answer", reason: "no node has responded" };
    return new JangadaError(code, `the subscription did not open in time: ${reason}`);
  }
}

interface Observer<Item> {
  next(item: Item): void;
  error(failure: unknown): void;
  complete(): void;
}

/**
 * Returns the Observable interop methods for a subscription. Without them, RxJS would treat the subscription
 * as a promise instead of an async iterable, because it has `then`.
 */
function asObservable<Item>(items: Subscription<Item>): object {
  const feed = async (observer: Observer<Item>): Promise<void> => {
    for await (const item of items) observer.next(item);
    observer.complete();
  };
  const subscribe = (observer: Observer<Item>): { unsubscribe(): void } => {
    feed(observer).catch((failure: unknown) => observer.error(failure));
    return { unsubscribe: () => void items.close().catch(ignore) };
  };
  // RxJS recognizes an Observable by a method named `Symbol.observable`. If that symbol was missing when RxJS
  // loaded, it uses "@@observable" instead, even if a polyfill adds the symbol later. So define the method
  // under both names.
  const keys = ["@@observable", Reflect.get(Symbol, "observable") ?? []].flat();
  return Object.fromEntries(keys.map((key) => [key, () => ({ subscribe })]));
}

/** What the further methods of a subscription can do with its loop. */
export interface LoopControl {
  /** Connects, unless the subscription is already connecting or closed. */
  start(): void;
  dropAhead(): boolean;
}

/**
 * Turns the async generator function `source` into a subscription, which connects when first awaited or
 * iterated. `source` must not throw synchronously. `methodsOf` returns further methods.
 */
export function subscription<Item, Methods extends object = object>(
  source: Source<Item>,
  options: LoopOptions,
  lifetime: Lifetime,
  methodsOf?: (control: LoopControl) => Methods,
): PendingSubscription<Item, Methods> & Methods {
  const loop = new Loop(source, options, lifetime);
  const start = (): void => void opened().catch(ignore);
  const open: Subscription<Item> & Methods = {
    ...(methodsOf?.({ start, dropAhead: () => loop.dropAhead() }) as Methods),
    next: async () => await loop.next(),
    return: (value) => loop.close().then(async () => ({ done: true, value: await value })),
    throw: (error) => loop.close().then(() => Promise.reject(error)),
    close: loop.close,
    [Symbol.asyncIterator]: () => open,
    [Symbol.asyncDispose]: loop.close,
  };
  let opening: Promise<typeof open> | undefined;
  // Connects once, and resolves with the result of `await subscribe()`. That result, `open`, is the
  // subscription without its `then` method. With the method, `await` would treat the result as another
  // promise and never finish.
  const opened = (): Promise<typeof open> => (opening ??= loop.open().then(() => open));
  return {
    ...open,
    ...asObservable(open),
    // biome-ignore lint/suspicious/noThenProperty: users write `await subscribe()`, which must not return before it is open.
    then: (onOpen, onFailure) => opened().then(onOpen, onFailure),
    catch: (onFailure) => opened().catch(onFailure),
    finally: (onSettled) => opened().finally(onSettled),
  };
}
