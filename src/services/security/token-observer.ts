/** Reports to the cluster what this process sees in verified tokens, unless the cluster knows it already. */
import type { TokenFacts } from "../../base/access/model.ts";
import type { Observation } from "../../base/access/token-observations.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import { LEAD_MS_MAX } from "../../state-machine/access/rules/token-observation.ts";

/** How long a client waits for its token's lead to be stored. Without a leader, it must still be able to read. */
const WAIT_MS = 1_000;
const RETRY_MS = 1_000;
/** The number of attempts to store an observation. A lead no longer matters once the token's `iat` has passed. */
const ATTEMPTS_MAX = authenticationLimits.issuerAheadMs / RETRY_MS;

/** An observation on its way to the cluster. A process sends one at a time for each issuer and kind. */
interface Report {
  /** The largest observation that is not stored yet. */
  observation: Observation;
  /** Resolves when it is stored, or after `WAIT_MS`. */
  readonly settled: Promise<void>;
}

export class TokenObserver {
  readonly #broker: Pick<NodeBroker, "state" | "submit" | "nowMs">;
  readonly #clock: Pick<Clock, "nowMs" | "after">;
  readonly #reports = new Map<string, Report>();

  constructor(broker: Pick<NodeBroker, "state" | "submit" | "nowMs">, clock: Pick<Clock, "nowMs" | "after">) {
    this.#broker = broker;
    this.#clock = clock;
  }

  /**
   * Notes a token that is about to be accepted. If it shows a new lead, the client must wait for the returned
   * promise, so that a revocation on any node allows for every token that is in use.
   */
  observe(issuer: string, { iat, jti }: TokenFacts): Promise<void> | null {
    void this.#report(issuer, { kind: jti === "" ? "no-id" : "id", leadMs: 0 });
    const leadMs = Math.min(Math.ceil(1_000 * iat - this.#clock.nowMs()), LEAD_MS_MAX);
    if (leadMs <= 0) return null;
    const kind = leadMs > authenticationLimits.issuerAheadMs ? "excessive-lead" : "lead";
    return this.#report(issuer, { kind, leadMs });
  }

  #report(issuer: string, observation: Observation): Promise<void> | null {
    if (this.#broker.state.access.revocations.observations.covers(issuer, observation, this.#broker.nowMs()))
      return null;
    const key = `${observation.kind} ${issuer}`;
    const pending = this.#reports.get(key);
    if (pending !== undefined) {
      if (observation.leadMs > pending.observation.leadMs) pending.observation = observation;
      return pending.settled;
    }
    const { promise: settled, resolve: settle } = Promise.withResolvers<void>();
    const report = { observation, settled };
    this.#reports.set(key, report);
    const cancel = this.#clock.after(WAIT_MS, settle);
    this.#send(issuer, report, ATTEMPTS_MAX, () => {
      this.#reports.delete(key);
      cancel();
      settle();
    });
    return settled;
  }

  #send(issuer: string, report: Report, attempts: number, done: () => void): void {
    const { observation } = report;
    this.#broker.submit({ kind: "observe-token", issuer, observation }, (result) => {
      if (result.kind !== "failed") {
        if (report.observation === observation) done();
        else this.#send(issuer, report, ATTEMPTS_MAX, done);
      } else if (attempts === 1 || result.code === "shutting_down") done();
      else this.#clock.after(RETRY_MS, () => this.#send(issuer, report, attempts - 1, done));
    });
  }
}
