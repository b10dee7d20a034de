/**
 * One process's side of the ledger (usage-ledger.ts). A new connection or subscription waits for the ledger's answer, so those
 * limits are exact. A publish never waits for it: the process charges its own copy of the user's debt, reports the sum a moment
 * later, and learns from the answer what the others have spent.
 */
import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import { type Account, type Counts, fits, NONE, type Sharing } from "../usage.js";
import type { UsageAnswer, UsageReport } from "./usage-ledger.js";

export interface UsageReporterOptions extends Pick<Sharing, "limited" | "rowsElsewhere"> {
  /** Port: gives an answer for each report. */
  readonly send: (reports: readonly UsageReport[]) => Promise<readonly UsageAnswer[]>;
  readonly clock: Clock;
}

interface Claim {
  readonly wanted: Counts;
  readonly decide: (elsewhere: Counts) => void;
  /** It has found no room once. */
  readonly isRepeated: boolean;
}

type Round = readonly (readonly [Account, readonly Claim[]])[];

/** Publishes are reported together after this time. */
const SPENT_REPORT_MS = 20;
/** A client that has just closed its connection at one worker may reach the next before the first has told the ledger. */
const SECOND_LOOK_MS = 100;
const RETRY_MS = 250;
/** So many users take the node's own process about a millisecond. */
const REPORTS_MAX = 500;

export class UsageReporter implements Sharing {
  readonly limited: Sharing["limited"];
  readonly rowsElsewhere: Sharing["rowsElsewhere"];
  readonly #options: UsageReporterOptions;
  /** The accounts that the next round reports, oldest first. */
  readonly #due = new Map<Account, Claim[]>();
  /** The accounts that must not be forgotten, with the number of rounds and claims that will come back to each. */
  readonly #awaited = new Map<Account, number>();
  readonly #lastElsewhere = new WeakMap<Account, Counts>();
  /** Only one round is under way, so a report always follows the decisions on the room that the one before asked for. */
  #isSending = false;
  #isUrgent = false;
  #cancelRound: Cancel | null = null;
  #isStopped = false;

  constructor(options: UsageReporterOptions) {
    this.#options = options;
    this.limited = options.limited;
    this.rowsElsewhere = options.rowsElsewhere;
  }

  counted(account: Account): void {
    this.#add(account, true);
  }

  spent(account: Account): void {
    this.#add(account, false);
  }

  claim(account: Account, wanted: Counts, decide: Claim["decide"]): void {
    this.#add(account, true).push({ wanted, decide, isRepeated: false });
  }

  needs(account: Account): boolean {
    return this.#due.has(account) || this.#awaited.has(account);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelRound?.();
  }

  #add(account: Account, isUrgent: boolean): Claim[] {
    const claims = this.#due.get(account) ?? [];
    this.#due.set(account, claims);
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
    const round: [Account, Claim[]][] = [];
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
      (answers) => this.#answered(round, answers),
      () => this.#answered(round, []),
    );
  };

  /** Without an answer the clients are judged by the last one, and the counts are reported again. */
  #answered(round: Round, answers: readonly UsageAnswer[]): void {
    for (const [at, [account, claims]] of round.entries()) {
      const answer = answers[at];
      if (answer === undefined) this.#add(account, false);
      else {
        this.#lastElsewhere.set(account, answer.elsewhere);
        account.takeDebt(answer.debtMs, answer.spenders);
      }
      for (const claim of claims) this.#decide(account, claim);
      // The ledger holds the wanted room until it hears how much of it was taken.
      if (claims.length > 0) this.#add(account, true);
      this.#await(account, -1);
    }
    this.#isSending = false;
    this.#schedule(answers.length === 0 ? RETRY_MS : SPENT_REPORT_MS);
  }

  #decide(account: Account, claim: Claim): void {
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

  #await(account: Account, more: 1 | -1): void {
    const count = (this.#awaited.get(account) ?? 0) + more;
    if (count === 0) this.#awaited.delete(account);
    else this.#awaited.set(account, count);
  }
}

function reportOf(account: Account, claims: readonly Claim[]): UsageReport {
  const { user, limits, revision, connections, subscriptions } = account;
  const wanted = claims.map((claim) => claim.wanted);
  const held = account.isCountShared ? { connections, subscriptions } : NONE;
  return { user, limits, revision, held, wanted, spentMs: account.takeUnreportedMs() };
}
