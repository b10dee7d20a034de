/** What happened while a program ran. The fakes write it, and the checks read it. */
import type { CallStep, NetworkFault, Program } from "./program.ts";

/** The time of something that did not happen. */
export const NEVER = Number.POSITIVE_INFINITY;

export interface Token {
  readonly text: string;
  readonly user: string;
  readonly mayUseRoom: boolean;
  expiredAtMs: number;
}

/** One call of the token function. */
export interface TokenCall {
  readonly caller: number;
  readonly atMs: number;
  readonly fault: string | undefined;
  /** What the function returned, if it did. */
  token?: Token;
  endedAtMs: number;
}

export interface Failure {
  /** The code of a `JangadaError`, or `undefined` for anything else that was thrown. */
  readonly code: string | undefined;
  readonly status: number | undefined;
  readonly mayBeDone: boolean;
  readonly text: string;
}

export interface Call {
  /** The position in call order. */
  readonly id: number;
  readonly step: CallStep;
  readonly atMs: number;
  readonly timeoutMs: number;
  /** The view that made the call, or `undefined` for the client itself. */
  readonly view: object | undefined;
  /** The user that the call began with. */
  user: string;
  /** The first token that the call had, and since when. A call without a token function has one at once. */
  token: Token | undefined;
  tokenAtMs: number;
  readonly tokenCalls: TokenCall[];
  readonly attempts: Attempt[];
  readonly stored: Stored[];
  abortedAtMs: number;
  settledAtMs: number;
  /** The ids and offsets with which the call resolved. */
  result?: string;
  failure?: Failure;
}

/** One HTTP request. */
export interface Attempt {
  readonly atMs: number;
  readonly form: "single" | "atomic" | "separate" | "other";
  readonly calls: readonly Call[];
  /** Whether it began during `pagehide` or after `close()`. */
  readonly isLeaving: boolean;
  /** `thrown` is a custom `fetch`'s own error, and `quota` is the browser's limit for `keepalive`. */
  readonly fault: NetworkFault["kind"] | "thrown" | "quota" | undefined;
  /** When the client had the response or an error, or cancelled the request. */
  endedAtMs: number;
  status?: number;
  retryAfterMs?: number;
}

export interface Stored {
  readonly topic: string;
  readonly user: string;
  readonly key: string | undefined;
  readonly retain: boolean;
  readonly id: string;
  readonly offset: number;
  /** The request that stored the message. */
  readonly attempt: Attempt;
}

export class History {
  readonly program: Program;
  readonly calls: Call[] = [];
  readonly attempts: Attempt[] = [];
  readonly tokenCalls: TokenCall[] = [];
  readonly warnings: string[] = [];
  /** What the runner itself saw go wrong, such as a timer after `close()`. Each has a rule and a text. */
  readonly defects: [rule: string, text: string][] = [];
  userChangedAtMs = NEVER;
  closedAtMs = NEVER;
  hiddenAtMs = NEVER;
  shownAtMs = NEVER;

  constructor(program: Program) {
    this.program = program;
  }

  get isGone(): boolean {
    return this.hiddenAtMs !== NEVER && this.shownAtMs === NEVER;
  }
}

/** Formats the ids and offsets of a call's messages, so that they can be compared with its result. */
export function placesOf(messages: readonly { readonly id: string; readonly offset: number }[]): string {
  return messages.map(({ id, offset }) => `${id}@${offset}`).join();
}
