/** Checks that each message of a fleet was acknowledged, and reached each of its subscribers exactly once. */
import { formatNumber } from "../../../lib/table.ts";
import { overloaded } from "../../report.ts";
import type { Plan } from "./plan.ts";

export class FleetTally {
  readonly #plan: Plan;
  readonly #acknowledgementsDue: number;
  /** The number of deliveries that each message should have. */
  readonly #copies: number;
  readonly #arrived: Uint8Array;
  #missing: number;
  #acknowledged = 0;
  #doubled = 0;
  #astray = 0;
  #disconnected = 0;
  #failure: string | undefined;

  constructor(plan: Plan, messages: number) {
    this.#plan = plan;
    this.#acknowledgementsDue = plan.isQos0 ? 0 : messages;
    this.#copies = plan.shape === "broadcast" ? plan.subscribers : 1;
    this.#missing = messages * this.#copies;
    this.#arrived = new Uint8Array(this.#missing);
  }

  acknowledge(): void {
    this.#acknowledged += 1;
  }

  /** Records a client's error. A closed connection counts as overload, because that is how servers shed load. */
  fail(reason: string): void {
    if (reason.endsWith("was closed")) this.#disconnected += 1;
    else this.#failure ??= reason;
  }

  /** Records a delivery. Returns true if it was expected and is not a duplicate. */
  deliver(subscriber: number, message: number): boolean {
    const { shape, publishers } = this.#plan;
    const isMeant = shape === "share" || shape === "broadcast" || message % publishers === subscriber;
    const slot = shape === "broadcast" ? message * this.#copies + subscriber : message;
    const arrived = isMeant ? this.#arrived[slot] : undefined;
    if (arrived === undefined) this.#astray += 1;
    else if (arrived === 1) this.#doubled += 1;
    else {
      this.#arrived[slot] = 1;
      this.#missing -= 1;
    }
    return arrived === 0;
  }

  /** Whether the verdict is final, because everything has arrived or a client has failed. */
  get isOver(): boolean {
    return (
      this.#failure !== undefined || (this.#missing === 0 && this.#acknowledged >= this.#acknowledgementsDue)
    );
  }

  /** Counts the missing deliveries that a later message of the same publisher has overtaken. */
  #countGaps(): number {
    const stride = this.#plan.publishers * this.#copies;
    const hasLater = new Uint8Array(stride);
    let gaps = 0;
    for (let slot = this.#arrived.length - 1; slot >= 0; slot--) {
      if (this.#arrived[slot] === 1) hasLater[slot % stride] = 1;
      else if (hasLater[slot % stride] === 1) gaps += 1;
    }
    return gaps;
  }

  /** "ok", or a list of the faults. Messages that are missing only at the end count as overload and not as loss. */
  get proof(): string {
    const unacknowledged = this.#acknowledgementsDue - this.#acknowledged;
    const counts = {
      MISSING: this.#countGaps(),
      DOUBLED: this.#doubled,
      ASTRAY: this.#astray,
      "ACKNOWLEDGED TWICE": -unacknowledged,
    };
    const faults = Object.entries(counts).flatMap(([fault, count]) =>
      count > 0 ? [`${formatNumber(count)} ${fault}`] : [],
    );
    if (this.#failure !== undefined) faults.unshift(`FAILED: ${this.#failure}`);
    return (
      faults.join(", ") ||
      overloaded({ unacknowledged, undelivered: this.#missing, disconnected: this.#disconnected })
    );
  }
}
