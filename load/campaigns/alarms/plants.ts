/** The silences and excesses of the devices, and the decoys that must raise nothing. They begin all the time, whatever fails. */
import { delay, waitUntil } from "../../lib/support.js";
import { pick } from "../harness/campaign.js";
import type { Device } from "./device.js";
import type { Change, Ledger } from "./ledger.js";

export const SILENT_MS = 15_000;
const FOR_MS = 15_000;
export const RULES = {
  quiet: { filter: "fleet/steady/+", silent: `${SILENT_MS}ms` },
  warm: { filter: "fleet/#", when: "temperature > -15", for: `${FOR_MS}ms`, until: "temperature < -17" },
} as const;
export const COLD = -20;
const BETWEEN = -16;
const WARM = -10;
const UNREADABLE = "error";

export const PATIENCE_MS = 90_000;
const POLL_MS = 100;
/** A decoy lasts this share of its rule's time, which leaves room for a move to another node. */
const SHORT = 0.4;
const LEFT_RAISED = 0.2;
/** Each device is picked about once in this time. */
const TURN_MS = 400_000;

const EXCESSES = ["excess", "short excesses", "between the thresholds", "unreadable"] as const;
const KINDS = [...EXCESSES, "silence", "short silence"] as const;
type Kind = (typeof KINDS)[number];

interface Step {
  readonly fallsSilent?: boolean;
  /** What the step has to cause. It lasts until that has come. */
  readonly alarm?: Change & { readonly rule: keyof typeof RULES; readonly waitMs: number };
}

export class Plants {
  readonly counts = new Map<Kind, number>();
  readonly #ledger: Ledger;
  readonly #random: () => number;
  readonly #running = new Set<Promise<void>>();
  #timer: NodeJS.Timeout | undefined;
  #isHeld = false;
  #underWay = 0;

  constructor(ledger: Ledger, random: () => number) {
    this.#ledger = ledger;
    this.#random = random;
  }

  begin(devices: readonly Device[]): void {
    const free = new Set(devices);
    this.#timer = setInterval(() => {
      const device = pick(devices, this.#random);
      if (!free.delete(device)) return;
      const kind = pick(device.isSteady ? KINDS : EXCESSES, this.#random);
      this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
      const running = this.#play(kind, device).then((isOver) => {
        if (isOver) free.add(device);
        this.#running.delete(running);
      });
      this.#running.add(running);
    }, TURN_MS / devices.length);
  }

  /** Resolves when those that have begun are over. */
  async end(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#running);
  }

  /** No device changes its value meanwhile. A restore would lose the change. */
  async holdDuring(action: () => Promise<void>): Promise<void> {
    this.#isHeld = true;
    if (!(await waitUntil(() => this.#underWay === 0, PATIENCE_MS)))
      throw new Error(`${this.#underWay} reports are not acknowledged`);
    await action();
    this.#isHeld = false;
  }

  /** Resolves with false if the alarm stays raised. */
  async #play(kind: Kind, device: Device): Promise<boolean> {
    const keep = async (value: number | string, ms: number, step: Step = {}): Promise<void> => {
      await this.#change(device, value, step);
      await delay(ms);
    };
    const stayMs = SILENT_MS * this.#random();
    const isLeft = this.#random() < LEFT_RAISED;
    switch (kind) {
      case "silence": {
        const alarm = { rule: "quiet", state: "raised", value: null, waitMs: SILENT_MS } as const;
        await keep(COLD, stayMs, { fallsSilent: true, alarm });
        if (!isLeft) await keep(COLD, 0, { alarm: { ...alarm, state: "cleared", waitMs: 0 } });
        return !isLeft;
      }
      case "excess": {
        const alarm = { rule: "warm", state: "raised", value: WARM, waitMs: FOR_MS } as const;
        await keep(WARM, 0, { alarm });
        // None of these clears the alarm, or raises it again.
        for (const value of [BETWEEN, UNREADABLE, WARM]) await keep(value, stayMs / 3);
        if (!isLeft) await keep(COLD, 0, { alarm: { ...alarm, state: "cleared", value: COLD, waitMs: 0 } });
        return !isLeft;
      }
      case "short silence":
        await keep(COLD, SHORT * SILENT_MS, { fallsSilent: true });
        break;
      case "short excesses":
        // Together they last longer than the rule's time.
        for (const value of [WARM, BETWEEN, WARM, BETWEEN, WARM])
          await keep(value, value === WARM ? SHORT * FOR_MS : 0);
        break;
      default:
        await keep(kind === "unreadable" ? UNREADABLE : BETWEEN, FOR_MS + stayMs);
    }
    await keep(COLD, 0);
    return true;
  }

  async #change(device: Device, value: number | string, { fallsSilent, alarm }: Step): Promise<void> {
    while (this.#isHeld) await delay(POLL_MS);
    const topic = `$alarms/${alarm?.rule}/${device.topic}`;
    if (alarm) this.#ledger.plant(topic, { ...alarm, sentMs: performance.now() });
    this.#underWay += 1;
    await device.change(value, fallsSilent);
    this.#underWay -= 1;
    // The verdict names an alarm that does not come.
    if (alarm) await waitUntil(() => !this.#ledger.isWaiting(topic), 2 * PATIENCE_MS, POLL_MS);
  }
}
