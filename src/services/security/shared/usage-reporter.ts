/**
 * Reports how much each user consumes on this process, so that per-user limits apply across all processes of
 * a node. The node's main process adds up the reports (usage-ledger.ts).
 *
 * A new connection or subscription waits for the response, so those limits are exact. A publish never waits:
 * the process charges its local copy of the user's rate limit, reports the total shortly afterwards, and
 * learns from the response what the other processes have used.
 */
import type { Cancel, Clock } from "../../../base/runtime/clock.ts";
import { type Counts, fits, NONE, type UsageSharing, type UserAccount } from "../usage.ts";
import type { UsageReport, UsageResponse } from "./usage-ledger.ts";

export interface UsageReporterOptions extends Pick<UsageSharing, "limited" | "rowsElsewhere"> {
  /**
   * Sends per-user usage reports to the node's main process, which adds up the usage of all processes.
   * Resolves with one response per report.
   */
  readonly send: (reports: readonly UsageReport[]) => Promise<readonly UsageResponse[]>;
  readonly clock: Clock;
}

interface Claim {
  readonly wanted: Counts;
  readonly decide: (elsewhere: Counts) => void;
  /**
   * Whether this is the second check of a request for new connections or subscriptions. A request that
   * exceeds the user's limit is checked again after a short delay if the user has connections on other
   * processes.
   */
  readonly isRepeated: boolean;
}

type Round = readonly (readonly [UserAccount, readonly Claim[]])[];

/**
 * How long this process accumulates its users' publishes before it reports them to the node's main process
 * for rate limiting.
 */
const SPENT_REPORT_MS = 20;
/**
 * How long to wait before checking again when a new connection or subscription exceeds the user's limit. A
 * reconnecting client counts twice until its previous worker process has reported the disconnect, so the
 * first check may fail wrongly.
 */
const SECOND_LOOK_MS = 100;
const RETRY_MS = 250;
/**
 * The maximum number of users whose usage is reported to the node's main process in one batch. The main
 * process needs about a millisecond to handle this many.
 */
const REPORTS_MAX = 500;

export class UsageReporter implements UsageSharing {
  readonly limited: UsageSharing["limited"];
  readonly rowsElsewhere: UsageSharing["rowsElsewhere"];
  readonly #options: UsageReporterOptions;
  /**
   * The users whose usage must be reported to the node's main process next, oldest first. Each maps to the
   * user's requests for new connections or subscriptions, which wait for the response.
   */
  readonly #due = new Map<UserAccount, Claim[]>();
  /**
   * For each user, the number of usage reports and limit checks that are still in progress. While there are
   * any, the user's usage counters must not be evicted from memory.
   */
  readonly #awaited = new Map<UserAccount, number>();
  readonly #lastElsewhere = new WeakMap<UserAccount, Counts>();
  /**
   * Whether this process has sent users' connection and subscription counts to the node's main process, and
   * is waiting for the response. The next report must wait too. The response may admit new connections, and a
   * report sent earlier would leave those out.
   */
  #isSending = false;
  #isUrgent = false;
  #cancelRound: Cancel | null = null;
  #isStopped = false;

  constructor(options: UsageReporterOptions) {
    this.#options = options;
    this.limited = options.limited;
    this.rowsElsewhere = options.rowsElsewhere;
  }

  counted(account: UserAccount): void {
    this.#add(account, true);
  }

  spent(account: UserAccount): void {
    this.#add(account, false);
  }

  claim(account: UserAccount, wanted: Counts, decide: Claim["decide"]): void {
    this.#add(account, true).push({ wanted, decide, isRepeated: false });
  }

  needs(account: UserAccount): boolean {
    return this.#due.has(account) || this.#awaited.has(account);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelRound?.();
  }

  #add(account: UserAccount, isUrgent: boolean): Claim[] {
    const claims = this.#due.getOrInsert(account, []);
    if (isUrgent && !this.#isUrgent) {
      this.#isUrgent = true;
      this.#cancelRound?.();
      this.#cancelRound = null;
    }
    this.#schedule(SPENT_REPORT_MS);
    return claims;
  }

  #schedule(delayMs: number): void {
    if (this.#isSending || this.#isStopped || this.#due.size === 0) return;
    const { clock } = this.#options;
    this.#cancelRound ??= this.#isUrgent ? clock.soon(this.#send) : clock.after(delayMs, this.#send);
  }

  readonly #send = (): void => {
    const round: [UserAccount, Claim[]][] = [];
    for (const [account, claims] of this.#due) {
      if (round.length === REPORTS_MAX) break;
      round.push([account, claims]);
      this.#due.delete(account);
      this.#await(account, 1);
    }
    this.#cancelRound = null;
    this.#isUrgent = this.#due.size > 0;
    this.#isSending = true;
    this.#options.send(round.map(([account, claims]) => reportOf(account, claims))).then(
      (responses) => this.#onResponses(round, responses),
      () => this.#onResponses(round, []),
    );
  };

  /**
   * Handles the responses to a batch of usage reports. Each says how much a user consumes on the node's other
   * processes, which decides the user's pending requests to connect or subscribe. If a response is missing,
   * the previous one is used and the user's usage is reported again.
   */
  #onResponses(round: Round, responses: readonly UsageResponse[]): void {
    for (const [at, [account, claims]] of round.entries()) {
      const response = responses[at];
      if (response === undefined) this.#add(account, false);
      else {
        this.#lastElsewhere.set(account, response.elsewhere);
        account.applyNodeUsage(response.debtMs, response.spenders);
      }
      for (const claim of claims) this.#decide(account, claim);
      // Report this user's usage again immediately. The node's main process keeps the requested connections
      // and subscriptions reserved until it learns how many were really opened.
      if (claims.length > 0) this.#add(account, true);
      this.#await(account, -1);
    }
    this.#isSending = false;
    this.#schedule(responses.length === 0 ? RETRY_MS : SPENT_REPORT_MS);
  }

  #decide(account: UserAccount, claim: Claim): void {
    const elsewhere = this.#lastElsewhere.get(account) ?? NONE;
    const { wanted, isRepeated } = claim;
    const mayFitSoon = elsewhere.connections > 0 && !fits(account.limits, account, wanted, elsewhere);
    if (isRepeated || !mayFitSoon) {
      claim.decide(elsewhere);
      return;
    }
    this.#await(account, 1);
    this.#options.clock.after(SECOND_LOOK_MS, () => {
      this.#await(account, -1);
      this.#add(account, true).push({ ...claim, isRepeated: true });
    });
  }

  #await(account: UserAccount, more: 1 | -1): void {
    const count = (this.#awaited.get(account) ?? 0) + more;
    if (count === 0) this.#awaited.delete(account);
    else this.#awaited.set(account, count);
  }
}

function reportOf(account: UserAccount, claims: readonly Claim[]): UsageReport {
  const { user, limits, revision, connections, subscriptions } = account;
  const wanted = claims.map((claim) => claim.wanted);
  const held = account.isCountShared ? { connections, subscriptions } : NONE;
  return { user, limits, revision, held, wanted, spentMs: account.takeUnreportedMs() };
}
