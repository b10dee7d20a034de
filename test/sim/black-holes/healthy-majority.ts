/**
 * Checks liveness while one voter is behind a black hole and nothing else is wrong: every other member must keep
 * committing large writes. The black hole stays until the last of those writes is acknowledged.
 */
import type { Group } from "../nodes/group.ts";
import type { Setting } from "../nodes/setting.ts";
import type { SimNode } from "../nodes/sim-node.ts";
import type { Chance } from "../world/chance.ts";
import { writeLarge } from "./large-write.ts";
import { openBlackHole } from "./open-black-hole.ts";

/** The time within which each write must be acknowledged, including its retries. */
const BOUND_MS = 15_000;
/** A write that takes longer than this is counted, but is no violation. */
const TARGET_MS = 5_000;
/** For how long new writes begin. It is long enough for a replaced leader to stand for election again. */
const WRITING_TICKS = 300;
/** The possible mean pauses between a member's writes. */
const PAUSE_TICKS = [20, 100];
const RETRY_MS = 100;

/** Runs the check on a cluster whose members all serve. It does nothing if the cluster needs every voter. */
export async function commitsBesideBlackHole(setting: Setting, group: Group, chance: Chance): Promise<void> {
  const { world, profile, history, network } = setting;
  const voters = group.members.filter(({ id }) => history.voters.has(id));
  if (world.violation !== null || voters.length < 3) return;
  const affected = openBlackHole(setting, voters, chance);
  world.fault("black hole for good");
  const healthy = group.members.filter((node) => node !== affected);
  // A stalled leader is harder to notice if only one member has writes, and most of all if that is a learner.
  const learners = healthy.filter(({ id }) => history.learners.has(id));
  const candidates = learners.length > 0 ? learners : healthy;
  const writers = chance.of(learners.length > 0 ? 0.2 : 0.5) ? healthy : [chance.pick(candidates)];
  const pauseMs = chance.pick(PAUSE_TICKS) * profile.tickMs;
  const endMs = world.nowMs + WRITING_TICKS * profile.tickMs;
  let writing = writers.length;
  const keepWriting = (node: SimNode): void =>
    writeInTime(setting, node, () => {
      const delayMs = chance.around(pauseMs);
      if (world.nowMs + delayMs < endMs) world.after(delayMs, () => keepWriting(node));
      else writing -= 1;
    });
  for (const node of writers) keepWriting(node);
  await world.runUntil(endMs + BOUND_MS, () => writing === 0);
  network.closeBlackHole();
}

/** Repeats a large write through one member until it is acknowledged, and fails the run if that takes too long. */
function writeInTime(setting: Setting, node: SimNode, done: () => void): void {
  const { world, network } = setting;
  const begunMs = world.nowMs;
  const cancel = world.after(BOUND_MS, () =>
    world.fail(
      `not within ${BOUND_MS} ms: a large write through node ${node.id} is committed beside the black hole ${JSON.stringify(network.blackHole)}`,
    ),
  );
  const onResult = (isAcknowledged: boolean): void => {
    if (!isAcknowledged) {
      world.after(RETRY_MS, attempt);
      return;
    }
    cancel();
    world.counts["writes beside a black hole"] += 1;
    if (world.nowMs - begunMs > TARGET_MS) world.counts["writes beside a black hole over 5 s"] += 1;
    done();
  };
  const attempt = (): void => {
    if (node.life === null) onResult(false);
    else writeLarge(setting, node.life, onResult);
  };
  attempt();
}
