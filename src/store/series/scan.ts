/** Sums up pages of a topic's messages. For a long run of stored ones that is a chore, which gets plain values and gives small sums. */
import type { Scheduler } from "../../../common/scheduler.js";
import { zoneNamed } from "../../config/zone.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import { type CalendarView, dateIn } from "../../state-machine/stream/calendar.js";
import { LocalTime } from "./local-time.js";
import { type Found, type Range, readingsOf, type Selection, type Surroundings } from "./readings.js";
import { Steps, type StepsOptions, type Sums } from "./sums.js";

export interface Page {
  readonly messages: readonly StoredMessage[];
  /** The position up to which it has every message. */
  readonly next: number;
}

/** A page that has messages. */
export interface Summed extends Omit<Found, "readings"> {
  readonly messages: number;
  readonly first: number;
  readonly through: number;
  /** The log's time of the first and of the last message. */
  readonly logTimes: readonly number[];
  readonly stepMs: number;
  readonly sums: readonly Sums[];
}

type Question = Range & { readonly selection: Selection };

export interface ScanPlan extends Question, Omit<StepsOptions, "local"> {
  readonly zone: string | undefined;
  readonly dates: CalendarView["placed"];
  /** The log's time. */
  readonly nowMs: number;
}

/** An answer crosses to the serving thread in one piece, so it ends after so many sums. */
const SUMS_MAX = 1_000;

/** Widens `steps` to the page's readings, and adds nothing to them. */
export async function sumUp(
  { messages, next }: Page,
  question: Question,
  steps: Steps,
  around: Surroundings,
): Promise<Summed | null> {
  const first = messages[0];
  const last = messages.at(-1);
  if (first === undefined || last === undefined) return null;
  const { readings, ...found } = await readingsOf(messages, question.selection, question, around);
  if (readings[0] !== undefined) steps.widen(readings[0].timeMs, readings.at(-1)?.timeMs ?? 0);
  return {
    ...{ ...found, messages: messages.length, first: first.position, through: next },
    logTimes: [first.timestampMs, last.timestampMs],
    stepMs: steps.grid.step.ms,
    sums: steps.fold(readings),
  };
}

/** Sums up the first of these pages, and perhaps all. */
export async function sumUpPages(
  pages: AsyncIterable<readonly StoredMessage[]>,
  plan: ScanPlan,
  scheduler: Scheduler,
): Promise<Summed[]> {
  const local = new LocalTime(plan.zone === undefined ? null : zoneNamed(plan.zone));
  const dates = { dateOf: (timeMs: number) => dateIn(plan.dates, timeMs) };
  const around = { local, dates, nowMs: plan.nowMs, scheduler };
  const steps = new Steps({ ...plan, local });
  const all: Summed[] = [];
  let sums = 0;
  for await (const messages of pages) {
    const page = await sumUp({ messages, next: messages.at(-1)?.position ?? 0 }, plan, steps, around);
    if (page !== null) all.push(page);
    sums += page?.sums.length ?? 0;
    if (sums >= SUMS_MAX) break;
  }
  return all;
}
