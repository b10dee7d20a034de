/** The application's users, and the function that gives the client their tokens. */
import type { FakeRuntime } from "./fake-runtime.ts";
import { type Call, type History, NEVER, type Token, type TokenCall } from "./history.ts";
import type { TokenFault } from "./program.ts";

/** The user that each caller starts with. */
export const USERS: readonly string[] = ["ana", "bia", "caio"];
/** The user after a change of user. */
export const NEXT_USER = "duda";

interface Session {
  user: string;
  mayUseRoom: boolean;
  cached: Token | undefined;
}

export class FakeTokens {
  readonly #runtime: FakeRuntime;
  readonly #history: History;
  readonly #sessions = USERS.map((user): Session => ({ user, mayUseRoom: false, cached: undefined }));
  readonly #issued = new Map<string, Token>();
  /** The tokens that the application cannot replace, and which therefore never expire. */
  readonly #fixed = new Map<string, Token>();
  readonly #faultCounts = new Map<TokenFault, number>();

  constructor(runtime: FakeRuntime, history: History) {
    this.#runtime = runtime;
    this.#history = history;
  }

  userOf(caller: number): string {
    return this.#sessions[caller]!.user;
  }

  find(authorization: string | undefined): Token | undefined {
    return this.#issued.get(authorization?.replace("Bearer ", "") ?? "");
  }

  fixed(caller: number): Token {
    const user = this.userOf(caller);
    if (!this.#fixed.has(user)) this.#fixed.set(user, this.#issue(caller));
    return this.#fixed.get(user)!;
  }

  renew(caller: number): void {
    this.#sessions[caller]!.cached = undefined;
  }

  expire(caller: number): void {
    const user = this.userOf(caller);
    for (const token of this.#issued.values())
      if (token.user === user && token !== this.#fixed.get(user)) token.expiredAtMs = this.#runtime.nowMs;
  }

  join(caller: number): void {
    this.#sessions[caller]!.mayUseRoom = true;
    this.renew(caller);
  }

  changeUser(caller: number): void {
    this.#sessions[caller]!.user = NEXT_USER;
    this.renew(caller);
  }

  /** Returns the fault that affects a caller's token function or custom `fetch` now, and counts it. */
  takeFault(caller: number): TokenFault | undefined {
    const { nowMs } = this.#runtime;
    const counts = this.#faultCounts;
    const fault = this.#history.program.tokenFaults.find(
      (it) =>
        it.caller === caller && it.fromMs <= nowMs && nowMs < it.toMs && (counts.get(it) ?? 0) < it.times,
    );
    if (fault !== undefined) counts.set(fault, (counts.get(fault) ?? 0) + 1);
    return fault;
  }

  /** Returns a token function for one caller, or for whoever the async context names. */
  functionFor(owner?: number): (last?: { readonly isRefused: true }) => string | Promise<string> {
    return (last) => {
      const runtime = this.#runtime;
      const call = runtime.context.getStore();
      const caller = owner ?? call?.step.caller ?? 0;
      const session = this.#sessions[caller]!;
      const mustRenew = last?.isRefused && session.cached?.expiredAtMs !== NEVER;
      if (session.cached === undefined || mustRenew || this.#history.program.isFresh)
        session.cached = this.#issue(caller);
      // The client may ask in a microtask, after a change of user that directly follows the call.
      if (call?.tokenCalls.length === 0 && call.atMs === runtime.nowMs) call.user = session.user;
      return this.#deliver(session.cached, caller, call, last !== undefined);
    };
  }

  #deliver(
    token: Token,
    caller: number,
    call: Call | undefined,
    isRefused: boolean,
  ): string | Promise<string> {
    const runtime = this.#runtime;
    const fault = this.takeFault(caller);
    const record: TokenCall = { caller, atMs: runtime.nowMs, fault: fault?.kind, endedAtMs: NEVER };
    this.#history.tokenCalls.push(record);
    call?.tokenCalls.push(record);
    const name = `token function of #${call?.id}${isRefused ? " (isRefused)" : ""}`;
    const end = (): string => {
      record.endedAtMs = runtime.nowMs;
      const fails = fault?.kind === "failing" || fault?.kind === "denied";
      runtime.log(() => `${name}: ${fails ? fault.kind : this.nameOf(token)}`);
      if (fails) throw Object.assign(new Error("no token"), fault.kind === "denied" && { status: 401 });
      record.token = token;
      if (call !== undefined && call.token === undefined)
        Object.assign(call, { token, tokenAtMs: runtime.nowMs });
      return token.text;
    };
    if (fault?.kind === "slow" || fault?.kind === "hung") runtime.log(() => `${name} is ${fault.kind}`);
    if (fault?.kind === "hung") return new Promise(() => undefined);
    const ms = fault?.kind === "slow" ? fault.ms : this.#history.program.tokenMs;
    if (ms === undefined) return end();
    if (ms === 0) return Promise.resolve().then(end);
    return new Promise((resolve) => runtime.after(ms, "application", () => resolve(undefined))).then(end);
  }

  nameOf(token: Token | undefined): string {
    return token === undefined ? "no token" : `${token.user}-${[...this.#issued.values()].indexOf(token)}`;
  }

  #issue(caller: number): Token {
    const { user, mayUseRoom } = this.#sessions[caller]!;
    const jti = this.#issued.size;
    const claims = JSON.stringify({ iss: "app", sub: user, jti, ...(mayUseRoom && { grants: ["room"] }) });
    const isJwt = this.#history.program.tokenFormat === "jwt";
    const text = isJwt ? `e30.${Buffer.from(claims).toString("base64url")}.c2ln` : `secret-${jti}`;
    const token = { text, user, mayUseRoom, expiredAtMs: NEVER };
    this.#issued.set(text, token);
    return token;
  }
}
