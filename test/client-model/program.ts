/** Describes a program for the JavaScript client: its credentials, its steps, and the faults that it meets. */

/** The topic that only a token issued after a `join` step may write to. */
export const ROOM = "room";

export interface CallStep {
  readonly do: "call";
  /** The index of the async context that makes the call. Each has its own user. */
  readonly caller: number;
  readonly method: "publish" | "publishBatch" | "patch" | "transaction";
  /** Only a transaction has more than one. */
  readonly topics: readonly string[];
  readonly bytes: number;
  /** Whether the call goes through a view from `client.as`. */
  readonly inView: boolean;
  readonly retain: boolean;
  /** The call's own idempotency key. A `used` one has already stored another body. */
  readonly key: "new" | "used" | undefined;
  readonly ordered: boolean | undefined;
  readonly timeoutMs: number | undefined;
  readonly abortAfterMs: number | undefined;
}

type Action =
  | CallStep
  /** `renew` replaces a token that stays valid. After `expire`, the function returns it until it is refused. */
  | { readonly do: "renew" | "expire" | "join"; readonly caller: number }
  | { readonly do: "changeUser"; readonly caller: number; readonly revokes: boolean }
  | { readonly do: "close"; readonly timeoutMs: number | undefined }
  | {
      readonly do: "pagehide";
      /** The calls of the application's own listener. */
      readonly calls: readonly CallStep[];
      /** Whether that listener runs before the client's. */
      readonly isFirst: boolean;
      /** When `pageshow` follows. Without it, the page is gone. */
      readonly backAfterMs: number | undefined;
    };

export type Step = Action & { readonly atMs: number };

interface Period {
  readonly fromMs: number;
  readonly toMs: number;
  /** How many requests or token function calls in the period are affected. */
  readonly times: number;
}

export interface NetworkFault extends Period {
  /**
   * A `slow` request is dropped if the client cancels it, and a `late` one arrives regardless. `502-stored`
   * reaches the node, and `busy` lets the node take only the first line of a request with separate records.
   */
  readonly kind:
    | "refused"
    | "502"
    | "502-stored"
    | "429"
    | "busy"
    | "slow"
    | "late"
    | "hung"
    | "lost-request"
    | "slow-response"
    | "hung-response"
    | "lost-response";
  /** The delay, or the time in `Retry-After`. */
  readonly ms: number;
  readonly caller: number | undefined;
  readonly topic: string | undefined;
}

/** A fault of the token function, or of a custom `fetch`. `denied` throws an error with the status 401. */
export interface TokenFault extends Period {
  readonly kind: "slow" | "hung" | "failing" | "denied";
  readonly ms: number;
  readonly caller: number;
}

export interface Program {
  readonly isPage: boolean;
  /**
   * Chromium lets the requests of a page in the back/forward cache go on. Firefox cancels those without
   * `keepalive` before `pagehide`, and never settles one whose response arrives while the page is cached.
   */
  readonly browser: "chromium" | "firefox";
  /** Whether the node has another origin than the page, so that each request needs a preflight. */
  readonly isCrossOrigin: boolean;
  readonly nodeCount: number;
  readonly payloadBytesMax: number;
  /** The time that a request or a response travels. */
  readonly latencyMs: number;
  readonly credentials: "fixed" | "function" | "fetch";
  readonly tokenFormat: "jwt" | "opaque";
  /** Whether the token function creates a new token on every call. */
  readonly isFresh: boolean;
  /** How long the token function normally takes. It is synchronous if this is `undefined`. */
  readonly tokenMs: number | undefined;
  readonly viewToken: "string" | "function";
  /** Whether each caller keeps one view, as opposed to making one for each call. */
  readonly keepsViews: boolean;
  readonly steps: readonly Step[];
  readonly networkFaults: readonly NetworkFault[];
  readonly tokenFaults: readonly TokenFault[];
}
