/**
 * The last act: all members boot with a wrong clock, which is then put right, with or without another boot. The dates have to follow
 * within a minute, a delay keeps its length, and what was published before has its date and its age.
 */

import { NEWEST_BEHAVIOUR } from "../../../src/state-machine/behaviour.js";
import type { Command } from "../../../src/state-machine/command.js";
import type { CommandResult } from "../../../src/state-machine/effects.js";
import type { Life } from "../life.js";
import type { Stage } from "../lull/mishaps.js";
import { publishOf } from "../order/writer.js";
import { EPOCH_MS } from "../sim-clock.js";
import { PRECISION_MS } from "./time-book.js";

const [HOUR_MS, DAY_MS] = [3_600_000, 86_400_000];
const WRONG_MS = [-7 * DAY_MS, -HOUR_MS, HOUR_MS, 365 * DAY_MS];
const PATIENCE_MS = 60_000;
/** What is left to slewing, and the time of an answer. */
const SLACK_MS = 3_000;
/** Longer than a leader takes to notice that its clock was set. */
const DELAY_MS = 5_000;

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
  const boot = async (offsetMs: number): Promise<void> => {
    world.fault("boot with wrong clocks");
    for (const node of group.standing) node.crash("in an outage", "power cut of all nodes", true);
    setClocks(offsetMs);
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

  for (const node of group.members) node.upgrade();
  await until("the upgrade is complete", () => history.machine.behaviour === NEWEST_BEHAVIOUR);
  setClocks(0);
  await datesFollow(0);
  await commit({ kind: "tick" });
  const { machine } = history;
  const [beforeMs, dateMs] = [machine.timeMs - 1, machine.calendar.dateOf(machine.timeMs - 1)];
  const wrongMs = luck.pick(WRONG_MS);
  await boot(wrongMs);

  const endsMs = world.nowMs + DELAY_MS;
  const delay = { key: "boot", delayMs: DELAY_MS, atMs: 0, expirySeconds: null, clientId: "" };
  await commit({ ...publishOf("keep/a", "later-boot"), ...delay, kind: "delay" });
  if (luck.of(0.5)) await boot(0);
  else setClocks(0);
  await until("a delay ends", () => history.delays.occurrencesOf("keep/a", "boot") === undefined);
  const earlyMs = Math.round(endsMs - world.nowMs);
  world.check(earlyMs <= PRECISION_MS, () => `time: a delay ends ${earlyMs} ms early after a correction`);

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
