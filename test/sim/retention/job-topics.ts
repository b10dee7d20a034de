/** Publishes to many topics that are each used for a moment, so that `--max-topics` is reached, and to a thermometer. */

import type { Command } from "../../../src/state-machine/command.ts";
import { contentTypeOf, payloadOf } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";

/** The names of the jobs' topics are this prefix and a number. Those of protected jobs have one more level. */
export const JOBS = "keep/job/";
export const PROTECTIONS = ["retained", "keyed", "created"] as const;
const THERMOMETER = "keep/thermometer";
/** The average number of jobs while faults are injected. */
const JOB_COUNT = 150;
/** One of this many jobs is protected. */
const PROTECTED_EVERY = 25;

export function startJobTopics({ world, profile, ledger }: Setting, door: () => Life | null): void {
  const chance = world.chance.stream("job topics");
  let messages = 0;
  const publish = (topic: string, protection?: (typeof PROTECTIONS)[number]): void => {
    if (world.nowMs >= profile.hostileMs) return;
    const id = `job-${++messages}`;
    const body = {
      payload: payloadOf(id, 20),
      contentType: contentTypeOf(id),
      properties: new Uint8Array(0),
    };
    const command: Command = {
      kind: "publish",
      topic,
      messages: [
        { ...body, qos: chance.pick([0, 1] as const), retain: protection === "retained", expiresAtMs: 0 },
      ],
      autoCreate: protection !== "created",
      idempotency: protection === "keyed" ? { key: id, digest: "00" } : null,
      sessionNumber: 0,
      receipt: null,
    };
    const life = door();
    if (protection === "created")
      life?.submit({ kind: "create-topic", topic, retention: {}, ifMissing: false }, () => undefined);
    life?.submit(command, (result) => {
      if (result.kind === "published") ledger.acknowledged([id], result);
    });
  };
  const next = (number: number): void => {
    if (world.nowMs >= profile.hostileMs) return;
    const topic = `${JOBS}${number}`;
    if (number % PROTECTED_EVERY === 0) {
      const protection = chance.pick(PROTECTIONS);
      publish(`${topic}/${protection}`, protection);
    } else publish(topic);
    // Some jobs report again, at once or after their topic may have been evicted.
    if (chance.of(0.3)) world.after(chance.pick([5, 50, 1_200]), () => publish(topic));
    if (number % 5 === 1) publish(THERMOMETER);
    world.after(chance.around(profile.hostileMs / JOB_COUNT), () => next(number + 1));
  };
  next(1);
}
