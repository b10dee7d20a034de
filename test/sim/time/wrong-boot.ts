/**
 * Tests how the cluster recovers when all members boot with a wrong clock. This is the last phase of a run. The clocks
 * are then corrected, sometimes with another reboot, and the cluster's date must be right within a minute. A delayed
 * message must keep its delay, and older messages must keep their date and age.
 *
 * In some runs, the clocks first resume from the time of the shutdown, as on a computer without a battery-backed clock.
 */

import type { Command } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import type { Stage } from "../idle-periods/mishaps.ts";
import type { Life } from "../nodes/life.ts";
import { publishOf } from "../order/writer.ts";
import { EPOCH_MS } from "../world/sim-clock.ts";
import { PRECISION_MS } from "./time-book.ts";

const [HOUR_MS, DAY_MS] = [3_600_000, 86_400_000];
const WRONG_MS = [-7 * DAY_MS, -HOUR_MS, HOUR_MS, 365 * DAY_MS];
const PATIENCE_MS = 60_000;
/** The tolerance for dates. It covers a small error that the cluster corrects only gradually, and the latency of a response. */
const SLACK_MS = 3_000;
/** The length of the test delay, which is longer than a leader takes to notice that its clock was set. */
const DELAY_MS = 5_000;
const DOWN_MS = 70_000;
/** The clocks are right for at least this long before the boot, which is longer than they are wrong after it. */
const RIGHT_MS = 2 * DELAY_MS;

export async function bootsWithWrongClocks(stage: Stage): Promise<void> {
  const { setting, group, edges } = stage;
  const { world, history, strokes } = setting;
  const luck = strokes.next("b");
  if (luck === null || world.violation !== null || luck.of(0.5)) return;
  const serving = (): Life[] => [...group.serving(), ...edges.serving()];
  const until = async (what: string, isDone: () => boolean): Promise<void> => {
    if (!(await world.runUntil(world.nowMs + PATIENCE_MS, isDone)))
      world.fail(`time: not within ${PATIENCE_MS} ms: ${what}`);
  };
  const allServe = (): Promise<void> =>
    until("every member serves", () => group.members.every(({ isServing }) => isServing));
  const setClocks = (offsetMs: number): void => {
    for (const node of group.nodes) node.setClock(offsetMs);
  };
  const datesFollow = async (offsetMs: number): Promise<void> => {
    await allServe();
    await until(`the dates are wrong by ${offsetMs} ms, as the clocks are`, () =>
      serving().every(
        ({ broker }) => Math.abs(broker.dateMs() - EPOCH_MS - world.nowMs - offsetMs) < SLACK_MS,
      ),
    );
  };
  const boot = async (offsetMs: number, downMs = 0): Promise<void> => {
    world.fault("boot with wrong clocks");
    for (const node of group.standing) node.crash("in an outage", "power cut of all nodes", true);
    setClocks(offsetMs);
    await world.runUntil(world.nowMs + downMs);
    await datesFollow(offsetMs);
  };
  const commit = async (command: Command): Promise<void> => {
    let result: CommandResult | null | undefined;
    await until(`a ${command.kind} is committed`, () => {
      const [life] = group.serving();
      if (life !== undefined && (result === undefined || result?.kind === "failed")) {
        result = null;
        life.submit(command, (given) => world.after(100, () => (result = given)));
      }
      return result != null && result.kind !== "failed";
    });
  };

  setClocks(0);
  await datesFollow(0);
  const delay = (key: string, delayMs: number): Promise<void> => {
    const timing = { key, delayMs, atMs: 0, expirySeconds: null, clientId: "" };
    return commit({ ...publishOf("keep/a", `later-${key}`), ...timing, kind: "delay" });
  };
  const ends = async (key: string, dueMs: number): Promise<void> => {
    await until("a delay ends", () => history.delays.occurrencesOf("keep/a", key) === undefined);
    const earlyMs = Math.round(dueMs - world.nowMs);
    world.check(earlyMs <= PRECISION_MS, () => `time: a delay ends ${earlyMs} ms early after a correction`);
  };
  if (history.time.isTrue && luck.of(0.3)) {
    await delay("before", DOWN_MS);
    const { lagMs, calendar, timeMs } = history.machine;
    const term = (): number => Math.max(...group.serving().map(({ raft }) => raft.status().term));
    const stoppedTerm = term();
    for (const node of group.standing) node.downUntilMs = world.nowMs + DOWN_MS;
    await boot(-DOWN_MS, DOWN_MS);
    const dueMs = world.nowMs + DELAY_MS;
    await delay("after", DELAY_MS);
    setClocks(0);
    await ends("after", dueMs);
    // Only the first leader after the restart is sure to count the downtime, because later leaders do not know that the cluster had stopped.
    const isPromised = lagMs === 0 && calendar.setBackMs(timeMs) === 0 && term() === stoppedTerm + 1;
    world.check(
      !isPromised || history.delays.occurrencesOf("keep/a", "before") === undefined,
      () => "time: a delay waits on, although it ended during the downtime",
    );
    await datesFollow(0);
  }
  const wrongMs = luck.pick(WRONG_MS);
  // The cluster trusts the clock setting that was in use longer, so a recent correction has to last for a while first.
  const correctedMs = history.machine.calendar.placed.at(-1)?.fromMs ?? Number.NEGATIVE_INFINITY;
  const missingMs = correctedMs + RIGHT_MS - history.machine.timeMs;
  if (wrongMs < 0 && missingMs > 0) await world.runUntil(world.nowMs + missingMs);
  await commit({ kind: "tick" });
  const { machine } = history;
  const [beforeMs, dateMs] = [machine.timeMs - 1, machine.calendar.dateOf(machine.timeMs - 1)];
  await boot(wrongMs);

  const endsMs = world.nowMs + DELAY_MS;
  await delay("boot", DELAY_MS);
  if (luck.of(0.5)) await boot(0);
  else setClocks(0);
  await ends("boot", endsMs);

  await datesFollow(0);
  for (const { id, broker } of serving()) {
    const { calendar } = broker.state;
    const movedMs = calendar.dateOf(beforeMs) - dateMs;
    world.check(Math.abs(movedMs) < SLACK_MS, () => `time: at ${id}, the past has moved by ${movedMs} ms`);
    world.check(
      calendar.cutoffOf(broker.nowMs(), HOUR_MS / 2) < beforeMs,
      () => `time: at ${id}, what was published before the boot has aged`,
    );
  }
}
